"""Let real devices take part in a simulation. A trace has their speeds, networks and available periods."""

from __future__ import annotations

import math
from array import array
from bisect import bisect_right
from collections.abc import Mapping
from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.tools.simulation.devices import EARLY_S, Device, FleetSpec, SimulatedFleet, hashed

_Floats = NDArray[np.float64]
_Indices = NDArray[np.int64]


@dataclass(frozen=True)
class Periods:
    """The times at which devices are available, in seconds since the start of the run.

    Attributes:
        first: index of each device's first period, and behind them the number of periods [devices + 1].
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
        first, last = self.first[device], self.first[device + 1]
        if first == last:
            return None
        at_s, repeat_s, before = at_s + EARLY_S, self.repeat_s[device], 0.0
        if repeat_s < math.inf:
            before = math.floor(at_s / repeat_s) * repeat_s
        index = bisect_right(self.ends, at_s - before, first, last)
        if index == last:
            if repeat_s == math.inf:
                return None
            index, before = first, before + repeat_s
        return before + self.starts[index], before + self.ends[index]


@dataclass(frozen=True)
class Trace:
    """Devices from a file. A speed is NaN, or a column None, if the file does not have it.

    Attributes:
        source: name of the file, for messages.
        names: index of each device by its name.
        count: number of devices.
        examples_per_s: examples trained per second [devices].
        download_bytes_s: bytes received per second [devices].
        upload_bytes_s: bytes sent per second [devices].
        periods: when the devices are available; None if they always are.
        notes: sentences on parts of the file that were not used.
    """

    source: str
    names: Mapping[str, int]
    count: int
    examples_per_s: array[float] | None = None
    download_bytes_s: array[float] | None = None
    upload_bytes_s: array[float] | None = None
    periods: Periods | None = None
    notes: tuple[str, ...] = ()

    def index_of(self, user: str, draw: str) -> int:
        """Return the index of the user's device: the one of the same name, or else a random one.

        ``draw`` names the random choice. Equal names give equal choices.
        """
        named = self.names.get(user)
        return hashed(f"{draw}/{user}")[0] * self.count >> 32 if named is None else named


class TracedFleet:
    """Devices from a file. What the file does not have comes from a ``FleetSpec``.

    Args:
        trace: the devices.
        spec: distributions for the properties that the devices lack.
        seed: decides which devices the users get that the file does not name.
        available: a file with the periods of availability, if it is another one.
    """

    def __init__(self, trace: Trace | None, spec: FleetSpec, seed: int, available: Trace | None = None) -> None:
        self._trace, self._draw = trace, f"{seed}/trace"
        self._others = SimulatedFleet(spec, seed)
        self._available = available or trace
        self._period_draw = f"{seed}/periods" if available else self._draw
        self.notes = tuple(note for each in (trace, available) if each for note in each.notes)

    def device(self, user: str) -> Device:
        """Return the user's device."""
        device, trace = self._others.device(user), self._trace
        if trace is None:
            return device
        index = trace.index_of(user, self._draw)
        known = (trace.examples_per_s, trace.download_bytes_s, trace.upload_bytes_s)
        return Device(*(_known(column, index, other) for column, other in zip(known, device, strict=True)))

    def begins_at(self, user: str, at_s: float) -> float | None:
        """Return when the device is available next, or None if it never is again."""
        trace = self._available
        if trace is None or trace.periods is None:
            return self._others.begins_at(user, at_s)
        period = trace.periods.next_period(trace.index_of(user, self._period_draw), at_s)
        return None if period is None else max(at_s, period[0])

    def available_until(self, user: str, at_s: float) -> float:
        """Return the end of the available period at ``at_s``, or ``at_s`` if the device is not available then."""
        trace = self._available
        if trace is None or trace.periods is None:
            return self._others.available_until(user, at_s)
        period = trace.periods.next_period(trace.index_of(user, self._period_draw), at_s)
        return at_s if period is None or period[0] > at_s + EARLY_S else period[1]

    def drops_out(self, user: str, round: int) -> bool:
        """Return whether the device drops out of its task in this round."""
        return self._others.drops_out(user, round)


def _known(column: array[float] | None, index: int, other: float) -> float:
    return other if column is None or math.isnan(column[index]) else column[index]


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
