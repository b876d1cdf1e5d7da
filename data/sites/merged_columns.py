"""Merge the sites' summaries of each input column into its encoding in their common schema.

Sites hide rare values, and a tiny site shows none at all. What the summaries cannot describe is never dropped or
guessed without a remark.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from statistics import median
from typing import NamedTuple

import numpy as np

from fedbus.data.examples import MAX_RANGE_RATIO
from fedbus.data.sites.codings import other_codings, report_reversed
from fedbus.data.sites.column_kinds import has_id_name
from fedbus.data.sites.column_types import guessed_type
from fedbus.data.sites.merged_spellings import distinct_spellings
from fedbus.data.sites.region_columns import names_regions
from fedbus.data.sites.remarks import Remarks, entry_of, sites_that
from fedbus.data.sites.summary import Sums
from fedbus.data.sites.sums import YES_OR_NO, BySite, SiteColumn, difference, moments, number_in, sites_by_value
from fedbus.data.sites.units import in_usual_unit
from fedbus.data.tables.marks import DASHES
from fedbus.data.tables.schema import (
    MAX_CATEGORIES,
    SPREAD,
    CategoryColumn,
    Column,
    DateColumn,
    LeftOutColumn,
    NumberColumn,
    Scaling,
    YesNoColumn,
    names_of,
)
from fedbus.data.tables.series import series_of
from fedbus.data.tables.spellings import category_key, word_key
from fedbus.data.tables.useless_columns import CONSTANT, ID, MANY_ROWS
from fedbus.data.wording import Note, listed, quoted

FREE_TEXT = "free text"
ID_OR_PERSONAL = "an id or personal data"
UNDESCRIBED = "no summary shows its values"
_FIRST_DAY = -719_000
_LAST_DAY = 2_932_800
"""Days since 1970 in the years 1 and 9999, between which a schema can name a date."""


class Input(NamedTuple):
    """A column of the schema. If it needs scaling, `sums[position][site]` has the sums for each number in its cells."""

    column: Column
    sums: Sequence[Sequence[Sums]] = ()


def merge_column(name: str, columns: BySite, sites: Sequence[str], remarks: Remarks) -> Input | LeftOutColumn:
    """Return a column of the schema for these sites, or the reason to leave it out."""
    shown = {site: column for site, column in columns.items() if column.shows_values}
    if reason := _why_left_out(name, columns, shown, sites, remarks.conflict):
        return LeftOutColumn(name=name, reason=reason)
    if not shown:
        return _undescribed(name, columns, remarks.check)
    empty = [site for site, column in columns.items() if column.gaps > column.count + column.invalid]
    if empty:
        remarks.conflict(f"{name} is empty in most rows of {listed(empty)}")
    merged = _described(name, columns, shown, remarks)
    if isinstance(merged, Input):
        _report_other_guesses(merged.column, columns, remarks.conflict)
    return merged


def _why_left_out(name: str, columns: BySite, shown: BySite, sites: Sequence[str], conflict: Note) -> str:
    """Return why a column cannot be an input, or "". Report the sites that could change that."""
    withholding = [site for site, column in columns.items() if column.type in ("id", "text")]
    has_ids = any(column.type == "id" for column in columns.values())
    # A summary does not say why a column has the type of ids.
    kind_of_ids = ID if has_id_name(name) else ID_OR_PERSONAL
    reason = kind_of_ids if has_ids else FREE_TEXT
    # Row numbers look like measurements in a few rows, so only larger sites contradict.
    is_contradicted = any(column.count >= MANY_ROWS for column in shown.values())
    if withholding and is_contradicted and not has_id_name(name):
        conflict(
            f"{sites_that(withholding, 'takes', 'take')} {name} for {reason}, so it is left out; to use it, join "
            f"there with --allow {quoted(name)}"
        )
    if has_ids:
        return kind_of_ids
    if lacking := [site for site in sites if site not in columns]:
        disagreement = f"is missing at {listed(lacking)}"
    elif withholding:
        return FREE_TEXT
    elif differing := difference(shown):
        disagreement = f"has {differing}"
    elif _has_numbers(shown) and not names_regions(name, shown) and (codings := other_codings(shown)):
        disagreement = f"has different codes ({codings})"
    else:
        return ""
    conflict(f"{name} {disagreement}, so it is left out")
    return f"it {disagreement}"


def _has_numbers(shown: BySite) -> bool:
    return {column.type for column in shown.values()} == {"number"}


def _undescribed(name: str, columns: BySite, check: Note) -> Input | LeftOutColumn:
    """Take a column of numbers or yes/no that tiny sites have filled. Leave out any other, and say how to add it."""
    kind = guessed_type(columns)
    if not kind:
        return LeftOutColumn(name=name, reason=UNDESCRIBED)
    is_filled = sum(column.count - column.gaps for column in columns.values()) > 0
    if is_filled and kind == "yes-no":
        return Input(YesNoColumn(name=name, gap=0.5))
    if is_filled and kind == "number":
        check(f'no summary shows the size of {name}; set its "low" and "high" to the range of most of its numbers')
        unit = max(column.unit for column in columns.values())
        return Input(NumberColumn(name=name, low=-SPREAD, high=SPREAD, unit=unit, bounds=True))
    check(f'no summary shows the values of {name}; to use it, add {entry_of(name, kind)} to "columns"')
    return LeftOutColumn(name=name, reason=UNDESCRIBED)


def _described(name: str, columns: BySite, shown: BySite, remarks: Remarks) -> Input | LeftOutColumn:
    """Encode a column by its type: yes and no become 1 and 0, words become categories, and the rest is scaled."""
    types = {column.type for column in shown.values()}
    if "words" in types and "yes-no" not in types:
        return Input(_categories(name, shown, remarks))
    # A column that identifies the site or its region, such as a postcode, differs between sites by nature.
    is_comparable = "date" not in types and not names_regions(name, shown)
    if is_comparable:
        report_reversed(name, shown, remarks.conflict)
    sums = [sums for column in shown.values() for sums in column.sums]
    mean, _ = moments(sums)
    if "yes-no" in types:
        return Input(YesNoColumn(name=name, gap=mean))
    if is_comparable:
        # Sites that seem to use another unit would spoil the scaling, so their sums are dropped.
        shown = in_usual_unit(name, shown, remarks.conflict)
    if _is_flag_with_unseen_sites(columns):
        return Input(YesNoColumn(name=name, gap=mean), [sums])
    merged = _numbers_or_dates(name, shown, are_dates="date" in types)
    return merged or _without_deviation(name, columns, shown, remarks.check)


def _is_flag_with_unseen_sites(columns: BySite) -> bool:
    """Return whether a column has only 0 and 1 as far as it is shown, while some site may hide another coding.

    As a column of yes and no, it then makes the 2 of such a site an invalid value, where a column of numbers would
    accept it.
    """
    named = [{*map(number_in, column.frequent or ())} for column in columns.values()]
    if {0, 1} != set().union(*named) or not all(column.has_only(0, 1) for column in columns.values()):
        return False
    hiding = [values for values, column in zip(named, columns.values(), strict=True) if column.hidden]
    # A site that names both values and still hides cells has a third one.
    return bool(hiding) and {0, 1} not in hiding


def _report_other_guesses(column: Column, columns: BySite, conflict: Note) -> None:
    """Report the sites that show no values, and whose cells seem to have another type than the schema's."""
    fitting: set[str] = {column.type}
    if isinstance(column, CategoryColumn):
        fitting = {"words"}
        if any(number_in(word) is not None for word in column.categories):
            fitting.add("number")
        # Pairs of letters such as F and T pass for yes and no at a site that has no others.
        if any(word.lower() in YES_OR_NO for word in column.categories):
            fitting.add("yes-no")
    elif isinstance(column, YesNoColumn):
        # A site with 0 and 1 guesses numbers, and one with only "no" guesses words.
        fitting |= {"number", "words"}
    guesses = {site: summary.type for site, summary in columns.items() if summary.count and not summary.shows_values}
    odd = [site for site, kind in guesses.items() if kind not in fitting]
    if odd:
        conflict(f"{column.name} seems to have another type at {listed(odd)} than in the schema ({column.type})")


def _numbers_or_dates(name: str, shown: BySite, *, are_dates: bool) -> Input | None:
    """Describe a column by its pooled mean and deviation. Return None if the sums show only one value."""
    # A cell may be an array, so group the sites' sums by position.
    sums_by_value = [*zip(*(column.sums for column in shown.values() if column.sums), strict=False)]
    mean, deviation = moments(sums for value in sums_by_value for sums in value)
    if not deviation:
        return None
    low = mean - SPREAD * deviation
    high = mean + SPREAD * deviation
    if are_dates:
        first = math.floor(min(max(low, _FIRST_DAY), _LAST_DAY))
        return Input(DateColumn(name=name, first=str(np.datetime64(first, "D")), gap=mean - first), sums_by_value)
    # `max` prefers any unit to the empty string of a site that names none.
    unit = max(column.unit for column in shown.values())
    column = NumberColumn(name=name, low=low, high=high, gap=mean, width=len(sums_by_value), unit=unit, bounds=True)
    return Input(column, sums_by_value)


def _categories(name: str, columns: BySite, remarks: Remarks) -> CategoryColumn:
    """Unite the sites' frequent words, and keep the most frequent ones as categories."""
    report_spellings(name, columns, remarks)
    words = [*sites_by_value(columns, word_key)]
    if distinct := distinct_spellings(columns):
        merged = {*map(word_key, distinct)}
        words = [*distinct, *(word for word in words if word_key(word) not in merged)]
        remarks.check(
            f"{name} has {listed(map(quoted, distinct))} as separate categories; if some mean the same, list only one "
            'of them, and add "accept": ["spellings"] to its entry'
        )
    if dashes := [word for word in words if word in DASHES]:
        remarks.check(f"{name} has the category {quoted(dashes[0])}; if it means a missing value, delete it there")
    return CategoryColumn(name=name, categories=tuple(sorted(words[:MAX_CATEGORIES])))


def report_spellings(name: str, columns: BySite, remarks: Remarks) -> None:
    """Report a site that shares none of its words with another one, unless the column names sites or regions."""
    sites_by_word = sites_by_value(columns, category_key)
    if len(columns) > 1 and not names_regions(name, columns):
        is_any_apart = False
        for site in columns:
            words = [word for word, sites in sites_by_word.items() if site in sites]
            if all(len(sites_by_word[word]) == 1 for word in words):
                is_any_apart = True
                own = listed(map(quoted, words))
                remarks.conflict(f"{name} has {own} only at {site}; it may use other spellings")
        if not is_any_apart and (codings := other_codings(columns)):
            remarks.check(f"{name} has {codings}; if these are other spellings, let the sites use --map")


def _without_deviation(name: str, columns: BySite, shown: BySite, check: Note) -> Input | LeftOutColumn:
    """Leave out a column whose sums show only one value, unless sites hide others, as they do with a rare exposure.

    The hidden numbers may have any size. That matters neither to a linear fit, nor to a model for which each site
    merges its rare values.
    """
    if all(_summed(column) == column.count for column in columns.values()):
        return LeftOutColumn(name=name, reason=CONSTANT)
    first = next(iter(shown.values()))
    if first.type == "date" or len(first.sums) > 1:
        check(f'no summary shows how {name} varies; to use it, add {entry_of(name, first.type)} to "columns"')
        return LeftOutColumn(name=name, reason=UNDESCRIBED)
    usual, _ = moments(sums for column in shown.values() for sums in column.sums)
    if not any(map(_summed, shown.values())):
        # Each site has too few rows with its usual number for sums, but names it.
        usual = number_in(next(iter(first.frequent or ()), "")) or 0
    unit = max(column.unit for column in shown.values())
    return Input(NumberColumn(name=name, low=usual - SPREAD, high=usual + SPREAD, gap=usual, unit=unit, bounds=True))


def _summed(column: SiteColumn) -> int:
    """Return how many of a column's cells the site has included in its sums."""
    return column.sums[0].summed if column.sums else 0


def scaling_of(inputs: Sequence[Input]) -> Scaling:
    """Return the mean and deviation with which all sites standardise each input.

    The inputs of a series, such as pixel1 and pixel2, share theirs if their magnitudes are similar. Inputs without
    sums, such as categories, get 0 and 1, which leave them as they are. For numbers, `read_schema` replaces these
    by the range that the analyst gives them.
    """
    # Both mappings are by the name of an input. `sums` contains the sums of all sites, and `scales` mean and deviation.
    sums = {name: value for column, by_value in inputs for name, value in zip(names_of(column), by_value, strict=False)}
    scales = {name: moments(sums.get(name, ())) for column, _ in inputs for name in names_of(column)}
    for series in series_of(sums).values():
        sizes = [abs(mean) + SPREAD * deviation for mean, deviation in map(scales.__getitem__, series)]
        if max(sizes) <= MAX_RANGE_RATIO * median(sizes):
            shared = moments(part for name in series for part in sums[name])
            scales |= dict.fromkeys(series, shared)
    for column, by_value in inputs:
        if isinstance(column, NumberColumn) and not by_value:
            scales[column.name] = column.gap or 0, 1
        if isinstance(column, DateColumn):
            # The sums count days from 1970, but the examples from the column's first day. `gap` is the mean from there.
            _, deviation = scales[column.name]
            scales[column.name] = column.gap or 0, deviation
    means = tuple(mean for mean, _ in scales.values())
    deviations = tuple(deviation or 1 for _, deviation in scales.values())
    return Scaling(mean=means, deviation=deviations, columns=tuple(scales))
