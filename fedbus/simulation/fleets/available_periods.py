"""Store the periods in which the real devices of a trace are available, for a quick search by time.

A trace can have millions of periods, so those of all devices share flat arrays. A device's periods can repeat, for
instance each day. One such day is a *repetition*.
"""

from __future__ import annotations

import math
from array import array
from bisect import bisect_right
from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray

from fedbus.simulation.fleets.fleet import EARLY_S

_Floats = NDArray[np.float64]
_Indices = NDArray[np.int64]


@dataclass(frozen=True)
class Periods:
    """The times at which devices are available, in seconds since the start of the run.

    Attributes:
        first: index of each device's first period, followed by the total number of periods [devices + 1].
        starts: starts of the periods, ascending for each device. The first is negative if its period begins in the
            repetition before.
        ends: their ends, which are before the next start.
        repeat_s: time after which a device's periods repeat, or infinity [devices].
    """

    first: array[int]
    starts: array[float]
    ends: array[float]
    repeat_s: array[float]

    def next_period(self, device: int, at_s: float) -> tuple[float, float] | None:
        """Return start and end of the period that contains the time, or of the next one, or None."""
        first = self.first[device]
        stop = self.first[device + 1]
        if first == stop:
            return None
        at_s += EARLY_S
        repeat_s = self.repeat_s[device]
        repetition_start = 0.0
        if repeat_s < math.inf:
            repetition_start = math.floor(at_s / repeat_s) * repeat_s
        index = bisect_right(self.ends, at_s - repetition_start, first, stop)
        if index == stop:
            # All periods of this repetition are over.
            if repeat_s == math.inf:
                return None
            index = first
            repetition_start += repeat_s
        return repetition_start + self.starts[index], repetition_start + self.ends[index]


def merged_periods(index: _Indices, starts: _Floats, ends: _Floats, repeat_s: _Floats) -> Periods:
    """Return periods in order, with those that overlap as one, and without empty ones.

    A period that is longer than the rest of its repetition goes on in the next one. So a device that is available from
    22:00 to 06:00 each day is also available at 01:00.

    Args:
        index: the device of each period.
        starts: starts of the periods in seconds.
        ends: ends of the periods in seconds.
        repeat_s: time after which each device's periods repeat, or infinity [devices].
    """
    import pandas

    kept = starts < ends
    index, starts, ends = _in_one_repetition(index[kept], starts[kept], ends[kept], repeat_s)
    order = np.lexsort((starts, index))
    index = index[order]
    starts = starts[order]
    ends = ends[order]
    # A merged period opens with each device, and with each period that starts after all earlier ones have ended.
    latest_end = np.asarray(pandas.Series(ends).groupby(index).cummax(), np.float64)
    opens = np.ones(len(index), bool)
    opens[1:] = (index[1:] != index[:-1]) | (starts[1:] > latest_end[:-1])
    closes = np.ones(len(index), bool)
    closes[:-1] = opens[1:]
    counts = np.bincount(index[opens], minlength=len(repeat_s))
    bounds = np.concatenate([[0], np.cumsum(counts)]).astype(np.int64)
    starts = starts[opens]
    ends = latest_end[closes]
    _join_repetitions(bounds, starts, ends, repeat_s)
    return Periods(
        array("q", bounds.tobytes()),
        array("d", starts.tobytes()),
        array("d", ends.tobytes()),
        array("d", repeat_s.tobytes()),
    )


def _in_one_repetition(
    index: _Indices, starts: _Floats, ends: _Floats, repeat_s: _Floats
) -> tuple[_Indices, _Floats, _Floats]:
    """Move each period into the time from 0 to ``repeat_s``, and return the new ``index``, ``starts`` and ``ends``.

    A period that crosses the end of the repetition is split, and its rest becomes a further period from time 0.
    """
    repeat = repeat_s[index]
    # This is the time of the whole repetitions before each start. It is 0 for devices that do not repeat.
    earlier = starts - np.mod(starts, repeat)
    starts = starts - earlier
    ends = np.minimum(ends - earlier, starts + repeat)
    longer = ends > repeat
    rest = ends[longer] - repeat[longer]
    return (
        np.concatenate([index, index[longer]]),
        np.concatenate([starts, np.zeros(len(rest))]),
        np.concatenate([np.minimum(ends, repeat), rest]),
    )


def _join_repetitions(bounds: _Indices, starts: _Floats, ends: _Floats, repeat_s: _Floats) -> None:
    """Join a device's last period to its first one in the next repetition, if they touch.

    Both are extended in place to the whole joined period, so that a device does not seem to leave at midnight.
    ``bounds`` has the layout of ``Periods.first``.
    """
    devices = np.flatnonzero((np.diff(bounds) > 0) & np.isfinite(repeat_s))
    first = bounds[devices]
    last = bounds[devices + 1] - 1
    repeat = repeat_s[devices]
    touch = (starts[first] == 0) & (ends[last] == repeat)
    is_always_available = touch & (first == last)
    ends[first[is_always_available]] = np.inf
    joins = touch & (first != last)
    starts[first[joins]] = starts[last[joins]] - repeat[joins]
    ends[last[joins]] = ends[first[joins]] + repeat[joins]
