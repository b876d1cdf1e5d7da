"""Put the difference between two methods into words, for ``fedbus compare``."""

from __future__ import annotations

from collections.abc import Sequence

from fedbus.agents.core.schemas.measures import Measure
from fedbus.data.wording import number_of
from fedbus.experiments.comparisons.paired import CONFIDENCE, MIN_PAIRS, PairedDifference, detectable, pairs_to_detect
from fedbus.experiments.scores.measures import RunMeasure, Unit

MOST_DIGITS = 9
"""Decimal places for a column with very small differences."""


def verdict_text(
    difference: PairedDifference, measure: RunMeasure, metric: Measure, *, detect: float | None = None
) -> str:
    """Return the result of a comparison as one sentence, in which the methods are called A and B.

    Args:
        measure: the compared number, such as the final accuracy or the rounds until a target.
        metric: the runs' metric, on which the measure's unit depends.
        detect: the smallest difference of interest. If no difference is shown, the sentence says how many seeds would
            detect this one. Each unit has a default.
    """
    unit = measure.unit(metric)
    if difference.mean == 0 and difference.deviation == 0:
        seeds = "one seed" if difference.pairs == 1 else f"all {difference.pairs} seeds"
        return f"A and B do not differ: the difference is exactly 0 with {seeds}"
    if difference.pairs > 1 and difference.deviation == 0:
        return (
            f"B - A is {interval_text(difference, unit)} with all {difference.pairs} seeds, so they cannot show "
            "whether that is chance"
        )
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
    return f"no difference shown; {_needed_seeds_text(difference, wanted, unit)}"


def interval_text(difference: PairedDifference, unit: Unit) -> str:
    """Return mean and interval of B minus A with their signs, such as "+1.2 points (95% interval +0.4 to +2.0)"."""
    mean = _in_signed_units(difference.mean, unit) + unit.suffix
    if difference.low is None or difference.high is None:
        return mean
    low, high = (_in_signed_units(end, unit) for end in (difference.low, difference.high))
    return f"{mean} ({CONFIDENCE:.0%} interval {low} to {high})"


def column_texts(values: Sequence[float], unit: Unit) -> list[str]:
    """Format differences with their signs and the same number of decimal places.

    Decimal places are added until the largest difference no longer rounds to 0.
    """
    digits = unit.digits
    shown = [unit.factor * value for value in values]
    largest = max(map(abs, shown), default=0.0)
    while 0 < largest < 0.5 * 10**-digits and digits < MOST_DIGITS:
        digits += 1
    return [f"{value:+.{digits}f}" if value else f"{value:.{digits}f}" for value in shown]


def _needed_seeds_text(difference: PairedDifference, wanted: float, unit: Unit) -> str:
    """Say how many seeds would detect the ``wanted`` difference, or what the present ones detect if they suffice."""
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
    size = _number_text(abs(value), unit)
    if value < 0:
        return f"-{size}"
    return f"+{size}" if value > 0 else size


def _number_text(value: float, unit: Unit) -> str:
    """Format a difference without its unit. Small ones get more digits, so that they are not shown as 0."""
    shown = unit.factor * value
    text = f"{shown:.{unit.digits}f}"
    is_rounded_away = shown != 0 and float(text) == 0
    return f"{shown:.1g}" if is_rounded_away else text
