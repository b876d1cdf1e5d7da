"""Tell the analyst what the summaries show, or hide, that a column's entry in the schema does not cover."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Sequence

import numpy as np

from fedbus.data.checks.far_codes import far_codes
from fedbus.data.sites.remarks import entry_of
from fedbus.data.sites.summary import SHORT_YEARS
from fedbus.data.sites.sums import BySite, moments, number_in, sites_by_value
from fedbus.data.tables.marks import is_bound
from fedbus.data.tables.questions import WORDINGS
from fedbus.data.tables.schema import CategoryColumn, Column, DateColumn, NumberColumn
from fedbus.data.tables.spellings import category_key
from fedbus.data.wording import Note, listed, number_of

_SHOWN_COLUMNS = 50


def check_inputs(inputs: Sequence[tuple[Column, BySite]], check: Note) -> None:
    """Report the invalid values, codes and hidden values of the schema's columns."""
    for column, by_site in inputs:
        if not isinstance(column, CategoryColumn):
            check_invalid_values(column.name, by_site, check, last_way="delete its entry")
        if isinstance(column, DateColumn) and (question := on_centuries(column, by_site)):
            check(question)
        if isinstance(column, NumberColumn) and (codes := shown_codes(by_site)):
            check(
                f"{column.name} has {' and '.join(codes)}, far from its other values; if that means a missing value, "
                f'add "gap_codes": [{", ".join(codes)}] to its entry'
            )
    numbers = [(column.name, by_site) for column, by_site in inputs if isinstance(column, NumberColumn)]
    if uniform := [name for name, by_site in numbers if _shows_one_number(by_site)]:
        check(
            f"the summaries show only one value of {listed(uniform, _SHOWN_COLUMNS)}, and hide some rows; delete the "
            "entry of a column that never differs"
        )
    _check_categories([(column, by_site) for column, by_site in inputs if isinstance(column, CategoryColumn)], check)


def on_centuries(column: DateColumn, by_site: BySite) -> str:
    """Return the question about a column's two-digit years, or an empty text if there is none."""
    sites = [site for site, summary in by_site.items() if summary.unit == SHORT_YEARS]
    return "" if column.last or not sites else WORDINGS["years"].in_full(column.name, listed(sites), in_plan=False)


def _shows_one_number(columns: BySite) -> bool:
    _, deviation = moments(sums for column in columns.values() for sums in column.sums)
    return not deviation and any(column.shows_values for column in columns.values())


def _check_categories(inputs: Sequence[tuple[CategoryColumn, BySite]], check: Note) -> None:
    """Report the columns that surely have values besides their categories, and those that may have some."""
    surely = []
    possibly = []
    for column, by_site in inputs:
        if len(sites_by_value(by_site, category_key)) > len(column.categories):
            check(f"{column.name} keeps its {len(column.categories)} most frequent values, and the rest count as other")
        elif has_unnamed_values(column.categories, by_site):
            surely.append(column.name)
            if any(map(is_bound, column.categories)):
                check(f"if {column.name} has measurements, replace its entry with {entry_of(column.name, 'number')}")
        elif any(summary.hidden for summary in by_site.values()):
            possibly.append(column.name)
    advice = 'they count as other unless you list them in "categories"'
    if surely:
        verb = "has" if len(surely) == 1 else "have"
        check(f"{listed(surely, _SHOWN_COLUMNS)} {verb} further values that no summary names; {advice}")
    if possibly:
        check(f"{listed(possibly, _SHOWN_COLUMNS)} may have further values that no summary names; {advice}")


def has_unnamed_values(names: Sequence[str], columns: BySite) -> bool:
    """Return whether some site surely has a value besides these: it names another, or names all and hides cells."""
    keys = {*map(category_key, names)}
    for column in columns.values():
        named = {*map(category_key, column.frequent or ())}
        if named - keys or (named == keys and column.hidden):
            return True
    return False


def check_invalid_values(name: str, columns: BySite, check: Note, *, last_way: str) -> None:
    """Report the filled cells that are not numbers or dates, with the analyst's choices."""
    invalid = {site: column.invalid for site, column in columns.items() if column.invalid}
    if not invalid:
        return
    # A site refuses a column in which most cells do not fit, whatever the schema says about them.
    are_few = all(column.invalid <= column.count for column in columns.values())
    as_missing = 'add "misfits": "missing" to its entry to count them as missing, ' if are_few else ""
    kind = "dates" if any(column.type == "date" for column in columns.values()) else "numbers (such as <5)"
    check(
        f"{name} has up to {number_of(sum(invalid.values()), 'cells')} at {listed(invalid)} that are not {kind}, and a "
        f'linear fit stops for them; {as_missing}let these sites replace them with --map "{name}:OLD=NEW", or '
        f"{last_way}"
    )


def shown_codes(columns: BySite) -> list[str]:
    """Return the frequent numbers of a column that seem to be codes for missing values."""
    rows = Counter[float]()
    for column in columns.values():
        if column.frequent is None and column.shows_values:
            # This site has many different numbers, among which a frequent 9 or 99 is nothing special.
            return []
        for word, count in (column.frequent or {}).items():
            if (number := number_in(word)) is not None:
                rows[number] += count
    values = sorted(rows)
    codes = far_codes(np.array(values), np.array([rows[value] for value in values]), usual=(0, math.inf))
    return [f"{code:.10g}" for code in codes if not _may_be_in_tail(code, columns)]


def _may_be_in_tail(code: float, columns: BySite) -> bool:
    """Return whether a digit may only seem far, because each site that names it hides enough cells to fill the gap."""
    is_digit = len(f"{code:g}") == 1
    return is_digit and all(
        column.hidden >= count
        for column in columns.values()
        for word, count in (column.frequent or {}).items()
        if number_in(word) == code
    )
