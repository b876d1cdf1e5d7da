"""Convert between a regression target and the outputs of a model that estimates it; see `TargetScale`.

The levels, in ascending order, are the names of the model's classes. The largest output belongs to the nearest level,
so code for classifiers works unchanged.
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
from numpy.typing import NDArray

from fedbus.artifacts.model_specs import TargetScale


def standardised_levels(classes: Sequence[str], target_scale: TargetScale) -> NDArray[np.float32]:
    """Return the standardised levels, as the artifacts' graphs contain them."""
    levels = np.array([float(name) for name in classes], np.float64)
    return ((levels - target_scale.mean) / target_scale.deviation).astype(np.float32)


def standardised_estimates(outputs: NDArray[np.float32], levels: NDArray[np.float32]) -> NDArray[np.float64]:
    """Return the values [n] that the torch module returned for these outputs. Values of a diverged model may be NaN.

    `outputs` are those for all levels, [n, levels], or only for the first and the last one, [n, 2].
    """
    low = float(levels[0])
    high = float(levels[-1])
    # An output is the negative squared distance from its level. The distance from the first level leaves two values,
    # one on each side of it. The value is below the first level if the last level is farther from it than the first
    # one, and also farther than the whole range of the levels.
    from_low, from_high = np.sqrt(-outputs[:, [0, -1]].astype(np.float64)).T
    is_below = from_high > np.maximum(from_low, high - low)
    return np.asarray(low + np.where(is_below, -from_low, from_low))
