"""Summarise one result of several runs, which differ in their seeds or folds, by its mean and standard deviation."""

from __future__ import annotations

import math
import statistics
from collections.abc import Sequence
from typing import NamedTuple


class Spread(NamedTuple):
    """Mean and sample standard deviation of some values. A single value has no standard deviation.

    If a run never reached its target, the mean is infinite. A mean of only the others would flatter the method.
    """

    mean: float
    deviation: float | None
    seeds: int


def spread_of(values: Sequence[float]) -> Spread | None:
    """Return mean and standard deviation, or None without any value."""
    if not values:
        return None
    has_deviation = len(values) > 1 and math.inf not in values
    return Spread(statistics.fmean(values), statistics.stdev(values) if has_deviation else None, len(values))
