"""Recognise classes that are really amounts, such as ages or grades, which a model should estimate as numbers."""

from __future__ import annotations

import re
from collections.abc import Sequence

import numpy as np
from numpy.typing import NDArray

_WHOLE_NUMBER = re.compile(r"-?[0-9]{1,30}")
FEW_CLASSES = 10
"""Up to this many numbers are always taken for classes, as the ten digits are."""
_MANY_CLASSES = 20
"""More numbers than this need no evidence besides their uneven frequencies."""
_UNEVEN = 20
"""Ratio of the largest count to the smallest that is uneven. Amounts have rare extremes, while classes seldom do."""
_WIDE_STEP = 3
"""Mean step between the numbers above which they are far apart. Ids of classes are usually consecutive."""
_PEAK = 1.5
"""The middle third of the numbers forms a peak if it is this many times as frequent as each outer third."""


def are_amounts(classes: Sequence[str], counts: NDArray[np.int64]) -> bool:
    """Return whether class names seem to be amounts. `counts` has the number of examples of each class.

    Evidence: they are whole numbers of uneven frequency that are many, far apart, or most frequent in the middle.
    Limits: it misses evenly frequent amounts, and short scales such as 1 to 5 stars. It is wrong about numbered
    classes with a long tail.
    """
    if len(counts) <= FEW_CLASSES or not all(map(_WHOLE_NUMBER.fullmatch, classes)):
        return False
    if counts.max() <= _UNEVEN * counts.min():
        return False
    numbers = np.array(classes, float)
    are_apart = np.ptp(numbers) > _WIDE_STEP * len(numbers)
    thirds = np.array_split(counts[np.argsort(numbers)], 3)
    low, middle, high = (third.mean() for third in thirds)
    has_peak = middle > _PEAK * max(low, high)
    return bool(len(counts) > _MANY_CLASSES or are_apart or has_peak)
