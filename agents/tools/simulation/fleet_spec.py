"""Describe the devices of simulated users: their speed, their network, and when they are available."""

from __future__ import annotations

import math
from collections.abc import Mapping
from difflib import get_close_matches
from typing import Any

from pydantic import Field, ValidationError, model_validator

from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.problems import describe_error
from fedbus.bus.schemas.values import Frozen

DAY_S = 86_400.0
"""Seconds of a day, after which the pattern of day and night repeats."""


class FleetError(FedbusError):
    """Simulated devices have an unknown name or setting, or their file cannot be used."""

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
