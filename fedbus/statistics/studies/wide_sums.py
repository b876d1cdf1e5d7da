"""Send sums of an unknown scale, which one integer of a fit would overflow or round away.

Each number travels as several digits in fixed point. The totals of the digits give the total of the numbers.
"""

from __future__ import annotations

import numpy as np

from fedbus.agents.core.learning.integer_sums import UNIT, Floats
from fedbus.statistics.studies.refusals import AnalysisRefusedError

_DIGIT_BITS = 42
"""A float64 holds the total of such digits exactly for 4,096 sites."""
_EXPONENTS = (66, 24, -18, -60)
"""The power of two that each digit counts. One digit holds a whole count, so its carries tell nothing about sites."""
_LARGEST = 2.0 ** (_EXPONENTS[0] + _DIGIT_BITS - 1)
WIDTH = len(_EXPONENTS)


def widened(numbers: Floats) -> Floats:
    """Return ``WIDTH`` sums for each number [n]. Raise AnalysisRefusedError for one beyond about 1e32."""
    if not (np.abs(numbers) < _LARGEST).all():
        raise AnalysisRefusedError("too_large")
    digits = np.empty((len(numbers), WIDTH))
    rest = numbers
    for place, exponent in enumerate(_EXPONENTS):
        digits[:, place] = np.rint(np.ldexp(rest, -exponent))
        rest = rest - np.ldexp(digits[:, place], exponent)
    return digits.ravel() / UNIT


def narrowed(total: Floats) -> Floats:
    """Return the totals of the numbers from the total of their ``widened`` sums."""
    parts = np.ldexp(total.reshape(-1, WIDTH) * UNIT, _EXPONENTS)
    # Unlike ``sum``, a cumulative sum has only one possible order.
    return np.cumsum(parts, axis=1)[:, -1]
