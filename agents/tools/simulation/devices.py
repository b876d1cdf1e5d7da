"""The devices of simulated users: how long they train and transfer, and when they are available.

Everything about a user's device follows from the seed and the user's name. So it depends neither on other users nor on
the order of the calls, and nothing is stored.
"""

from __future__ import annotations

from hashlib import sha256
from math import cos, exp, floor, inf, log, sin, sqrt, tau
from struct import Struct
from typing import NamedTuple, Protocol

from fedbus.agents.tools.simulation.fleet_spec import DAY_S, FleetSpec

PREDICTION_COST = 1 / 3
"""Time to predict an example, relative to training on it. The backward pass takes about twice as long as the forward
pass, as FedScale assumes, too."""
EARLY_S = 1e-3
"""Seconds before its start from which a period counts. A simulated clock may round the start down."""
_unpack = Struct("<8I").unpack
_UNIT = 2.0**-32
_TURN, _DAILY = tau * _UNIT, tau / DAY_S
_GOLDEN, _ROOT = (sqrt(5) - 1) / 2, sqrt(2) - 1
"""Steps between the draws of successive cycles. Multiples of an irrational number fill the unit interval evenly, and
take less time than another hash."""


class Device(NamedTuple):
    """One user's device.

    Attributes:
        examples_per_s: examples trained per second.
        download_bytes_s: bytes received per second.
        upload_bytes_s: bytes sent per second.
    """

    examples_per_s: float
    download_bytes_s: float
    upload_bytes_s: float

    def training_s(self, predicted: int, trained: int) -> float:
        """Return the seconds to predict and train so many examples. Each epoch and augmented copy counts."""
        return (predicted * PREDICTION_COST + trained) / self.examples_per_s


class Fleet(Protocol):
    """The devices of all users. Times are in seconds since the start of the run."""

    def device(self, user: str) -> Device:
        """Return the user's device."""

    def begins_at(self, user: str, at_s: float) -> float | None:
        """Return when the device is available next: ``at_s`` if it is then, or None if it never is again."""

    def available_until(self, user: str, at_s: float) -> float:
        """Return when the device's current available period ends.

        The result is infinity for a device that stays available, and ``at_s`` for one that is not available then.
        """

    def drops_out(self, user: str, round: int) -> bool:
        """Return whether the device drops out of its task in this round, for instance because its power ends."""


class SimulatedFleet:
    """Devices that are drawn from the distributions of a ``FleetSpec``.

    Time is divided into cycles of equal length, which start at a random time for each device. A device is available
    once in each cycle, for a random part of it.
    """

    def __init__(self, spec: FleetSpec, seed: int) -> None:
        self.spec = spec
        self._seed = seed
        # Reading a plain attribute takes a third of the time of a model's field, and there can be millions of users.
        self._speeds = spec.examples_per_s, spec.examples_per_s / spec.slowdown
        self._slow_below = spec.slow / _UNIT
        self._spreads = spec.spread, spec.network_spread
        self._bandwidths = spec.download_bytes_s, spec.upload_bytes_s
        self._is_always_available = spec.available == 1
        self._cycle_s, self._share, self._swing = spec.cycle_s, spec.available, spec.swing
        self._latest: tuple[str, tuple[int, ...]] = "", ()
        """The latest user and the random numbers that belong to it, since callers ask several things about a user."""

    def device(self, user: str) -> Device:
        """Return the user's device."""
        first, second, third, _, _, _, _, _ = self._drawn(user)
        # Two independent normal numbers from two uniform ones (Box and Muller 1958).
        radius, angle = sqrt(-2 * log((first + 0.5) * _UNIT)), second * _TURN
        spread, network_spread = self._spreads
        download, upload = self._bandwidths
        network = exp(network_spread * radius * sin(angle))
        speed = self._speeds[third < self._slow_below] * exp(spread * radius * cos(angle))
        return Device(speed, download * network, upload * network)

    def begins_at(self, user: str, at_s: float) -> float | None:
        """Return when the device is available next."""
        if self._is_always_available:
            return at_s
        start, end = self._period(user, at_s, 0)
        if at_s + EARLY_S >= end:
            start, _ = self._period(user, at_s, 1)
        return start if at_s + EARLY_S < start else at_s

    def available_until(self, user: str, at_s: float) -> float:
        """Return the end of the available period at ``at_s``, or ``at_s`` if the device is not available then."""
        if self._is_always_available:
            return inf
        start, end = self._period(user, at_s, 0)
        return end if start <= at_s + EARLY_S < end else at_s

    def drops_out(self, user: str, round: int) -> bool:
        """Return whether the device drops out of its task in this round."""
        dropout = self.spec.dropout
        return dropout > 0 and hashed(f"{self._seed}/dropout/{round}/{user}")[0] * _UNIT < dropout

    def _drawn(self, user: str) -> tuple[int, ...]:
        latest, drawn = self._latest
        if latest != user:
            drawn = hashed(f"{self._seed}/device/{user}")
            self._latest = user, drawn
        return drawn

    def _period(self, user: str, at_s: float, later: int) -> tuple[float, float]:
        """Return start and end of the available period in the cycle at ``at_s``, or so many cycles later."""
        cycle_s, share = self._cycle_s, self._share
        _, _, _, offset, length, place, _, _ = self._drawn(user)
        number = floor((at_s + EARLY_S) / cycle_s + offset * _UNIT) + later
        begin = (number - offset * _UNIT) * cycle_s
        if self._swing:
            share *= 1 + self._swing * cos((begin + cycle_s / 2) * _DAILY)
        # The length is uniform, with the share as its mean.
        widest = share if share < 0.5 else 1 - share
        part = share + widest * (2 * ((length * _UNIT + number * _GOLDEN) % 1) - 1)
        start = begin + (place * _UNIT + number * _ROOT) % 1 * (1 - part) * cycle_s
        return start, start + part * cycle_s


def hashed(text: str) -> tuple[int, ...]:
    """Return eight independent random numbers of 32 bits, which are always the same for this text."""
    return _unpack(sha256(text.encode()).digest())
