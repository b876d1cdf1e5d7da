"""Draw the devices of simulated users at random: their speeds, their networks, and when they are available.

Everything about a user's device follows from the seed and the user's name. So it depends neither on other users nor on
the order of the calls, and nothing is stored.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from difflib import get_close_matches
from hashlib import sha256
from math import cos, exp, floor, inf, log, sin, sqrt, tau
from struct import Struct
from typing import Any

from pydantic import Field, ValidationError, model_validator

from fedbus.bus.schemas.problems import describe_error
from fedbus.bus.schemas.values import Frozen
from fedbus.simulation.fleets.fleet import DAY_S, EARLY_S, Device, FleetError

_unpack = Struct("<8I").unpack
_UNIT = 2.0**-32
"""Turns a random number of 32 bits into a fraction of 1."""
_TURN = tau * _UNIT
"""Turns it into an angle."""
_DAILY = tau / DAY_S
"""Turns seconds into the angle of the time of day."""
_GOLDEN_STEP = (sqrt(5) - 1) / 2
_ROOT_STEP = sqrt(2) - 1
"""Steps between the draws of successive cycles. Multiples of an irrational number fill the unit interval evenly, and
take less time than another hash."""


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

        The share follows 1 + swing * cos(time of day), so the ratio ``night`` needs (night - 1) / (night + 1). But a
        device uses the share at the middle of a cycle for that whole cycle. This averages the cosine over a cycle, and
        shrinks it by sin(angle) / angle, which the division undoes. Cycles of a day or more can show no pattern.
        """
        if self.night == 1:
            return 0.0
        angle = math.pi * self.cycle_s / DAY_S
        flattened = math.sin(angle) / angle if angle < math.pi else 0.0
        amplitude = (self.night - 1) / (self.night + 1)
        return amplitude / flattened if flattened > 0 else math.inf

    @model_validator(mode="after")
    def _can_have_nights(self) -> FleetSpec:
        """Reject a pattern that needs a share of available devices below 0 at noon, or above 1 at midnight."""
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
            suggestion = f"did you mean {near[0]}? " if near else ""
            raise FleetError(
                f"devices have no setting {name!r}",
                hint=f"{suggestion}there are {', '.join(FleetSpec.model_fields)}",
            )
    try:
        checked = FleetSpec.model_validate({**base.model_dump(), **settings})
    except ValidationError as error:
        raise FleetError(f"these devices are impossible: {describe_error(error)}") from None
    return FleetSpec.model_construct(set(settings), **checked.model_dump())


class SimulatedFleet:
    """Devices that are drawn from the distributions of a ``FleetSpec``.

    Time is divided into cycles of equal length, which start at a random time for each device. A device is available
    once in each cycle, for a random part of it.
    """

    def __init__(self, spec: FleetSpec, seed: int) -> None:
        self.spec = spec
        self._seed = seed
        # Reading a plain attribute takes a third of the time of a model's field, and there can be millions of users.
        self._usual_speed = spec.examples_per_s
        self._slow_speed = spec.examples_per_s / spec.slowdown
        self._slow_below = spec.slow / _UNIT
        self._spread = spec.spread
        self._network_spread = spec.network_spread
        self._download = spec.download_bytes_s
        self._upload = spec.upload_bytes_s
        self._is_always_available = spec.available == 1
        self._cycle_s = spec.cycle_s
        self._share = spec.available
        self._swing = spec.swing
        self._latest: tuple[str, tuple[int, ...]] = "", ()
        """The latest user and the random numbers that belong to it, since callers ask several things about a user."""

    def device(self, user: str) -> Device:
        """Return the user's device."""
        radius_draw, angle_draw, slow_draw, _, _, _, _, _ = self._drawn(user)
        # Two independent normal numbers from two uniform ones (Box and Muller 1958).
        radius = sqrt(-2 * log((radius_draw + 0.5) * _UNIT))
        angle = angle_draw * _TURN
        network = exp(self._network_spread * radius * sin(angle))
        median_speed = self._slow_speed if slow_draw < self._slow_below else self._usual_speed
        speed = median_speed * exp(self._spread * radius * cos(angle))
        return Device(speed, self._download * network, self._upload * network)

    def begins_at(self, user: str, at_s: float) -> float | None:
        """Return when the device is available next."""
        if self._is_always_available:
            return at_s
        start, end = self._period(user, at_s, later=0)
        if at_s + EARLY_S >= end:
            start, _ = self._period(user, at_s, later=1)
        return start if at_s + EARLY_S < start else at_s

    def available_until(self, user: str, at_s: float) -> float:
        """Return the end of the available period at ``at_s``, or ``at_s`` if the device is not available then."""
        if self._is_always_available:
            return inf
        start, end = self._period(user, at_s, later=0)
        return end if start <= at_s + EARLY_S < end else at_s

    def drops_out(self, user: str, round: int) -> bool:
        """Return whether the device drops out of its task in this round."""
        dropout = self.spec.dropout
        return dropout > 0 and hashed(f"{self._seed}/dropout/{round}/{user}")[0] * _UNIT < dropout

    def _drawn(self, user: str) -> tuple[int, ...]:
        """Return a user's eight random numbers. The first three decide the device, and the next three its periods."""
        latest, drawn = self._latest
        if latest != user:
            drawn = hashed(f"{self._seed}/device/{user}")
            self._latest = user, drawn
        return drawn

    def _period(self, user: str, at_s: float, later: int) -> tuple[float, float]:
        """Return start and end of the available period in the cycle at ``at_s``, or this many cycles later."""
        cycle_s = self._cycle_s
        share = self._share
        # These draws decide when the device's cycles begin, how long its period is, and where that lies in a cycle.
        _, _, _, offset, length, position, _, _ = self._drawn(user)
        number = floor((at_s + EARLY_S) / cycle_s + offset * _UNIT) + later
        begin = (number - offset * _UNIT) * cycle_s
        if self._swing:
            share *= 1 + self._swing * cos((begin + cycle_s / 2) * _DAILY)
        length_fraction = (length * _UNIT + number * _GOLDEN_STEP) % 1
        position_fraction = (position * _UNIT + number * _ROOT_STEP) % 1
        # The available part of the cycle is uniform, with the share as its mean, and stays between 0 and 1.
        widest = share if share < 0.5 else 1 - share
        part = share + widest * (2 * length_fraction - 1)
        start = begin + position_fraction * (1 - part) * cycle_s
        return start, start + part * cycle_s


def hashed(text: str) -> tuple[int, ...]:
    """Return eight independent random numbers of 32 bits, which are always the same for this text."""
    return _unpack(sha256(text.encode()).digest())
