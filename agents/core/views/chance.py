"""Tell a clear difference between two scores from one that chance explains, and put it into words.

Each score has a one-sided 95 % interval towards the other one. The difference is clear if it exceeds the root of the
summed squares of both widths (Newcombe 1998, method 10). Events do not say which examples a model got right, so the
scores count as independent. That is cautious for two models that make the same mistakes.

``browser_client/src/runs/chance.ts`` does the same for the dashboard.
"""

from __future__ import annotations

import math
from typing import Literal

from fedbus.agents.core.schemas.criterion import Criterion
from fedbus.agents.core.schemas.measures import ACCURACY, LOSS, R2, Measure
from fedbus.agents.core.views.clearly_worse import lowest_merit

Verdict = Literal["gain", "loss", "unclear"]
NO_CLEAR_CHANGE = "no clear change"
FEWEST_EXAMPLES = 5
"""A clear change needs this many examples. Four of them all change in one direction by chance once in 16 times."""
AXIS_MARGINS = 3
"""An axis spans at least this many margins of chance, so that noise fills only a small part of it."""


def chance_margin(measure: Measure, first: float, second: float, examples: int) -> float | None:
    """Return how far two scores on this many examples can differ by chance, or None if their spread is unknown."""
    if examples < 1:
        return None
    low, high = sorted((first, second))
    if measure.key == ACCURACY.key:
        # The interval above a share is the one below its complement.
        margin = math.hypot(_width_of_share(high, examples), _width_of_share(1 - low, examples))
        # Half an example keeps rounding errors from deciding.
        return max(margin, (FEWEST_EXAMPLES - 0.5) / examples)
    if measure.key == R2.key:
        # 1 - R² is a mean squared error.
        return chance_margin(LOSS, 1 - high, 1 - low, examples)
    if measure.key == LOSS.key and low >= 0:
        return math.hypot(_width_of_loss(low, examples), _width_of_loss(high, examples))
    return None


def _width_of_share(share: float, examples: int) -> float:
    return share - lowest_merit(share, Criterion(), examples)


def _width_of_loss(loss: float, examples: int) -> float:
    return -loss - lowest_merit(-loss, Criterion("loss"), examples)


def verdict_on(measure: Measure, before: float, after: float, examples: int) -> Verdict | None:
    """Judge a change of a score on this many examples. Return None if the measure's spread is unknown."""
    if measure.key == R2.key:
        # No model with a negative R² is better than always guessing the mean.
        before = max(0, before)
        after = max(0, after)
    margin = chance_margin(measure, before, after, examples)
    if margin is None:
        return None
    if examples < FEWEST_EXAMPLES or abs(after - before) <= margin:
        return "unclear"
    is_better = after > before if measure.is_more_better else after < before
    return "gain" if is_better else "loss"


def shown_change(measure: Measure, before: float, after: float) -> float:
    """Return the difference of two values as they are written, so that a reader's subtraction gives the same."""
    first, last = (float(measure.text(value).removesuffix("%")) for value in (before, after))
    return (last - first) / 100 if measure.is_percentage else last - first


def change_text(measure: Measure, before: float, after: float, examples: int) -> str:
    """Return a text such as "+3.1 points", or "no clear change"."""
    if verdict_on(measure, before, after, examples) == "unclear":
        return NO_CLEAR_CHANGE
    return measure.change(shown_change(measure, before, after))


def whole_points_text(before: float, after: float) -> str:
    """Format the change of an accuracy that is shown in whole percent, as that of a class is: "-22".

    If both values look the same, it has a decimal, so that a small loss is not shown as 0.
    """
    if whole := round(100 * after) - round(100 * before):
        return f"{whole:+}"
    fine = shown_change(ACCURACY, before, after)
    return f"{100 * fine:+.1f}" if fine else "0"


def least_span(measure: Measure, value: float, examples: int) -> float:
    """Return the smallest range for the axis of a curve that ends at this value."""
    return AXIS_MARGINS * (chance_margin(measure, value, value, examples) or 0)
