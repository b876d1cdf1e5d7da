"""The factor that scales down the updates of an asynchronous run that were trained from an old model."""

from __future__ import annotations

import numpy as np

from fedbus.agents.core.schemas.run_config import AsynchronousSpec


def staleness_factor(spec: AsynchronousSpec | None, staleness: int) -> np.float32 | None:
    """Return the factor for the values of an update that is ``staleness`` models old, or None if it is 1.

    Its low precision hides nearly all differences between CPUs in the last digits of the power.
    """
    if spec is None or staleness <= 0 or spec.staleness_exponent == 0:
        return None
    return np.float32((1.0 + staleness) ** -spec.staleness_exponent)
