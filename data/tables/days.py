"""Read dates in the notations that people and programs use, as days since 1970."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Mapping, Sequence
from datetime import date
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.data.errors import QuestionError
from fedbus.data.tables.table import Cells
from fedbus.data.wording import quoted

_DECIDING_CELLS = 100
"""Dates that suffice to settle the order of day and month."""
_PEEKED_DATES = 20
"""Distinct cells that show whether a column has dates. Some may be words such as "unknown"."""
_OPEN_DAYS = (-718_797, 2_932_532)
"""The beginnings of the years 2 and 9999 in days since 1970. Databases write dates beyond them for "open"."""
DAY_FIRST = "day-first"
MONTH_FIRST = "month-first"
"""Values of the option that settles the order of day and month."""
_DATE = re.compile(
    r"(?P<first>\d{1,4}|[A-Za-z]{3,9})(?P<sign>[-/.]|\.? )(?P<second>\d{1,2}|[A-Za-z]{3,9})(?P<next>[-/.]|,? )"
    r"(?P<third>\d{1,4})(?P<time>(?:T|,? )\d.*)?"
)
"""Matches dates such as 2024-05-31, 31.05.24 and May 31, 2024. `sign` and `next` are the two separators."""
_SHORT_DAY_LAST = re.compile(r"\d{4}\D+\d+\D+\d(?!\d)")
"""Matches the beginning of 2024/5/7, as Excel writes dates in Japan and China."""
_COMPACT_DATE = re.compile(
    r"\d{1,2}(?i:jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)(?P<year>\d{4}|\d{2})(?P<time>[: ]\d.*)?"
)
"""Matches the dates of Stata and SAS, such as 12jun2019 and 12JUN19:14:30:00."""
_DAY_RANGE = re.compile(r"[A-Za-z]{3,9}\.? \d{1,2}-\d{1,2}")
_CENTURY_MONTHS = 1_200
_MONTH = re.compile(r"\d{4}-\d{2}")
_TIME = re.compile(
    r"(?P<gap>[T:]|,? )\d{1,2}:\d{2}(?P<seconds>:\d{2})?(?P<fraction>\.\d+)?(?P<half> ?[AaPp][Mm])?"
    r"(?P<zone> ?(?:Z|[-+]\d{2}:?\d{2}))?"
)
"""Matches the time after a date. `gap` separates it from the date, and `half` is AM or PM."""
_MAX_DATE_FORMATS = 5
"""Maximum number of notations of dates in a column. Files that were edited by hand have some."""


def days_of_cells(cells: Cells, *, day_first: bool) -> NDArray[np.float64]:
    """Return the `days_in` of each distinct cell, which do not depend on the other cells."""
    days = np.full(len(cells.values), np.nan)
    # `days_in` takes the format from its first dates, so each shape is read separately.
    for shape, indices in cells.indices_by_shape.items():
        if is_date(shape):
            days[indices] = days_in([cells.values[index] for index in indices], day_first=day_first)
    return days


def days_in(values: Sequence[Any], *, day_first: bool) -> NDArray[np.float64]:
    """Return dates as days since 1970, with the time as a fraction, float64 [n]. Other cells are NaN.

    Two-digit years are 1969 to 2068, until `in_century_until` has moved them.
    """
    days = any_days_in(values, day_first=day_first)
    return np.where(are_open_dates(days), np.nan, days)


def any_days_in(values: Sequence[Any], *, day_first: bool) -> NDArray[np.float64]:
    """Return what `days_in` does, but also the days of placeholders such as 9999-12-31."""
    import pandas

    days = np.full(len(values), np.nan)
    # A spreadsheet's column can have typed dates beside words.
    texts = pandas.Series([str(value) if isinstance(value, str | date) else None for value in values], dtype=object)
    left = np.flatnonzero(texts.notna())
    # Each pass takes a format from the first cells that are still unread (`left`), and reads all cells that have it.
    for _ in range(_MAX_DATE_FORMATS):
        formats = (_date_format(texts[index], day_first) for index in left[:_MAX_DATE_FORMATS].tolist())
        format_ = next(filter(None, formats), None)
        if format_ is None:
            break
        found = pandas.to_datetime(texts[left], format=format_, errors="coerce", utc=True)
        days[left] = days_of(found.to_numpy("datetime64[us]"))
        left = left[np.isnan(days[left])]
    return days


def days_of(dates: NDArray[np.datetime64]) -> NDArray[np.float64]:
    """Return typed dates as days since 1970, with NaN for NaT."""
    return np.asarray((dates - np.datetime64(0, "us")) / np.timedelta64(1, "D"))


def are_open_dates(days: NDArray[np.float64]) -> NDArray[np.bool]:
    """Return which days are placeholders such as 9999-12-31 and 0001-01-01, and no real dates."""
    first, end = _OPEN_DAYS
    return (days < first) | (days >= end)


def is_date(text: str) -> bool:
    """Return whether a text is written like a date, with or without a time."""
    return _date_format(text, day_first=False) is not None


def is_day_range(cell: object) -> bool:
    """Return whether a cell is written like May 24-29, which would pass for a date with a two-digit year."""
    return isinstance(cell, str) and _DAY_RANGE.fullmatch(cell) is not None


def is_compact_date(text: str) -> bool:
    """Return whether a text is written like 12jun2019."""
    return _COMPACT_DATE.fullmatch(text) is not None


def has_short_day_last(text: str) -> bool:
    """Return whether a date is written like 2024/5/7."""
    return _SHORT_DAY_LAST.match(text) is not None


def is_month(text: str) -> bool:
    """Return whether a text is written like 2024-05, which counts as the first of that month."""
    return _MONTH.fullmatch(text) is not None


def has_short_year(text: str) -> bool:
    """Return whether a text is written like a date without its century."""
    return "%y" in (_date_format(text, day_first=False) or "")


def have_short_year(cells: Cells | NDArray[Any]) -> NDArray[np.bool]:
    """Return which rows have a date with a two-digit year."""
    if not isinstance(cells, Cells):
        return np.zeros(len(cells), bool)
    is_short = np.zeros(len(cells.values))
    for shape, indices in cells.indices_by_shape.items():
        is_short[indices] = has_short_year(shape)
    return np.asarray(cells.spread(is_short) == 1)


def in_century_until(days: NDArray[np.float64], last: str) -> NDArray[np.float64]:
    """Move dates by whole centuries, into the 100 years that end with the day `last`."""
    end = np.datetime64(last, "D") + np.timedelta64(1, "D")
    months_to_end = end.astype("datetime64[M]") - days_as_dates(np.nan_to_num(days)).astype("datetime64[M]")
    centuries = months_to_end.astype(np.int64) // _CENTURY_MONTHS
    # Within the last month, the day decides.
    centuries -= shifted_by_centuries(days, centuries) >= end.astype(np.int64)
    return shifted_by_centuries(days, centuries)


def shifted_by_centuries(days: NDArray[np.float64], centuries: NDArray[np.int64] | int) -> NDArray[np.float64]:
    """Return the same day of the calendar in another century, or NaN for a 29th of February that it lacks."""
    months = days_as_dates(days).astype("datetime64[M]")
    new_months = months + np.asarray(centuries * _CENTURY_MONTHS).astype("timedelta64[M]")
    shifted = days + days_of(new_months) - days_of(months)
    return np.where(shifted < days_of(new_months + np.timedelta64(1, "M")), shifted, np.nan)


def days_as_dates(days: NDArray[np.float64]) -> NDArray[np.datetime64]:
    """Return days since 1970 as datetime64 [n], with NaT for NaN."""
    microseconds = np.where(np.isnan(days), 0, np.rint(days * 86_400e6)).astype("datetime64[us]")
    microseconds[np.isnan(days)] = "NaT"
    return microseconds


def find_day_first(columns: Mapping[str, Cells], *, usual: bool | None) -> bool:
    """Return whether the day comes first in dates such as 13/05/2024.

    `usual` decides if no date shows it. Without it, raise QuestionError if there are such dates.
    """
    doubt = None
    votes = Counter[bool]()
    for name, cells in columns.items():
        if not any(map(_day_and_month, cells.values[:_PEEKED_DATES])):
            continue
        for value in cells.values:
            numbers = _day_and_month(value)
            if numbers is None:
                continue
            if max(numbers) <= 12:
                doubt = doubt or (name, value)
            elif min(numbers) <= 12:
                votes[numbers[0] > 12] += 1
                if votes.total() >= _DECIDING_CELLS:
                    break
    if votes:
        # The majority decides, because a few dates may be typed the other way round.
        return votes.most_common(1)[0][0]
    if doubt is None or usual is not None:
        return bool(usual)
    column, example = doubt
    raise QuestionError(
        f"{column} has {quoted(example)}, and no date of the table shows whether the day or the month comes first",
        hint=f"add --dates {DAY_FIRST} or --dates {MONTH_FIRST} to the command",
        option="dates",
        choices=(DAY_FIRST, MONTH_FIRST),
    )


def with_month_first(text: str) -> str:
    """Return 05/13/24 for 13/05/24. Dates that are read alike in both orders, and other texts, stay as they are."""
    match = _parts_of(text.strip())
    if match is None or _date_format(match[0], day_first=True) == _date_format(match[0], day_first=False):
        return text
    return f"{match['second']}{match['sign']}{match['first']}{match[0][match.end('second') :]}"


def _parts_of(text: str) -> re.Match[str] | None:
    """Match a date of three parts. Its last part can have a single digit only if that is the day."""
    match = _DATE.fullmatch(text)
    if match and len(match["third"]) == 1 and not has_short_day_last(text):
        return None
    return match


def _day_and_month(cell: Any) -> tuple[int, int] | None:
    """Return the first two numbers of a date whose order may be in doubt, unlike 31.05.2024, May 31 or 2024-05-31."""
    match = _parts_of(cell) if isinstance(cell, str) else None
    if match is None or match["sign"] not in "-/" or len(match["first"]) > 2 or not match["second"].isdigit():
        return None
    return int(match["first"]), int(match["second"])


def _date_format(text: str, day_first: bool) -> str | None:
    """Return the notation of a date for `strptime`, or None for other text."""
    if is_month(text):
        return "%Y-%m"
    if compact := _COMPACT_DATE.fullmatch(text):
        time = _time_format(compact["time"]) if compact["time"] else ""
        return None if time is None else f"%d%b{'%Y' if len(compact['year']) == 4 else '%y'}{time}"
    match = _parts_of(text)
    if match is None:
        return None
    first = match["first"]
    second = match["second"]
    third = match["third"]
    year = "%Y" if len(third) == 4 else "%y"
    if len(first) == 4 and first.isdigit():
        parts = "%Y", "%m", "%d"
    elif first.isalpha():
        parts = "%b" if len(first) == 3 else "%B", "%d", year
    elif second.isalpha():
        parts = "%d", "%b" if len(second) == 3 else "%B", year
    elif day_first or match["sign"] == ".":
        parts = "%d", "%m", year
    else:
        parts = "%m", "%d", year
    time = _time_format(match["time"]) if match["time"] else ""
    return None if time is None else f"{parts[0]}{match['sign']}{parts[1]}{match['next']}{parts[2]}{time}"


def _time_format(text: str) -> str | None:
    """Return the notation of a time for `strptime`, including the separator before it, or None for other text."""
    match = _TIME.fullmatch(text)
    if match is None:
        return None
    am_or_pm = match["half"]
    notation = match["gap"] + ("%I:%M" if am_or_pm else "%H:%M")
    if match["seconds"]:
        notation += ":%S"
    if match["fraction"]:
        notation += ".%f"
    if am_or_pm:
        notation += " %p" if am_or_pm.startswith(" ") else "%p"
    if zone := match["zone"]:
        notation += " %z" if zone.startswith(" ") else "%z"
    return notation
