"""Describe a column's scale by a histogram with fixed, logarithmic bins, for summaries with differential privacy.

A noisy mean would need bounds, which nobody knows in advance. A histogram needs none, because each row adds 1 to it.
"""

from __future__ import annotations

import numpy as np
from numpy.typing import NDArray

Floats = NDArray[np.float64]
DIGITS = 10
"""The whole numbers from 0 to below this have bins of their own, because they may be classes."""
_POWERS = 4.0 ** np.arange(-8, 21)
_SIZES = np.concatenate([-_POWERS[::-1], [0], _POWERS])
"""Zero and the powers of 4 from about 1e-5 to 1e12 with both signs, in ascending order."""
POINTS = np.concatenate([np.arange(DIGITS), _SIZES])
"""The number that each bin stands for: first the digits, then `_SIZES`.

A number that is not a digit is shared between the two sizes around it, in the proportion that preserves the mean.
"""
_CLEAR = 4.5
"""A count above this many standard deviations of its noise is real.

The limit is strict, because one false count in a bin such as 1e12 would spoil the column's mean and deviation.
"""
_FULLEST = 3.3
"""Deviations that suffice for the largest count. Noise alone reaches that in one of 30 columns."""
_BESIDE = 2.5
"""Deviations that suffice next to a real count, where a mistake hardly changes the scale."""


def magnitudes_of(numbers: Floats) -> Floats:
    """Return the count at each of ``POINTS``. A number adds 1 to their sum, and NaN adds nothing."""
    is_digit = np.isin(numbers, np.arange(DIGITS))
    counts = np.bincount(numbers[is_digit].astype(np.intp), minlength=len(POINTS)).astype(np.float64)
    # A fractional bin index such as 20.25 adds 0.75 to bin 20, and 0.25 to bin 21.
    bins = np.interp(numbers[~is_digit & ~np.isnan(numbers)], _SIZES, np.arange(DIGITS, len(POINTS)))
    upper_share = bins % 1
    np.add.at(counts, np.floor(bins).astype(np.intp), 1 - upper_share)
    np.add.at(counts, np.ceil(bins).astype(np.intp), upper_share)
    return counts


def clear_counts(counts: Floats, noise: float) -> Floats:
    """Return noisy counts with 0 in place of those that may be mere noise, whose standard deviation is `noise`."""
    # If no count reaches `_CLEAR`, the threshold drops to admit the largest one, but not below `_FULLEST`.
    threshold = np.clip(counts.max(), _FULLEST * noise, _CLEAR * noise)
    stands_out = counts >= threshold
    is_clear = stands_out.copy()
    # Digits and sizes are separate scales: the last digit is no neighbour of the first size.
    for part in (slice(DIGITS), slice(DIGITS, None)):
        # Each pass accepts the neighbours of accepted bins. This many passes can cross all digits.
        for _ in range(DIGITS):
            is_beside = np.convolve(is_clear[part], np.ones(3), "same") > 0
            is_clear[part] |= is_beside & (counts[part] > _BESIDE * noise)
    # A digit may become a class. Noise alone puts one beside the classes of about 1 % of labels, but hardly ever two.
    sure_digits = stands_out[:DIGITS].sum()
    if sure_digits >= 2 and is_clear[:DIGITS].sum() == sure_digits + 1:
        is_clear[:DIGITS] = stands_out[:DIGITS]
    return np.where(is_clear, counts, 0.0)
