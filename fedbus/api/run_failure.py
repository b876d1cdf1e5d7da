"""The error of a failed run, be it live or simulated."""

from __future__ import annotations

from typing import TYPE_CHECKING

from fedbus.bus.errors import FedbusError

if TYPE_CHECKING:
    from fedbus.api.simulated_run import Simulation


class RunFailedError(FedbusError):
    """The run that a program waits for (`await run.wait()`) has failed; the message contains the reason.

    Attributes:
        run: The failed run if it was simulated, with its events and tables.
    """

    code = "run_failed"
    run: Simulation | None = None
