"""Quantiles of Student's t distribution, and the numbers of a paired t test that follow from them.

scipy has them too, but fedbus would need its 100 MB for nothing else.
"""

from __future__ import annotations

import functools
import math
from statistics import NormalDist

CONFIDENCE = 0.95
"""Probability that the interval of a comparison contains the true difference."""
POWER = 0.8
"""Probability with which a comparison shows a difference that exists."""
_HALVINGS = 60
"""Steps of the bisection, after which the angle no longer changes in double precision."""
MANY = 200
"""Degrees of freedom above which an expansion is exact to six digits."""
MAX_PAIRS = 1_000_000
"""Largest number of pairs that is suggested. More simulations would take too long."""


def central_probability(t: float, freedom: int) -> float:
    """Return the probability that a value of the t distribution is between -t and t.

    Args:
        freedom: degrees of freedom, from 1.

    Source: Abramowitz and Stegun, Handbook of Mathematical Functions (1964), 26.7.3 and 26.7.4.
    """
    angle = math.atan(t / math.sqrt(freedom))
    cosine, sine = math.cos(angle), math.sin(angle)
    odd = freedom % 2
    total, term = 0.0, cosine if odd else 1.0
    for power in range(2 + odd, freedom + 1, 2):
        total += term
        term *= (power - 1) / power * cosine * cosine
    return 2 / math.pi * (angle + sine * total) if odd else sine * total


@functools.lru_cache(maxsize=1_000)
def quantile(probability: float, freedom: int) -> float:
    """Return the value below which the t distribution has this probability, which is at least 0.5 and below 1."""
    if freedom > MANY:
        # Abramowitz and Stegun, 26.7.5. The exact sum has a term for every second degree of freedom.
        z = NormalDist().inv_cdf(probability)
        return z + (z**3 + z) / (4 * freedom) + (5 * z**5 + 16 * z**3 + 3 * z) / (96 * freedom**2)
    low, high = 0.0, math.pi / 2
    for _ in range(_HALVINGS):
        middle = (low + high) / 2
        if central_probability(math.tan(middle) * math.sqrt(freedom), freedom) < 2 * probability - 1:
            low = middle
        else:
            high = middle
    return math.tan(low) * math.sqrt(freedom)


def margin(deviation: float, pairs: int) -> float:
    """Return half the width of the confidence interval of a mean difference.

    Args:
        deviation: standard deviation of the differences.
        pairs: the number of differences, from 2.
    """
    return quantile((1 + CONFIDENCE) / 2, pairs - 1) * deviation / math.sqrt(pairs)


def detectable(deviation: float, pairs: int) -> float:
    """Return the true difference that so many pairs show with the probability ``POWER``.

    This approximation takes the sum of two quantiles of the t distribution in place of the noncentral distribution.
    """
    return margin(deviation, pairs) + quantile(POWER, pairs - 1) * deviation / math.sqrt(pairs)


def pairs_to_detect(difference: float, deviation: float) -> int | None:
    """Return the smallest number of pairs that shows this difference with the probability ``POWER``, at least 3.

    Return None if even ``MAX_PAIRS`` would not show it.
    """
    low, high = 2, 3
    while detectable(deviation, high) > difference:
        low, high = high, 2 * high
        if low > MAX_PAIRS:
            return None
    while high - low > 1:
        middle = (low + high) // 2
        low, high = (middle, high) if detectable(deviation, middle) > difference else (low, middle)
    return high
