"""Define the interface of a fleet (``--devices``)."""

from __future__ import annotations

from typing import NamedTuple, Protocol

from fedbus.bus.errors import FedbusError

DAY_S = 86_400.0
"""Seconds of a day, after which the pattern of day and night repeats."""
PREDICTION_COST = 1 / 3
"""Time to predict an example, relative to training on it. The backward pass takes about twice as long as the forward
pass, as FedScale assumes, too."""
EARLY_S = 1e-3
"""Tolerance in seconds: a device counts as available this long before its available period starts. A simulated clock
that is set to that start may round it down, and would otherwise find the device still unavailable."""


class FleetError(FedbusError):
    """Simulated devices have an unknown name or setting, or their file cannot be used.

    The hint has a valid one. fedbus does not open pickle files, because they can run programs. Convert them to JSON
    first.
    """

    code = "devices_invalid"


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
        """Return the seconds to predict and train this many examples. Each epoch and augmented copy counts."""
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
