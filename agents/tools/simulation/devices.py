"""The devices of simulated users: how long they train and transfer, and when they are available.

A fleet is the devices of all users. ``SimulatedFleet`` draws them from the distributions of a ``FleetSpec``, and
``FaultyFleet`` adds faults of single devices for tests.

Everything about a user's device follows from the seed and the user's name. So it depends neither on other users nor on
the order of the calls, and nothing is stored.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from difflib import get_close_matches
from hashlib import sha256
from math import cos, exp, floor, inf, log, sin, sqrt, tau
from struct import Struct
from typing import Any, NamedTuple, Protocol

from pydantic import Field, ValidationError, model_validator

from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.problems import describe_error
from fedbus.bus.schemas.values import Frozen

DAY_S = 86_400.0
"""Seconds of a day, after which the pattern of day and night repeats."""
PREDICTION_COST = 1 / 3
"""Time to predict an example, relative to training on it. The backward pass takes about twice as long as the forward
pass, as FedScale assumes, too."""
EARLY_S = 1e-3
"""Seconds before its start from which a period counts. A simulated clock may round the start down."""
_unpack = Struct("<8I").unpack
_UNIT = 2.0**-32
_TURN, _DAILY = tau * _UNIT, tau / DAY_S
_GOLDEN_STEP, _ROOT_STEP = (sqrt(5) - 1) / 2, sqrt(2) - 1
"""Steps between the draws of successive cycles. Multiples of an irrational number fill the unit interval evenly, and
take less time than another hash."""


class FleetError(FedbusError):
    """Simulated devices have an unknown name or setting, or their file cannot be used.

    The hint has a valid one. fedbus does not open pickle files, because they can run programs. Convert them to JSON
    first.
    """

    code = "devices_invalid"


class FleetSpec(Frozen):
    """The distributions from which simulated devices are drawn. Speeds are log-normal.

    The defaults describe phones:

    - The speed is that of FLASH's phones (github.com/PKU-Chengxu/FLASH, models/utils/device_util/device_util.py). For a
      training step with the CNN for FEMNIST, which has 28 x 28 pixels, they need 0.18, 0.59 and 1.6 s. The default is
      the second of them with FLASH's batches of 10 examples.
    - Medians and spread of the bandwidths are those of its 19 phones (models/speed_distri.json).
    - In production, 6 to 10 % of the devices drop out of a task, and 4 times as many devices are available at night as
      during the day (Bonawitz et al. 2019, arXiv 1902.01046, section 9).
    """

    examples_per_s: float = Field(default=17.0, gt=0, le=1e9, description="median of the examples trained per second")
    spread: float = Field(
        default=1.0, ge=0, le=5, description="standard deviation of the natural logarithm of the devices' speed"
    )
    slow: float = Field(default=0.0, ge=0, le=1, description="share of slow devices")
    slowdown: float = Field(default=10.0, ge=1, le=1e6, description="how many times longer slow devices train")
    download_bytes_s: float = Field(default=4.3e6, gt=0, le=1e12, description="median download, bytes per second")
    upload_bytes_s: float = Field(default=3.3e6, gt=0, le=1e12, description="median upload, bytes per second")
    network_spread: float = Field(
        default=0.5, ge=0, le=5, description="standard deviation of the natural logarithm of the devices' bandwidth"
    )
    dropout: float = Field(default=0.08, ge=0, le=1, description="probability that a device drops out of a task")
    available: float = Field(default=1.0, gt=0, le=1, description="share of the time in which a device is available")
    available_s: float = Field(
        default=3_600.0, ge=1, le=1e7, description="mean length of the periods in which a device is available, seconds"
    )
    night: float = Field(
        default=1.0,
        ge=1,
        le=100,
        description="how many times as many devices are available at midnight, when the run starts, as at noon",
    )

    @property
    def cycle_s(self) -> float:
        """Mean time from one available period to the next, in seconds."""
        return self.available_s / self.available

    @property
    def swing(self) -> float:
        """Amplitude of the share of available devices over the day, relative to its mean.

        Each cycle of a device has the share of its middle, which flattens the pattern. The divisor makes up for it.
        """
        if self.night == 1:
            return 0.0
        angle = math.pi * self.cycle_s / DAY_S
        flattened = math.sin(angle) / angle if angle < math.pi else 0.0
        amplitude = (self.night - 1) / (self.night + 1)
        return amplitude / flattened if flattened > 0 else math.inf

    @model_validator(mode="after")
    def _can_have_nights(self) -> FleetSpec:
        """Reject a pattern for which the devices are available too often, or change too rarely."""
        if self.swing > 1:
            raise ValueError(
                f"night = {self.night:g} needs shorter periods: devices are available once in {self.cycle_s / 3600:.1f}"
                " hours; reduce available_s"
            )
        if self.available * (1 + self.swing) > 1:
            raise ValueError(
                f"night = {self.night:g} allows devices to be available for at most "
                f"{math.floor(100 / (1 + self.swing))} % of the time"
            )
        return self


FLEETS: Mapping[str, FleetSpec] = {
    "phones": FleetSpec(),
    "idle-phones": FleetSpec(available=0.08, available_s=1_800, night=4),
    "mixed": FleetSpec(examples_per_s=170, spread=0.3, slow=0.2, slowdown=10, dropout=0.02),
    "equal": FleetSpec(spread=0, network_spread=0, dropout=0),
}
"""Fleets by name.

- phones: see ``FleetSpec``. They are always available.
- idle-phones: phones that only train while they are locked, charging and in a WiFi. For the phones in FLASH's trace, an
  analysis found that this holds for 8 % of the time. The length of the periods is an assumption.
- mixed: computers, and one phone in five devices, which trains a tenth as fast.
- equal: devices without any differences, for comparisons.
"""


def spec_with(base: FleetSpec, settings: Mapping[str, Any]) -> FleetSpec:
    """Return a fleet with other settings. ``model_fields_set`` of the result has their names.

    Raises:
        FleetError: a setting is unknown, or its value is invalid.
    """
    for name in settings:
        if name not in FleetSpec.model_fields:
            near = get_close_matches(name, FleetSpec.model_fields, n=1)
            raise FleetError(
                f"devices have no setting {name!r}",
                hint=f"{f'did you mean {near[0]}? ' if near else ''}there are {', '.join(FleetSpec.model_fields)}",
            )
    try:
        checked = FleetSpec.model_validate({**base.model_dump(), **settings})
    except ValidationError as error:
        raise FleetError(f"these devices are impossible: {describe_error(error)}") from None
    return FleetSpec.model_construct(set(settings), **checked.model_dump())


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
        part = share + widest * (2 * ((length * _UNIT + number * _GOLDEN_STEP) % 1) - 1)
        start = begin + (place * _UNIT + number * _ROOT_STEP) % 1 * (1 - part) * cycle_s
        return start, start + part * cycle_s


def hashed(text: str) -> tuple[int, ...]:
    """Return eight independent random numbers of 32 bits, which are always the same for this text."""
    return _unpack(sha256(text.encode()).digest())


@dataclass(frozen=True)
class LostUpdate:
    """The user's device drops out of its task in this round, or in each one if ``round`` is None."""

    user: str
    round: int | None = None


@dataclass(frozen=True)
class SlowDevice:
    """The user's device needs so many times longer to train, download and upload."""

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
    """Devices with faults. Those of other users stay as they are in ``fleet``."""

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
        """Return the user's device."""
        device, factor = self._fleet.device(user), self._slowdowns.get(user, 1.0)
        return Device(*(speed / factor for speed in device))

    def begins_at(self, user: str, at_s: float) -> float | None:
        """Return when the device is available next, or None if it never is again."""
        begin = self._fleet.begins_at(user, at_s)
        for fault in sorted(self._offline.get(user, ()), key=lambda fault: fault.from_s):
            if begin is None or fault.to_s == inf > fault.from_s <= begin:
                return None
            if fault.from_s <= begin < fault.to_s:
                begin = self._fleet.begins_at(user, fault.to_s)
        return begin

    def available_until(self, user: str, at_s: float) -> float:
        """Return the end of the available period at ``at_s``, or ``at_s`` if the device is not available then."""
        ends = [max(at_s, fault.from_s) for fault in self._offline.get(user, ()) if at_s < fault.to_s]
        return min([self._fleet.available_until(user, at_s), *ends])

    def drops_out(self, user: str, round: int) -> bool:
        """Return whether the device drops out of its task in this round."""
        return bool(self._lost & {(user, round), (user, None)}) or self._fleet.drops_out(user, round)
