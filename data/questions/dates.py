"""Ask about dates whose century, or whose order of day, month and year, is unclear."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import NamedTuple

import numpy as np

from fedbus.data.questions.column import AskedColumn, OpenQuestion
from fedbus.data.tables.days import has_short_year, is_month, shifted_by_centuries
from fedbus.data.tables.schema import DateColumn
from fedbus.data.tables.single_cells import Floats, days_since_1970
from fedbus.data.tables.table import Cells, as_text

_NUMERIC_DATE = re.compile(r"(\d{1,4})([-/.])(\d{1,2})[-/.](\d{2,4})")
_ISO_SHAPE = "0000-00-00"
_MONTHS = 12
_DAYS = 31
_MINUTES_OF_DAY = 24 * 60
_NOON = 12 * 60
_DAY_ZERO = np.array(["1899-12-30", "1899-12-31", "1900-01-01"], "datetime64[D]")
"""What spreadsheets and databases show for the date 0."""
_FIRST_REAL_DAY = np.datetime64("1754-01-01")
"""Earlier dates are the first one of SQL Server or SPSS, or a year such as 0019."""
_TELLING_DATES = 10
"""Different dates that show a pattern. With this many, no day is beyond 12 by chance once in 10,000 columns."""
_MOST_DAYS_SEEN = 15
"""Different numbers from 1 to 31 at the end of dates that suggest days, if their beginnings vary less."""


class _Date(NamedTuple):
    """A date in digits, without its time of day."""

    text: str
    first: int
    sign: str
    second: int
    third: int

    @property
    def begins_with_year(self) -> bool:
        return self.text[:4].isdigit()


def questions(column: AskedColumn) -> Iterator[OpenQuestion]:
    """Yield the questions about a column of dates."""
    cells = column.read.source
    if not isinstance(column.declared, DateColumn):
        return
    if not column.answers.has_range and (unreal := _placeholders(column.values, column.declared)):
        yield OpenQuestion("placeholders", unreal)
    if moved := _moved_midnights(column.values):
        yield OpenQuestion("zones", moved)
    if not isinstance(cells, Cells) or all(shape.startswith(_ISO_SHAPE) for shape in cells.indices_by_shape):
        return
    # A spreadsheet has typed dates beside texts.
    texts = [*dict.fromkeys(_without_time(as_text(cell) or "") for cell in cells.values)]
    if unclear := _without_century([*filter(has_short_year, texts)], column.declared, column):
        yield OpenQuestion("years", unclear)
    dates = [*filter(None, map(_parts_of, texts))]
    for find in (_in_other_order, _half_converted, _with_year_first):
        if mixed := find(dates, day_first=column.notation.day_first):
            yield OpenQuestion("mixed", mixed)
    months = [*filter(is_month, texts)]
    if months and dates:
        yield OpenQuestion("mixed", [months[0], dates[0].text])


def _placeholders(values: Floats, declared: DateColumn) -> list[str]:
    days = np.floor(values) + np.datetime64(declared.first, "D").astype(np.int64)
    found = np.unique(days[np.isin(days, _DAY_ZERO.astype(np.int64)) | (days < _FIRST_REAL_DAY.astype(np.int64))])
    return [*map(str, found.astype(np.int64).astype("datetime64[D]"))]


def _moved_midnights(days: Floats) -> list[str]:
    """Return the times of day if all dates have the same late one in UTC, or two that summer time sets apart."""
    distinct = np.unique(days[~np.isnan(days)])
    minutes = np.unique(np.rint(distinct % 1 * _MINUTES_OF_DAY)).astype(int).tolist()
    if len(distinct) < _TELLING_DATES:
        return []
    earliest = minutes[0]
    is_one_local_time = minutes in ([earliest], [earliest, earliest + 60])
    if earliest <= _NOON or not is_one_local_time:
        return []
    return [f"{minute // 60}:{minute % 60:02} UTC" for minute in minutes if minute % 30 == 0]


def _without_time(text: str) -> str:
    match = _NUMERIC_DATE.match(text)
    return match[0] if match else text


def _parts_of(text: str) -> _Date | None:
    match = _NUMERIC_DATE.fullmatch(text)
    return _Date(text, int(match[1]), match[2], int(match[3]), int(match[4])) if match else None


def _without_century(texts: Sequence[str], declared: DateColumn, column: AskedColumn) -> list[str]:
    """Return the dates with two-digit years for which the valid dates leave two centuries."""
    if not texts:
        return []
    days = days_since_1970(Cells(texts, np.arange(len(texts))), column.notation, declared.last)
    is_open = ~np.isnan(days)
    if declared.last:
        earliest = column.answers.low
        is_open &= np.isfinite(earliest) & (shifted_by_centuries(days, -1) >= earliest)
    return [texts[index] for index in np.flatnonzero(is_open).tolist()]


def _in_other_order(dates: Sequence[_Date], *, day_first: bool) -> list[str]:
    """Return the dates that only the other order can read, if further ones fit both and so may be misread."""
    others = []
    has_ambiguous = False
    for date in dates:
        day, month = (date.first, date.second) if day_first or date.sign == "." else (date.second, date.first)
        if not date.begins_with_year and 0 < day <= _MONTHS:
            has_ambiguous |= month <= _MONTHS and month != day
            if _MONTHS < month <= _DAYS:
                others.append(date.text)
    return others if has_ambiguous else []


def _half_converted(dates: Sequence[_Date], *, day_first: bool) -> list[str]:
    """Return examples if a spreadsheet has swapped day and month where it could, and has left the others as text."""
    typed = [date for date in dates if date.begins_with_year]
    texts = [date for date in dates if not date.begins_with_year]
    if len(typed) < _TELLING_DATES or not texts:
        return []
    were_convertible = all(date.third <= _MONTHS for date in typed)
    were_not_convertible = all(max(date.first, date.second) > _MONTHS for date in texts)
    return [typed[0].text, texts[0].text] if were_convertible and were_not_convertible else []


def _with_year_first(dates: Sequence[_Date], *, day_first: bool) -> list[str]:
    """Return dates such as 20-03-15 if their last number varies as days do, and their first as years do."""
    short = [date for date in dates if has_short_year(date.text)]
    if not all(0 < date.third <= _DAYS and date.second <= _MONTHS for date in short):
        return []
    lasts = len({date.third for date in short})
    firsts = len({date.first for date in short})
    return [date.text for date in short] if lasts >= _MOST_DAYS_SEEN and lasts > firsts else []
