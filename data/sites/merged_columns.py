"""Merge the sites' summaries of each input column into its encoding in their common schema.

Sites, such as hospitals, share no rows, so `fedbus site schema` derives the encoding from their summaries. In all
functions, `columns` maps each site's name to its summary of the same column. A summary counts the filled cells
(`count`) and the empty ones (`gaps`), and contains `sums` for mean and deviation, or the `frequent` values. For
privacy, sites hide values that fewer than `--min-count` rows have. `conflict` receives a sentence on each disagreement.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from statistics import median
from typing import NamedTuple

import numpy as np

from fedbus.data.examples import MAX_RANGE_RATIO
from fedbus.data.sites.places import names_places
from fedbus.data.sites.summary import ColumnSummary, Sums
from fedbus.data.sites.sums import BySite, difference, moments, sites_by_value
from fedbus.data.sites.units import in_usual_unit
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
from fedbus.data.tables.spellings import category_key
from fedbus.data.tables.useless_columns import CONSTANT, ID
from fedbus.data.wording import Note, listed, quoted

FREE_TEXT = "free text"
_NEARLY_CONSTANT = "at each site, too few rows differ from its usual value"
_FIRST_DAY = -719_000
_LAST_DAY = 2_932_800
"""Days since 1970 in the years 1 and 9999, between which a schema can name a date."""


class Input(NamedTuple):
    """A column of the schema. If it needs scaling, `sums[position][site]` has the sums for each number in its cells."""

    column: Column
    sums: Sequence[Sequence[Sums]] = ()


def merge_column(name: str, columns: BySite, sites: Sequence[str], conflict: Note) -> Input | LeftOutColumn:
    """Return a column of the schema for these sites, or the reason to leave it out."""
    # First rule out columns that cannot be inputs: ids, those on which sites disagree, free text, and hidden ones.
    # The types are "number", "date", "yes-no", "words" (categories), "text" (free text) and "id".
    types = {column.type for column in columns.values()}
    if types == {"id"}:
        return LeftOutColumn(name=name, reason=ID)
    informative = {site: column for site, column in columns.items() if _shows_its_type(column)}
    if misfit := _misfit(columns, informative, sites):
        conflict(f"{name} {misfit}, so it is left out")
        return LeftOutColumn(name=name, reason=f"it {misfit}")
    if "text" in types:
        return LeftOutColumn(name=name, reason=FREE_TEXT)
    if "id" in types or not informative:
        return LeftOutColumn(name=name, reason="no site has enough cells or a frequent value")
    empty = [site for site, column in columns.items() if column.gaps > column.count]
    if empty:
        conflict(f"{name} is empty in most rows of {listed(empty)}")

    # The sites agree, so the type decides: yes and no become 1 and 0, words become categories, and the rest is scaled.
    types = {column.type for column in informative.values()}
    if "yes-no" in types:
        # `moments` pools the sites' sums into a mean and a deviation. `gap` is the number that fills empty cells.
        mean, _ = moments(sums for column in informative.values() for sums in column.sums)
        return Input(YesNoColumn(name=name, gap=mean))
    if "words" in types:
        return Input(_categories(name, informative, conflict))
    # Sites that seem to use another unit would spoil the scaling, so their sums are dropped. A column that identifies
    # the site or its region, such as a postcode, is exempt, because it differs between sites by nature.
    if types == {"number"} and not names_places(name, informative):
        informative = {**in_usual_unit(name, informative, conflict)}
    merged = _numbers_or_dates(name, informative, are_dates="date" in types)
    return merged or _without_deviation(name, columns, conflict)


def _numbers_or_dates(name: str, informative: BySite, *, are_dates: bool) -> Input | None:
    """Describe a column by its pooled mean and deviation. Return None if the sums show only one value."""
    # A cell may be an array. A site sends one `Sums` (count, sum and sum of squares) for each position in it, and this
    # groups them by position.
    sums_by_value = [*zip(*(column.sums for column in informative.values() if column.sums), strict=False)]
    mean, deviation = moments(sums for value in sums_by_value for sums in value)
    if not deviation:
        return None
    # Sites do not reveal their smallest and largest values, so the range reaches `SPREAD` deviations to each side.
    low = mean - SPREAD * deviation
    high = mean + SPREAD * deviation
    if are_dates:
        # The model gets a date as the days since `first`.
        first = math.floor(min(max(low, _FIRST_DAY), _LAST_DAY))
        return Input(DateColumn(name=name, first=str(np.datetime64(first, "D")), gap=mean - first), sums_by_value)
    # `max` prefers any unit to the empty string of a site that names none.
    unit = max(column.unit for column in informative.values())
    return Input(
        NumberColumn(name=name, low=low, high=high, gap=mean, width=len(sums_by_value), unit=unit), sums_by_value
    )


def _shows_its_type(column: ColumnSummary) -> bool:
    """Return whether a summary shows what the column contains. It does not if all its cells are empty or hidden."""
    return bool(column.sums or column.frequent or column.type == "id")


def _misfit(columns: BySite, informative: BySite, sites: Sequence[str]) -> str:
    """Return why the sites cannot encode a column alike, or an empty text."""
    lacking = [site for site in sites if site not in columns]
    if lacking:
        return f"is missing at {listed(lacking)}"
    # This describes differing types or units.
    if differing := difference(informative):
        return f"has {differing}"
    return ""


def _categories(name: str, columns: BySite, conflict: Note) -> CategoryColumn:
    """Unite the sites' frequent words, and keep the most frequent ones as categories.

    Report a site that shares none of its words with another one, unless the column names sites or regions.
    """
    # The most frequent word comes first. Spellings such as "Male" and "male" count as one word.
    sites_by_word = sites_by_value(columns, category_key)
    if len(columns) > 1 and not names_places(name, columns):
        for site in columns:
            words = [word for word, sites in sites_by_word.items() if site in sites]
            if all(len(sites_by_word[word]) == 1 for word in words):
                conflict(f"{name} has {listed(map(quoted, words))} only at {site}; it may use other spellings")
    return CategoryColumn(name=name, categories=tuple(sorted([*sites_by_word][:MAX_CATEGORIES])))


def _without_deviation(name: str, columns: BySite, conflict: Note) -> LeftOutColumn:
    """Leave out a column whose sums show only one value, and report it if that is due to hidden values.

    A site that has summed fewer cells than are filled hides the others. These may have any size, so the column is not
    constant, but cannot be scaled either.
    """
    hiding = [site for site, column in columns.items() if _summed(column) < column.count]
    if not hiding:
        return LeftOutColumn(name=name, reason=CONSTANT)
    # A few odd cells at one of several sites are no loss.
    if len(hiding) > 1 or len(columns) == 1:
        conflict(
            f"{name} differs from its usual value in too few rows of {listed(hiding)}, so its scale is unknown and it "
            "is left out; to use it, these sites need a lower --min-count"
        )
    return LeftOutColumn(name=name, reason=_NEARLY_CONSTANT)


def _summed(column: ColumnSummary) -> int:
    """Return how many of a column's cells the site has included in its sums."""
    return column.sums[0].summed if column.sums else 0


def scaling_of(inputs: Sequence[Input]) -> Scaling:
    """Return the mean and deviation with which all sites standardise each input.

    The inputs of a series, such as pixel1 and pixel2, share theirs if their magnitudes are similar. Inputs without
    sums, such as categories, get 0 and 1, which leave them as they are.
    """
    # A column becomes one or several inputs of the model, such as one for each category. `names_of` lists them.
    # Both mappings are by the name of an input. `sums` contains the sums of all sites, and `scales` mean and deviation.
    sums = {name: value for column, by_value in inputs for name, value in zip(names_of(column), by_value, strict=False)}
    scales = {name: moments(sums.get(name, ())) for column, _ in inputs for name in names_of(column)}
    for series in series_of(sums).values():
        sizes = [abs(mean) + SPREAD * deviation for mean, deviation in map(scales.__getitem__, series)]
        if max(sizes) <= MAX_RANGE_RATIO * median(sizes):
            shared = moments(part for name in series for part in sums[name])
            scales |= dict.fromkeys(series, shared)
    for column, _ in inputs:
        if isinstance(column, DateColumn):
            # The sums count days from 1970, but the examples from the column's first day. `gap` is the mean from there.
            _, deviation = scales[column.name]
            scales[column.name] = column.gap or 0, deviation
    means, deviations = zip(*scales.values(), strict=True)
    return Scaling(mean=means, deviation=tuple(deviation or 1 for deviation in deviations), columns=tuple(scales))
