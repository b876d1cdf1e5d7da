"""The coordinate-wise median and trimmed mean, which stay bounded although some of the updates are hostile.

Source: Yin et al., Byzantine-Robust Distributed Learning: Towards Optimal Statistical Rates (2018, arXiv 1803.01498),
algorithm 1, options I and II. As in the paper, all updates count the same, so a hostile client gains nothing from a
user with many examples. Updates of weight 0 are ignored. The result is added to the round's base model in float64, and
rounded to float32.
"""

from __future__ import annotations

import numpy as np
from numpy.typing import NDArray
from pydantic import Field

from fedbus.agents.core.strategies.accumulators import StoredUpdates, StoringStrategy
from fedbus.agents.core.strategies.distances import sum_of_rows
from fedbus.agents.core.strategies.strategy import Step, Vector


class Median(StoringStrategy):
    """The median, which stays bounded while fewer than half of the updates are hostile."""

    NAME = "median"
    AVERAGES_STATISTICS = True

    def step(self, updates: StoredUpdates, step: Step, /) -> None:
        """Write the next model: the round's base model plus the median."""
        for block, values in updates.blocks():
            # Sorting whole columns is faster than numpy's partition.
            values.sort(axis=0)
            step.model[block] = step.parent[block].astype(np.float64) + median_of_sorted(values)


def median_of_sorted(values: NDArray[np.float32]) -> Vector:
    """Return the median of each sorted column of finite float32 [rows, columns], rows >= 1.

    With an even number of rows, it is the mean of the two middle values, computed in float64 and rounded to float32. A
    median of zero is always +0.0, so that the order of the updates changes no bit.
    """
    middle = len(values) // 2
    if len(values) % 2:
        median: Vector = values[middle].copy()
    else:
        low, high = values[middle - 1 : middle + 1].astype(np.float64)
        median = np.asarray((low + high) / 2, np.float32)
    # Turns -0.0 into +0.0.
    median += np.float32(0)
    return median


class TrimmedMean(StoringStrategy):
    """The mean without the largest and the smallest values at each coordinate.

    The number of values to leave out at each end is rounded down, as in Flower. The remaining values are added in
    ascending order in float64, so that the order of the updates changes no bit.
    """

    NAME = "trimmed-mean"
    AVERAGES_STATISTICS = True

    cut: float = Field(
        default=0.2,
        ge=0,
        lt=0.5,
        description="fraction of the values that is left out at each end; the limit for the "
        "fraction of Byzantine updates",
    )

    def withstands_one(self, updates: int) -> bool:
        """Return whether at least one value is left out at each end."""
        return self.cut * updates >= 1

    def step(self, updates: StoredUpdates, step: Step, /) -> None:
        """Write the next model: the round's base model plus the trimmed mean."""
        for block, values in updates.blocks():
            cut = int(self.cut * len(values))
            values.sort(axis=0)
            kept = values[cut : len(values) - cut]
            step.model[block] = step.parent[block].astype(np.float64) + sum_of_rows(kept) / len(kept)
