"""Compare two methods over paired seeds: the mean difference, its confidence interval, and the seeds needed.

Pairs *show* a difference if it is significant in a two-sided paired t test. Functions import scipy when they need it,
because it would slow down the start of commands.
"""

from __future__ import annotations

import math
import statistics
from bisect import bisect_left
from collections.abc import Sequence
from dataclasses import dataclass

CONFIDENCE = 0.95
"""Probability that the interval of a comparison contains the true difference."""
POWER = 0.8
"""Probability with which a comparison shows a difference that exists."""
MAX_PAIRS = 1_000_000
"""Largest number of pairs that is suggested. More simulations would take too long."""
MIN_PAIRS = 3
"""Fewest pairs for which an interval is given. With two, the critical t value is 12.7, so the interval is useless."""
ROUNDING = 1e-12
"""Means below this are 0: float64 numbers up to 1 have rounding errors of about 1e-16 each."""
_SAME = 1e-6
"""Differences that vary by less than this share of the results are equal, except for the rounding of float32."""


def _critical(pairs: int) -> float:
    """Return the value of the t statistic from which this many pairs show a difference."""
    from scipy.special import stdtrit

    return float(stdtrit(pairs - 1, (1 + CONFIDENCE) / 2))


def _margin(deviation: float, pairs: int) -> float:
    """Return half the width of the confidence interval of a mean difference.

    Args:
        deviation: standard deviation of the differences.
        pairs: the number of differences, from 2.
    """
    return _critical(pairs) * deviation / math.sqrt(pairs)


def detectable(deviation: float, pairs: int) -> float:
    """Return the true difference that this many pairs show with the probability ``POWER``.

    With a true difference, the t statistic has a noncentral t distribution. ``nctdtrinc`` finds the noncentrality at
    which it stays below the critical value with the probability 1 - ``POWER``. The standard error scales that to a
    difference.
    """
    from scipy.special import nctdtrinc

    return float(nctdtrinc(pairs - 1, 1 - POWER, _critical(pairs))) * deviation / math.sqrt(pairs)


def pairs_to_detect(difference: float, deviation: float) -> int | None:
    """Return the smallest number of pairs that shows this difference with the probability ``POWER``, at least 3.

    Return None if even ``MAX_PAIRS`` would not show it.
    """
    choices = range(MIN_PAIRS, MAX_PAIRS + 1)
    index = bisect_left(choices, True, key=lambda pairs: detectable(deviation, pairs) <= difference)
    return choices[index] if index < len(choices) else None


@dataclass(frozen=True)
class PairedDifference:
    """The difference B minus A, over runs with the same seeds.

    Attributes:
        mean: the mean difference.
        low, high: the confidence interval of the mean, or None with fewer than ``MIN_PAIRS`` pairs, or if all
            differences are equal.
        deviation: standard deviation of the differences; 0 for a single one.
    """

    pairs: int
    mean: float
    deviation: float
    low: float | None = None
    high: float | None = None

    @property
    def is_shown(self) -> bool:
        """Whether the interval excludes 0."""
        if self.low is None or self.high is None:
            return False
        return self.low > 0 or self.high < 0


def paired_difference(first: Sequence[float], second: Sequence[float]) -> PairedDifference:
    """Return the difference between two methods, with a paired t interval.

    Args:
        first, second: the results of A and of B, with the same seeds in the same order. There is at least one.
    """
    differences = [b - a for a, b in zip(first, second, strict=True)]
    mean = statistics.fmean(differences)
    if abs(mean) < ROUNDING:
        mean = 0.0
    deviation = statistics.stdev(differences) if len(differences) > 1 else 0.0
    if deviation < _SAME * max(map(abs, (*first, *second))):
        deviation = 0.0
    if len(differences) < MIN_PAIRS or deviation == 0:
        return PairedDifference(len(differences), mean, deviation)
    half = _margin(deviation, len(differences))
    return PairedDifference(len(differences), mean, deviation, mean - half, mean + half)
