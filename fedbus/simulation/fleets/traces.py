"""Give simulated users the speeds and the available periods of the real devices in a trace."""

from __future__ import annotations

import math
from array import array
from collections.abc import Mapping
from dataclasses import dataclass

from fedbus.simulation.fleets.available_periods import Periods
from fedbus.simulation.fleets.drawn import FleetSpec, SimulatedFleet, hashed
from fedbus.simulation.fleets.fleet import EARLY_S, Device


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

        ``draw`` is the seed of the random choice, as a text. The same seed and user always give the same device.
        """
        named = self.names.get(user)
        if named is not None:
            return named
        random_32_bits = hashed(f"{draw}/{user}")[0]
        # This scales the range of 32 bits down to that of the indices.
        return (random_32_bits * self.count) >> 32


class TracedFleet:
    """Devices from a file. What the file does not have comes from a ``FleetSpec``.

    Args:
        trace: the devices.
        spec: distributions for the properties that the devices lack.
        seed: chooses a device for each user whom the file does not name.
        available: a second file, whose periods of availability replace those of ``trace``.
    """

    def __init__(self, trace: Trace | None, spec: FleetSpec, seed: int, available: Trace | None = None) -> None:
        self._trace = trace
        self._draw = f"{seed}/trace"
        self._others = SimulatedFleet(spec, seed)
        self._available = available or trace
        # With one file, a user's speeds and periods belong to the same device. A second file has a draw of its own.
        self._period_draw = f"{seed}/periods" if available else self._draw
        files = [file for file in (trace, available) if file]
        self.notes = tuple(f"{file.source}: {note}" for file in files for note in file.notes)

    def device(self, user: str) -> Device:
        """Return the user's device."""
        device = self._others.device(user)
        trace = self._trace
        if trace is None:
            return device
        index = trace.index_of(user, self._draw)
        return Device(
            _value_or(trace.examples_per_s, index, device.examples_per_s),
            _value_or(trace.download_bytes_s, index, device.download_bytes_s),
            _value_or(trace.upload_bytes_s, index, device.upload_bytes_s),
        )

    def begins_at(self, user: str, at_s: float) -> float | None:
        """Return when the device is available next, or None if it never is again."""
        trace = self._available
        if trace is None or trace.periods is None:
            return self._others.begins_at(user, at_s)
        period = trace.periods.next_period(trace.index_of(user, self._period_draw), at_s)
        if period is None:
            return None
        start, _ = period
        return max(at_s, start)

    def available_until(self, user: str, at_s: float) -> float:
        """Return the end of the available period at ``at_s``, or ``at_s`` if the device is not available then."""
        trace = self._available
        if trace is None or trace.periods is None:
            return self._others.available_until(user, at_s)
        period = trace.periods.next_period(trace.index_of(user, self._period_draw), at_s)
        if period is None:
            return at_s
        start, end = period
        return at_s if start > at_s + EARLY_S else end

    def drops_out(self, user: str, round: int) -> bool:
        """Return whether the device drops out of its task in this round."""
        return self._others.drops_out(user, round)


def _value_or(column: array[float] | None, index: int, default: float) -> float:
    if column is None or math.isnan(column[index]):
        return default
    return column[index]
