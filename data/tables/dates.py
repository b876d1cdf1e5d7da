"""Read dates in the notations that people and programs use."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.data.errors import QuestionError
from fedbus.data.tables.cells import Cells
from fedbus.data.tables.marks import quoted

DAY_FIRST, MONTH_FIRST = "day-first", "month-first"
"""Values of the option that settles the order of day and month."""
_DATE = re.compile(
    r"(?P<first>\d{1,4}|[A-Za-z]{3,9})(?P<sign>[-/.]|\.? )(?P<second>\d{1,2}|[A-Za-z]{3,9})(?P<next>[-/.]|,? )"
    r"(?P<third>\d{2,4})(?P<time>(?:T|,? )\d.*)?"
)
_MONTH = re.compile(r"\d{4}-\d{2}")
_TIME = re.compile(
    r"(?P<gap>T|,? )\d{1,2}:\d{2}(?P<seconds>:\d{2})?(?P<fraction>\.\d+)?(?P<half> ?[AaPp][Mm])?"
    r"(?P<zone> ?(?:Z|[-+]\d{2}:?\d{2}))?"
)
_FORMATS = 5
"""Maximum number of notations of dates in a column. Files that were edited by hand have some."""


def days_in(values: Sequence[Any], *, day_first: bool) -> NDArray[np.float64]:
    """Return dates as days since 1970, with the time as a fraction, float64 [n]. Other cells are NaN."""
    import pandas

    days = np.full(len(values), np.nan)
    texts = pandas.Series([value if isinstance(value, str) else None for value in values], dtype=object)
    left = np.flatnonzero(texts.notna())
    for _ in range(_FORMATS):
        format_ = next(filter(None, (_format(texts[index], day_first) for index in left[:_FORMATS].tolist())), None)
        if format_ is None:
            break
        found = pandas.to_datetime(texts[left], format=format_, errors="coerce", utc=True)
        days[left] = (found - pandas.Timestamp(0, tz="UTC")) / pandas.Timedelta(days=1)
        left = left[np.isnan(days[left])]
    return days


def is_date(text: str) -> bool:
    """Return whether a text is written like a date, with or without a time."""
    return _format(text, day_first=False) is not None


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
    for name, cells in columns.items():
        for value in cells.values:
            match = _DATE.fullmatch(value) if isinstance(value, str) else None
            if match is None:
                # Most columns have no dates, which the first cell shows.
                break
            if match["sign"] not in "-/" or not (match["first"] + match["second"]).isdigit() or len(match["first"]) > 2:
                break
            first, second = int(match["first"]), int(match["second"])
            if max(first, second) > 12:
                return first > 12
            doubt = doubt or (name, value)
    if doubt is None or usual is not None:
        return bool(usual)
    raise QuestionError(
        f"{doubt[0]} has {quoted(doubt[1])}, and no date of the table shows whether the day or the month comes first",
        hint=f"add --dates {DAY_FIRST} or --dates {MONTH_FIRST} to the command",
        option="dates",
        choices=(DAY_FIRST, MONTH_FIRST),
    )


def _format(text: str, day_first: bool) -> str | None:
    """Return the notation of a date for `strptime`, or None for other text."""
    if _MONTH.fullmatch(text):
        return "%Y-%m"
    match = _DATE.fullmatch(text)
    if match is None:
        return None
    first, second, third = match["first"], match["second"], match["third"]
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
    match = _TIME.fullmatch(text)
    if match is None:
        return None
    half = match["half"] or ""
    clock = ("%I:%M" if half else "%H:%M") + (":%S" if match["seconds"] else "") + (".%f" if match["fraction"] else "")
    zone = match["zone"] or ""
    return (
        match["gap"]
        + clock
        + half[:-2]
        + ("%p" if half else "")
        + zone[: len(zone) - len(zone.lstrip())]
        + ("%z" if zone else "")
    )
