"""Turn numbers into dates, as their display format says. Times of day and durations are seconds.

pyreadstat knows fewer display formats, and refuses a whole file for one date beyond the year 9999.
"""

from __future__ import annotations

import re
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

_DAY_S = 86_400
_LAST_DAY = np.datetime64("9999-12-31", "us")
"""A placeholder that counts as unreadable."""
_MOST_YEARS = 1_500
"""Distance from a calendar's origin beyond which a number is no real date."""
_SPSS_DATE = re.compile(r"([AEJS]?DATE|DATETIME|YMDHMS|QYR|MOYR|WKYR)[\d.]*")
_SAS_MOMENT = re.compile(
    r"(DATETIME|DATEAMPM|MDYAMPM|DT(DATE|MONYY|WKDATX|YEAR|YYQC)|NLDATM[A-Z]*|(E|B|IS)8601(D[NTXZ]|LX)|...DFDT)[\d.]*"
)
_SAS_DAY = re.compile(
    r"(DATE|(DDMMYY|MMDDYY|YYMMDD|MMYY|YYMM|YYQR?)[BCDNPS]?|MONYY|YYMON|(WEEK|WORD)DAT[EX]|JULIAN|NLDATE[A-Z]*"
    r"|(E|B|IS)8601DA|...DF(DD|DE|MY|WDX|WKX)|MINGUO|NENGO)[\d.]*"
)
"""This omits formats such as YEAR and MONTH. People also give these names to their own value labels."""
_STATA_FORMAT = re.compile(r"%-?t?(?P<unit>[cCdwmqh]).*")
_STATA_TIME_OF_DAY = re.compile(r"%-?t[cC][Hh]{2}[HhMmSsAaPp:._]*")
_WEEKS = 52
"""Weeks in each of Stata's years. The last one is longer."""


class Calendar(NamedTuple):
    """Counts steps since a day. A step has this many `seconds`, or else a year has `per_year` steps."""

    origin: str = "1960-01-01"
    seconds: float = 0
    per_year: int = 0

    def dates(self, steps: NDArray[np.float64]) -> NDArray[np.datetime64]:
        """Return the beginning of each step, and NaT for NaN."""
        steps_per_year = self.per_year or 365 * _DAY_S / self.seconds
        is_date = np.abs(steps) < _MOST_YEARS * steps_per_year
        dates = np.where(np.isnan(steps), np.datetime64("NaT", "us"), _LAST_DAY)
        dates[is_date] = self._beginnings(steps[is_date])
        return dates

    def _beginnings(self, steps: NDArray[np.float64]) -> NDArray[np.datetime64]:
        origin = np.datetime64(self.origin)
        if self.seconds:
            times: NDArray[np.datetime64] = origin + np.rint(steps * self.seconds * 1_000).astype("timedelta64[ms]")
            return times
        years, rest = np.divmod(np.floor(steps), self.per_year)
        if self.per_year == _WEEKS:
            within_year = (7 * rest).astype("timedelta64[D]")
        else:
            within_year = (12 // self.per_year * rest).astype("timedelta64[M]")
        return np.asarray(origin.astype("datetime64[Y]") + years.astype("timedelta64[Y]") + within_year)


_STATA_CALENDARS = {
    # %tC also counts leap seconds, so its times come out up to 27 seconds late.
    "c": Calendar(seconds=0.001),
    "d": Calendar(seconds=_DAY_S),
    "w": Calendar(per_year=_WEEKS),
    "m": Calendar(per_year=12),
    "q": Calendar(per_year=4),
    "h": Calendar(per_year=2),
}


def spss_calendar(display: str) -> Calendar | None:
    """Return the calendar of a display format such as EDATE10, if it has one."""
    return Calendar("1582-10-14", seconds=1) if _SPSS_DATE.fullmatch(display) else None


def stata_calendar(display: str) -> Calendar | None:
    """Return the calendar of a display format such as %tdDD/NN/CCYY, if it has one."""
    match = _STATA_FORMAT.fullmatch(display)
    if match is None or is_time_in_milliseconds(display):
        return None
    return _STATA_CALENDARS[match["unit"].lower()]


def is_time_in_milliseconds(display: str) -> bool:
    """Return whether a display format is one of Stata's for a time without a date."""
    return _STATA_TIME_OF_DAY.fullmatch(display) is not None


def sas_calendar(display: str) -> Calendar | None:
    """Return the calendar of a display format such as DATE9, if it has one."""
    if _SAS_MOMENT.fullmatch(display.upper()):
        return Calendar(seconds=1)
    return Calendar(seconds=_DAY_S) if _SAS_DAY.fullmatch(display.upper()) else None
