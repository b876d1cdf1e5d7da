"""Decide whether a model is worse than another one by more than chance explains.

A model is clearly worse if it is outside the one-sided 95 % confidence interval of the other one's score. For a share,
such as accuracy, that is the score interval of Wilson (1927), which also holds for few examples and near 100 %:

    examples    the other model    clearly worse below
          20               80 %                 62.2 %
          40               60 %                 47.1 %
       2,000               90 %                 88.8 %

``browser_client/src/runs/clearly_worse.ts`` does the same for the dashboard.
"""

from __future__ import annotations

import math

from fedbus.agents.core.schemas.criterion import Criterion
from fedbus.agents.core.schemas.events import ModelEvaluated

STANDARD_ERRORS = 1.645
"""Width of a one-sided 95 % interval."""


def deciding_criterion(evaluated: ModelEvaluated) -> Criterion:
    """Return the criterion by which the run compares its models.

    A model of a regression target is compared by its loss, because the interval does not apply to R².
    """
    is_regression = evaluated.base.mean_absolute_error is not None
    return Criterion("loss") if is_regression else Criterion.parse(evaluated.best_by)


def lowest_merit(best: float, criterion: Criterion, examples: int) -> float:
    """Return the lowest merit that is not clearly worse than the merit ``best``, measured on this many examples.

    A *merit* is a score with the sign that makes more better: a share as it is, a loss negated, and -inf if unknown.
    """
    if best == -math.inf:
        return best
    if criterion.is_more_better:
        # Such scores, like accuracy, recall and AUC, are treated as shares from 0 to 1. The others are like a loss.
        return _wilson_lower_bound(best, examples)
    # This relative standard error is exact for a mean of squared normal errors, and a rule of thumb for a
    # cross-entropy. ``best`` is a negated loss here, so a factor above 1 lowers it.
    relative_error = math.sqrt(2 / examples)
    return best * (1 + STANDARD_ERRORS * relative_error)


def _wilson_lower_bound(share: float, examples: int) -> float:
    weight = STANDARD_ERRORS**2 / examples
    centre = share + weight / 2
    radius = math.sqrt(weight * share * (1 - share) + weight**2 / 4)
    return (centre - radius) / (1 + weight)
