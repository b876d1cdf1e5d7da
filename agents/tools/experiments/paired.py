"""Compare two methods over paired seeds: the mean difference, its confidence interval, and one plain sentence.

Functions import scipy when they need it, because it would slow down the start of commands.
"""

from __future__ import annotations

import math
import statistics
from collections.abc import Sequence
from dataclasses import dataclass

from fedbus.agents.core.schemas.counting import number_of
from fedbus.agents.core.views.metric import Metric
from fedbus.agents.tools.experiments.measures import Measure, Unit

CONFIDENCE = 0.95
"""Probability that the interval of a comparison contains the true difference."""
POWER = 0.8
"""Probability with which a comparison shows a difference that exists."""
MAX_PAIRS = 1_000_000
"""Largest number of pairs that is suggested. More simulations would take too long."""
MIN_PAIRS = 3
"""Pairs from which an interval is given. With two, it would be more than ten times as wide as the difference."""
ROUNDING = 1e-12
"""Means below this are 0: float64 numbers up to 1 have rounding errors of about 1e-16 each."""
MOST_DIGITS = 9
"""Decimal places for a column with very small differences."""


def _critical(pairs: int) -> float:
    """Return the value of the t statistic from which so many pairs show a difference."""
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
    """Return the true difference that so many pairs show with the probability ``POWER``.

    With a true difference, the t statistic has a noncentral t distribution.
    """
    from scipy.special import nctdtrinc

    return float(nctdtrinc(pairs - 1, 1 - POWER, _critical(pairs))) * deviation / math.sqrt(pairs)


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


@dataclass(frozen=True)
class PairedDifference:
    """The difference B minus A, over runs with the same seeds.

    Attributes:
        mean: the mean difference.
        low, high: the confidence interval of the mean, or None with fewer than ``MIN_PAIRS`` pairs.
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
        return self.low is not None and self.high is not None and (self.low > 0 or self.high < 0)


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
    if len(differences) < MIN_PAIRS:
        return PairedDifference(len(differences), mean, deviation)
    half = _margin(deviation, len(differences))
    return PairedDifference(len(differences), mean, deviation, mean - half, mean + half)


def verdict(difference: PairedDifference, measure: Measure, metric: Metric, *, detect: float | None = None) -> str:
    """Return the result of a comparison as one sentence, in which the methods are called A and B.

    Args:
        detect: the difference that a larger comparison should show. Default: that of the measure's unit.
    """
    unit = measure.unit(metric)
    if difference.mean == 0 and difference.deviation == 0:
        seeds = "one seed" if difference.pairs == 1 else f"all {difference.pairs} seeds"
        return f"A and B do not differ: the difference is exactly 0 with {seeds}"
    if difference.mean == 0 and difference.low is None:
        return f"the mean difference is 0, but no interval is possible with fewer than {MIN_PAIRS} seeds"
    is_better = difference.mean > 0 if measure.is_more_better else difference.mean < 0
    better, worse = ("B", "A") if is_better else ("A", "B")
    size = _in_units(abs(difference.mean), unit)
    if difference.low is None or difference.high is None:
        return (
            f"{better} is better than {worse} by {size} on average, but no interval is possible "
            f"with fewer than {MIN_PAIRS} seeds"
        )
    if difference.is_shown:
        ends = sorted((abs(difference.low), abs(difference.high)))
        low, high = (_number_text(end, unit) for end in ends)
        return f"{better} is better by {size} ({low} to {high})"
    wanted = detect or unit.detect
    return f"no difference shown; {_needed(difference, wanted, unit)}"


def interval_text(difference: PairedDifference, unit: Unit) -> str:
    """Return mean and interval of B minus A with their signs, such as "+1.2 points (95% interval +0.4 to +2.0)"."""
    mean = _in_signed_units(difference.mean, unit) + unit.suffix
    if difference.low is None or difference.high is None:
        return mean
    low, high = (_in_signed_units(end, unit) for end in (difference.low, difference.high))
    return f"{mean} ({CONFIDENCE:.0%} interval {low} to {high})"


def column_texts(values: Sequence[float], unit: Unit) -> list[str]:
    """Format differences with their signs and the same number of decimal places.

    There are more than usual if all differences would be shown as 0.
    """
    factor, digits = unit.factor, unit.digits
    shown = [factor * value for value in values]
    largest = max(map(abs, shown), default=0.0)
    while 0 < largest < 0.5 * 10**-digits and digits < MOST_DIGITS:
        digits += 1
    return [f"{value:+.{digits}f}" if value else f"{value:.{digits}f}" for value in shown]


def _needed(difference: PairedDifference, wanted: float, unit: Unit) -> str:
    needed = pairs_to_detect(wanted, difference.deviation)
    size = _in_units(wanted, unit)
    if needed is None:
        return f"no reasonable number of seeds would detect {size}"
    if needed > difference.pairs:
        return f"about {needed} seeds would detect {size}"
    smallest = detectable(difference.deviation, difference.pairs)
    return f"{number_of(difference.pairs, 'seeds')} detect differences from {_in_units(smallest, unit)}"


def _in_units(value: float, unit: Unit) -> str:
    """Format a difference, such as "1.2 points" or "0.012"."""
    return f"{_number_text(value, unit)}{unit.suffix}"


def _in_signed_units(value: float, unit: Unit) -> str:
    """Format a difference with its sign and without its unit."""
    return f"{'-' if value < 0 else '+' if value > 0 else ''}{_number_text(abs(value), unit)}"


def _number_text(value: float, unit: Unit) -> str:
    """Format a difference without its unit. Small ones get more digits, so that they are not shown as 0."""
    factor, digits = unit.factor, unit.digits
    shown = factor * value
    text = f"{shown:.{digits}f}"
    return text if float(text) or not shown else f"{shown:.1g}"
