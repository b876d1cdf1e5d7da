"""Lay out the times at which curves are computed. Step 0 is the time 0, and each later step ends at its time."""

from __future__ import annotations

import math
from decimal import Decimal

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats, Integers
from fedbus.statistics.studies.descriptions.counting import group_names
from fedbus.statistics.studies.expressions import Mask
from fedbus.statistics.studies.limits import MAX_CURVE_STEPS, MAX_OPEN_STEPS
from fedbus.statistics.studies.plan import CurvesEntry

NEARLY_ONE = 1 - 1e-9
"""Two times with a ratio closer to 1 are equal but for rounding, such as 0.1 + 0.2 and 0.3."""


def step_count(entry: CurvesEntry) -> int:
    """Return the number of steps after the time 0."""
    if entry.until is None:
        return min(MAX_OPEN_STEPS, MAX_CURVE_STEPS // len(group_names(entry.by)))
    # The quotient of two floats could overflow.
    return math.ceil(Decimal(entry.until * NEARLY_ONE) / Decimal(entry.every))


def grid_times(entry: CurvesEntry) -> Floats:
    """Return the time of each step. The last step is shorter if ``until`` is not a multiple of ``every``."""
    every = Decimal(repr(entry.every))
    times = np.array([float(every * step) for step in range(step_count(entry) + 1)])
    if entry.until is not None:
        times[-1] = entry.until
    return times


def placed(times: Floats, grid: Floats) -> tuple[Integers, Mask]:
    """Return the step of each time, and whether it lies strictly inside. No time may be beyond the grid."""
    steps = np.searchsorted(grid, times * NEARLY_ONE)
    return steps, times < grid[steps] * NEARLY_ONE
