"""Describe a column's scale by a histogram with fixed, logarithmic bins, for summaries with differential privacy.

A noisy mean would need bounds, which nobody knows in advance. A histogram needs none, because each row adds 1 to it.
Sites call `magnitudes_of` and add noise, and the coordinator calls `clear_counts` on their sum.
"""

from __future__ import annotations

import numpy as np
from numpy.typing import NDArray

Floats = NDArray[np.float64]
DIGITS = 10
"""The whole numbers from 0 to below this have bins of their own, because they may be classes."""
_POWERS = 4.0 ** np.arange(-8, 21)
_SIZES = np.concatenate([-_POWERS[::-1], [0], _POWERS])
POINTS = np.concatenate([np.arange(DIGITS), _SIZES])
"""The number that each bin stands for. Any other number is shared between the two powers of 4 around it."""
_CLEAR = 4.5
"""A count above this many deviations of its noise is real. A false one far away would spoil the column's scale."""
_FULLEST = 3.3
"""Deviations that suffice for the largest count. Noise alone reaches that in one of 30 columns."""
_BESIDE = 2.5
"""Deviations that suffice next to a real count, where a mistake hardly changes the scale."""


def magnitudes_of(numbers: Floats) -> Floats:
    """Return the count at each of ``POINTS``. A number adds 1 to their sum, and NaN adds nothing."""
    is_digit = np.isin(numbers, np.arange(DIGITS))
    counts = np.bincount(numbers[is_digit].astype(np.intp), minlength=len(POINTS)).astype(np.float64)
    places = np.interp(numbers[~is_digit & ~np.isnan(numbers)], _SIZES, np.arange(DIGITS, len(POINTS)))
    np.add.at(counts, np.floor(places).astype(np.intp), 1 - places % 1)
    np.add.at(counts, np.ceil(places).astype(np.intp), places % 1)
    return counts


def clear_counts(counts: Floats, noise: float) -> Floats:
    """Return noisy counts with 0 in place of those that may be mere noise."""
    is_clear = counts >= np.clip(counts.max(), _FULLEST * noise, _CLEAR * noise)
    for part in (slice(DIGITS), slice(DIGITS, None)):
        # Each pass accepts the neighbours of accepted bins. This many passes can cross all digits.
        for _ in range(DIGITS):
            is_beside = np.convolve(is_clear[part], np.ones(3), "same") > 0
            is_clear[part] |= is_beside & (counts[part] > _BESIDE * noise)
    return np.where(is_clear, counts, 0.0)
