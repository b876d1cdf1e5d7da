"""Find the century of a column's two-digit years, which its entry in the schema records as `last`."""

from __future__ import annotations

from datetime import date

import numpy as np

from fedbus.data.errors import QuestionError
from fedbus.data.tables.content import Contents
from fedbus.data.tables.days import have_short_year
from fedbus.data.tables.schema import DateColumn
from fedbus.data.tables.single_cells import Floats, days_since_1970
from fedbus.data.tables.table import Cells
from fedbus.data.wording import Note, quoted

_YEAR = 365.25
_CENTURY = 100 * _YEAR
_NEAR_YEARS = 1
"""Years after the present one that a table of past events may reach, as with a planned visit."""
_FAR_YEARS = 30
"""Years ahead that due dates may lie, such as that of a mortgage."""
_CLEARLY_SHORTER = 5 * _YEAR


def with_century(column: DateColumn, contents: Contents, last_year: int | None, note: Note) -> DateColumn:
    """Return the column with its true `first` day, and with a `last` that gives new dates the nearest century.

    `last_year` is the latest possible year, if the user has named it. Raises QuestionError if that is needed.
    """
    cells = contents.table.cells(column.name)
    days = days_since_1970(cells, contents.notation)
    if np.isnan(days).all():
        return column
    if isinstance(cells, Cells) and have_short_year(cells).any():
        last = _end_of_century(column.name, cells, contents, last_year)
        days = days_since_1970(cells, contents.notation, last)
        note(f"{column.name} has two-digit years, and is read as {_years(days)}")
    else:
        last = ""
    spare_days = _CENTURY - _span(days)
    if spare_days > 2 * _YEAR:
        last = _day(np.nanmax(days) + spare_days / 2)
    # The schema's `last` needs a year of four digits.
    has_four_digits = last[:4].isdigit() and len(last) == len("2024-05-31")
    return column.model_copy(update={"first": _day(np.nanmin(days)), "last": last if has_four_digits else ""})


def _end_of_century(name: str, cells: Cells, contents: Contents, last_year: int | None) -> str:
    """Return the last of the 100 years in which the dates lie.

    Evidence: they lie much closer together in the past than if some were in the future, or none can be due soon.
    Limits: it is wrong about dates that all lie more than 100 years back, unless `last_year` is given.
    """
    this_year = date.today().year
    past = f"{this_year + _NEAR_YEARS}-12-31"
    other = f"{last_year or this_year + _FAR_YEARS:04}-12-31"
    in_past = days_since_1970(cells, contents.notation, past)
    in_other = days_since_1970(cells, contents.notation, other)
    if _span(in_past) + _CLEARLY_SHORTER < _span(in_other):
        return past
    differing = np.flatnonzero(np.abs(in_past - in_other) > 0)
    if last_year or not len(differing):
        return other
    example = cells.values[cells.codes[differing[0]]]
    raise QuestionError(
        f"{name} has two-digit years, as in {quoted(example)}: are they {_years(in_past)}, or {_years(in_other)}?",
        hint=f"add the latest possible year to the command, such as --last-year {this_year} or --last-year {other[:4]}",
        option="last_year",
        choices=(str(this_year), other[:4]),
    )


def _span(days: Floats) -> float:
    return float(np.nanmax(days) - np.nanmin(days))


def _day(days: float) -> str:
    return str(np.datetime64(int(np.floor(days)), "D"))


def _years(days: Floats) -> str:
    return f"{_day(np.nanmin(days))[:4]} to {_day(np.nanmax(days))[:4]}"
