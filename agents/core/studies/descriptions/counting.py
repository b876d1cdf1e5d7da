"""Count rows, and check the totals of counts."""

from __future__ import annotations

import math
from collections.abc import Sequence

import numpy as np

from fedbus.agents.core.fits.interface import Floats, Integers
from fedbus.agents.core.studies.expressions import Mask
from fedbus.agents.core.studies.refusals import AnalysisRefusedError

ALL_ROWS = "Overall"
"""The name of the group that has all rows."""
COUNT_REASONS = {
    "impossible_counts": "the sites' counts contradict each other. Check that no site changes its file, and run again",
}


def cross_table(indices: Sequence[Integers], shape: tuple[int, ...]) -> Integers:
    """Return how many rows have each combination of indices."""
    return np.bincount(np.ravel_multi_index(indices, shape), minlength=math.prod(shape)).reshape(shape)


def as_counts(total: Floats) -> Integers:
    """Return a total as integers. Raise AnalysisRefusedError if it cannot be one of counts."""
    if (total < 0).any() or (total != np.rint(total)).any():
        raise AnalysisRefusedError("impossible_counts")
    return total.astype(np.int64)


def are_small(counts: Integers, minimum: int) -> Mask:
    """Return which counts are small."""
    return (counts > 0) & (counts < minimum)
