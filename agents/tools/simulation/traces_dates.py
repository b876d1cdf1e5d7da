"""Convert the dates in a file with devices to seconds since the start of the run."""

from __future__ import annotations

import re
from collections.abc import Sequence
from datetime import datetime, timedelta

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.tools.simulation.fleet_spec import DAY_S
from fedbus.data.tables.content import Content

_ZONE = re.compile(r":\d\d[^-+]*(?:Z|(?P<offset>[-+]\d\d:?\d\d))$")
"""The end of a text with a time and its time zone."""
_DIGITS = 3
"""Decimals of a second that are kept. A date as a 64-bit number of days is exact to about a microsecond."""


class MixedTimesError(ValueError):
    """The times of a file cannot be compared. The text names the two kinds that it has."""


def seconds_since_start(columns: Sequence[Content]) -> list[NDArray[np.float64]]:
    """Return columns of dates in seconds since the start of the run, with NaN for gaps.

    The run starts at the midnight before the earliest date of all columns, in the time zone of that date.

    Raises:
        MixedTimesError: some dates have a time zone, and others have none.
    """
    days = [np.asarray(column.numbers, np.float64) for column in columns]
    earliest = min((float(np.nanmin(column)) for column in days if not np.isnan(column).all()), default=0.0)
    offset = _offset_at(earliest, columns) / timedelta(days=1)
    midnight = np.floor(np.round((earliest + offset) * DAY_S, _DIGITS) / DAY_S) - offset
    return [np.round((column - midnight) * DAY_S, _DIGITS) for column in days]


def _offset_at(day: float, columns: Sequence[Content]) -> timedelta:
    """Return the offset from UTC that a date of the columns has. Dates without a time zone count as UTC."""
    offset, kinds = timedelta(), set[bool]()
    for column in columns:
        if column.cells is None:
            kinds |= {False} if column.filled else set()
            continue
        zones = [_ZONE.search(str(value)) for value in column.cells.values]
        kinds |= {zone is not None for zone in zones}
        for row in np.flatnonzero(column.numbers == day)[:1].tolist():
            zone = zones[column.cells.codes[row]]
            if zone and zone["offset"]:
                offset = datetime.strptime(zone["offset"], "%z").utcoffset() or offset
    if len(kinds) > 1:
        raise MixedTimesError("dates with a time zone and dates without one")
    return offset
