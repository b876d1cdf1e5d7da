"""Compute the derivatives and the scores of Cox's model on the rows of one contributor.

These rows are one stratum with its own baseline hazard, so no risk set spans two sites, and the server can add up their
derivatives. ``rows.labels`` are the times.
"""

from __future__ import annotations

from collections.abc import Iterator

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.data.tables.schema import EVENT
from fedbus.statistics.fits.basis import Basis
from fedbus.statistics.fits.formula import Formula, Rows
from fedbus.statistics.fits.likelihoods.derivatives import Derivatives
from fedbus.statistics.fits.likelihoods.risk_sets import PartialLikelihood, RiskSets, relative_log_risks
from fedbus.statistics.fits.likelihoods.row_support import Support


def cox_derivatives(rows: Rows, basis: Basis, coefficients: Floats, support: Support) -> Derivatives:
    """Return the deviance, gradient and Hessian of the partial likelihood, with Efron's method for ties.

    The rows' weights are also added to ``support``.
    """
    if not rows.outcome(EVENT).any():
        return Derivatives.zeros(len(coefficients))
    sets = RiskSets(rows.labels, rows.outcome(EVENT), np.arange(len(rows)))
    predictors = basis.predictors(rows, coefficients)
    likelihood = PartialLikelihood(sets, predictors[0])
    support.add(likelihood.expected_events[None], predictors[:, sets.order], rows.persons[sets.order])
    return likelihood.derivatives(lambda block: basis.design(rows[block]), basis.width)


def cox_scores(rows: Rows, basis: Basis, coefficients: Floats) -> Iterator[Floats]:
    """Yield for each coefficient the rows' score residuals."""
    if not rows.outcome(EVENT).any():
        yield from np.zeros((basis.width, len(rows)))
        return
    design = basis.design(rows)
    sets = RiskSets(rows.labels, rows.outcome(EVENT), np.arange(len(rows)))
    likelihood = PartialLikelihood(sets, coefficients @ design)
    positions = sets.order.argsort()
    for column in design:
        yield likelihood.score_residuals(column)[positions]


def horizon_of(formula: Formula) -> float:
    """Return the *horizon*, the time at which predicted and observed probabilities of an event are compared.

    It is the mean time in the formula's description of the label, rounded to two significant digits.
    """
    return float(f"{formula.label.centre:.2g}")


def predicted_risks(predictors: Floats, training: Rows, training_predictors: Floats) -> Floats:
    """Return the probability of an event until the horizon, with Breslow's baseline hazard of the training rows.

    ``predictors`` belong to the rows to predict, and ``training_predictors`` to the training rows.
    """
    highest = training_predictors.max()
    baseline = _hazards_until_horizon(training, np.exp(relative_log_risks(training_predictors, highest))).sum()
    return np.asarray(-np.expm1(-baseline * np.exp(relative_log_risks(predictors, highest))))


def observed_risk(rows: Rows) -> float:
    """Return the Kaplan-Meier estimate of the probability of an event until the horizon."""
    return 1 - float(np.prod(1 - _hazards_until_horizon(rows, np.ones(len(rows)))))


def _hazards_until_horizon(rows: Rows, risks: Floats) -> Floats:
    """Return for each distinct time up to the horizon its number of events, divided by the sum of its risk set."""
    times, time_of_row = np.unique(rows.labels, return_inverse=True)
    at_risk = np.bincount(time_of_row, risks)[::-1].cumsum()[::-1]
    hazards = np.bincount(time_of_row, rows.outcome(EVENT)) / at_risk
    return np.asarray(hazards[times <= horizon_of(rows.formula)])
