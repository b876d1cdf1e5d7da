"""Fit a regression on one site's rows alone, which often determine only some of its coefficients.

The likelihood is *flat* in a direction if columns are constant or aliased, and it becomes flat where they separate the
outcomes. Only the other directions have to converge. A coefficient has an estimate if no flat direction changes it.
All sites use the same columns, so a site without the reference level has no estimate for the other levels.
"""

from __future__ import annotations

import math
from typing import NamedTuple

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.statistics.fits.clusters import FEWEST_CLUSTERS
from fedbus.statistics.fits.likelihoods.derivatives import Derivatives
from fedbus.statistics.fits.newton import NewtonStep, newton_step
from fedbus.statistics.studies.analysis import StepGuard
from fedbus.statistics.studies.models.design import DesignColumn, UsedLevels, design_columns
from fedbus.statistics.studies.models.likelihoods import Evaluation, Likelihood
from fedbus.statistics.studies.models.rows import RegressionRows
from fedbus.statistics.studies.models.state import Scale

_MOST_STEPS = 200
"""A separating direction needs about 25 steps to become flat. Halved steps count too."""
_FLAT = 1e-10
"""A flat direction has less than this share of the largest curvature."""
_FROZEN = 1e-13
"""Steps go on down to this share, near rounding. A direction that stopped at ``_FLAT`` could hold another above it."""
_SMALLEST_CHANGE = 1e-5
"""A flat direction of length 1 changes other coefficients by less, because separated rows keep a tiny weight."""
_LONGEST_MOVE = 4.0
"""Most that a step changes moderate predictors. A longer one could overshoot to where all weights vanish."""
_LAST_MOVE = 0.01
_LAST_GAIN = 1e-12
_ROUNDING = 1e-9
"""Two deviances, or the values of a column, count as equal if they differ by a smaller share."""
_NO_VARIANCE = 1e-15
"""An estimate with a smaller share of its variance under the model comes from residuals that are only rounding."""


class OwnEstimate(NamedTuple):
    """The effect of one unit of a column at one site, and its standard error."""

    value: float
    error: float


class _Optimum(NamedTuple):
    """A converged fit in standardised units. The columns of ``flat`` are its flat directions."""

    coefficients: Floats
    evaluation: Evaluation
    deviance: float
    covariance: Floats
    flat: Floats


def own_estimates(rows: RegressionRows, used: UsedLevels, guard: StepGuard) -> dict[DesignColumn, OwnEstimate]:
    """Return the estimates of the columns for which the site is able."""
    if rows.family.has_no_estimate(len(rows), rows.events.sum()):
        return {}
    columns = design_columns(rows.regression.terms, used)
    design = rows.design(columns)
    scales = [_scale_of(values) for values in design]
    for values, scale in zip(design, scales, strict=True):
        values[:] = (values - scale.centre) / scale.spread
    if rows.family.has_intercept:
        design = np.vstack([design, np.ones(len(rows))])
    outcome = _scale_of(rows.outcome - rows.offset) if rows.family.is_least_squares else Scale()
    likelihood = Likelihood(rows, scale=outcome, mean_offset=float(rows.offset.mean()))
    if rows.regression.offset:
        # The site finds the coefficients itself, so only an offset lets the coordinator weight the rows.
        guard(likelihood.at(design, np.zeros(len(design))).support())

    optimum = _maximised(likelihood, design)
    if optimum is None:
        return {}
    variances = _variances(rows, optimum)
    is_determined = np.linalg.norm(optimum.flat, axis=1) < _SMALLEST_CHANGE
    has_error = variances > _NO_VARIANCE * optimum.covariance.diagonal()
    estimates = {}
    for index, column in enumerate(columns):
        if is_determined[index] and has_error[index]:
            unit = outcome.spread / scales[index].spread
            estimates[column] = OwnEstimate(optimum.coefficients[index] * unit, math.sqrt(variances[index]) * unit)
    return estimates


def _scale_of(values: Floats) -> Scale:
    """Return the scale that standardises values. It turns a constant into 0, without magnifying its rounding."""
    mean, deviation = float(values.mean()), float(values.std())
    is_constant = deviation <= _ROUNDING * abs(mean)
    return Scale(centre=mean, spread=1 + abs(mean) if is_constant else deviation)


def _maximised(likelihood: Likelihood, design: Floats) -> _Optimum | None:
    """Take Newton's steps until each direction has converged or is flat. Return None if that fails."""
    coefficients = change = np.zeros(len(design))
    deviance = math.inf
    for _ in range(_MOST_STEPS):
        evaluation = likelihood.at(design, coefficients + change)
        sums = evaluation.derivatives()
        if not sums.deviance <= deviance + _ROUNDING * (len(likelihood.rows) + deviance):
            change = change / 2
            continue
        coefficients, deviance = coefficients + change, sums.deviance

        curvatures, directions = np.linalg.eigh(sums.hessian)
        shares = curvatures / max(curvatures[-1], len(likelihood.rows))
        is_curved = shares > _FLAT
        if not is_curved.any():
            return None
        step = _step_along(directions[:, is_curved], curvatures[is_curved], sums)
        if step.gain < _LAST_GAIN and np.abs(step.change @ design).max() < _LAST_MOVE:
            flat = directions[:, ~is_curved]
            return _Optimum(coefficients + step.change, evaluation, deviance, step.covariance, flat)

        is_free = shares > _FROZEN
        change = _step_along(directions[:, is_free], curvatures[is_free], sums).change
        move = np.abs(change @ design).max()
        longest = max(_LONGEST_MOVE, np.abs(coefficients @ design).max() / 2)
        if move > longest and not likelihood.rows.family.is_least_squares:
            change *= longest / move
    return None


def _step_along(directions: Floats, curvatures: Floats, sums: Derivatives) -> NewtonStep:
    """Return the step within some eigenvectors of the Hessian, expressed for all coefficients."""
    along = Derivatives(sums.deviance, sums.gradient @ directions, np.diag(curvatures))
    step = newton_step(along, np.zeros_like(curvatures), np.zeros_like(along.hessian))
    return step._replace(
        change=directions @ step.change,
        gradient=sums.gradient,
        hessian=sums.hessian,
        covariance=directions @ step.covariance @ directions.T,
    )


def _variances(rows: RegressionRows, optimum: _Optimum) -> Floats:
    """Return each coefficient's variance, or 0 if the site has too few rows or clusters for it."""
    width, flat_directions = optimum.flat.shape
    rank = width - flat_directions
    freedom = len(rows) - rank
    covariance = optimum.covariance
    if rows.clusters is not None:
        if rows.patients() < max(FEWEST_CLUSTERS, rank + 1):
            return np.zeros(width)
        correction = rows.family.cluster_correction(rows.patients(), len(rows), freedom)
        covariance = covariance @ optimum.evaluation.score_products() @ covariance * correction
    elif rows.family.is_least_squares:
        covariance = covariance * (optimum.deviance / freedom if freedom else 0.0)
    return covariance.diagonal()
