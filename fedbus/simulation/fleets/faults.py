"""Add faults to the simulated devices of chosen users, for the tests that people write with ``fedbus.testing``."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass
from math import inf

from fedbus.simulation.fleets.fleet import Device, Fleet


@dataclass(frozen=True)
class LostUpdate:
    """The user's device drops out of its task in this round, or in each one if ``round`` is None."""

    user: str
    round: int | None = None


@dataclass(frozen=True)
class SlowDevice:
    """The user's device needs this many times longer to train, download and upload."""

    user: str
    factor: float


@dataclass(frozen=True)
class Offline:
    """The user's device is not available in this period, in seconds since the start of the run."""

    user: str
    from_s: float = 0.0
    to_s: float = inf


DeviceFault = LostUpdate | SlowDevice | Offline


class FaultyFleet:
    """Wraps a ``Fleet``, and adds faults to some of its devices."""

    def __init__(self, fleet: Fleet, faults: Iterable[DeviceFault]) -> None:
        self._fleet = fleet
        self._lost: set[tuple[str, int | None]] = set()
        self._slowdowns: dict[str, float] = defaultdict(lambda: 1.0)
        self._offline: dict[str, list[Offline]] = defaultdict(list)
        for fault in faults:
            match fault:
                case LostUpdate(user, round):
                    self._lost.add((user, round))
                case SlowDevice(user, factor):
                    self._slowdowns[user] *= factor
                case Offline(user):
                    self._offline[user].append(fault)

    def device(self, user: str) -> Device:
        """Return the user's device, after any slowdown."""
        device = self._fleet.device(user)
        factor = self._slowdowns.get(user, 1.0)
        return Device(*(speed / factor for speed in device))

    def begins_at(self, user: str, at_s: float) -> float | None:
        """Return when the device is available next, or None if it never is again."""
        begin = self._fleet.begins_at(user, at_s)
        # A start within an offline period moves behind it, where it may fall into a later one.
        for fault in sorted(self._offline.get(user, ()), key=lambda fault: fault.from_s):
            if begin is None:
                return None
            if fault.from_s <= begin < fault.to_s:
                if fault.to_s == inf:
                    return None
                begin = self._fleet.begins_at(user, fault.to_s)
        return begin

    def available_until(self, user: str, at_s: float) -> float:
        """Return the end of the available period at ``at_s``, or ``at_s`` if the device is not available then."""
        # Each offline period that is not over ends the availability: at its start, or at once if it has begun.
        ends = [max(at_s, fault.from_s) for fault in self._offline.get(user, ()) if at_s < fault.to_s]
        return min([self._fleet.available_until(user, at_s), *ends])

    def drops_out(self, user: str, round: int) -> bool:
        """Return whether the device drops out of its task in this round."""
        if (user, round) in self._lost or (user, None) in self._lost:
            return True
        return self._fleet.drops_out(user, round)
