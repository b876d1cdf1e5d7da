"""Put the available periods of many devices in order, and join those that touch or overlap."""

from __future__ import annotations

from array import array

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.tools.simulation.traces import Periods

_Floats = NDArray[np.float64]
_Indices = NDArray[np.int64]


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
    index, starts, ends = index[order], starts[order], ends[order]
    latest = np.asarray(pandas.Series(ends).groupby(index).cummax(), np.float64)
    first = np.append(True, (index[1:] != index[:-1]) | (starts[1:] > latest[:-1]))[: len(index)]
    last = np.append(first[1:], True) if len(first) else first
    counts = np.bincount(index[first], minlength=len(repeat_s))
    bounds = np.concatenate([[0], np.cumsum(counts)]).astype(np.int64)
    starts, ends = starts[first], latest[last]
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
    """Return the periods between 0 and ``repeat_s``. Those that go on behind it have their rest at the beginning."""
    repeat = repeat_s[index]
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
    """Join a device's last period to its first one in the next repetition, if they touch. This changes the arrays."""
    devices = np.flatnonzero((np.diff(bounds) > 0) & np.isfinite(repeat_s))
    first, last, repeat = bounds[devices], bounds[devices + 1] - 1, repeat_s[devices]
    touch = (starts[first] == 0) & (ends[last] == repeat)
    first, last, repeat = first[touch], last[touch], repeat[touch]
    always = first == last
    ends[first[always]] = np.inf
    first, last, repeat = first[~always], last[~always], repeat[~always]
    starts[first], ends[last] = starts[last] - repeat, ends[first] + repeat
