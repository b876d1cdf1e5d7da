"""Take a variant from the total of its sums to its next state, with the same bits on every processor."""

from __future__ import annotations

from collections.abc import Iterator

import numpy as np

from fedbus.agents.core.learning.algebra import SingularError, applied, inverse, product, quadratic
from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.data.wording import some_of
from fedbus.statistics.fits.clusters import sandwich
from fedbus.statistics.fits.likelihoods.derivatives import Derivatives, packed_length
from fedbus.statistics.fits.newton import NewtonStep, newton_step
from fedbus.statistics.fits.results.failures import partners_of
from fedbus.statistics.studies.models.design import INTERCEPT
from fedbus.statistics.studies.models.state import Optimum, Origin, VariantState
from fedbus.statistics.studies.models.variants import TIME_POWERS, Layout, Variant, can_retreat
from fedbus.statistics.studies.refusals import AnalysisRefusedError

_MOST_STEPS = 20
_LAST_GAIN = 1e-9
"""The last sums come from within 0.00003 standard errors of the optimum, because errors and tests rest on them."""
_LAST_MOVE = 0.01
"""With separation, the gain tends to 0 while a coefficient grows by about 1 in every step."""
_NEAR_GAIN = 0.5
"""Each step roughly squares the gain and divides it by the events, so the one after this can be the last."""
_STALLED_GAIN = 1e-4
_STALLED_RATIO = 0.2
"""Such a small gain vanishes in the next step. With separation, it only falls to 1 / e of its size."""
_ROUNDING = 1e-6
"""A deviance can rise by this share without the step having overshot."""
_NO_INFORMATION = 1e-12
"""For each row or event. A smaller diagonal of the Hessian is only rounding."""
_NO_RESIDUALS = 1e-15
"""A smaller share of the outcome's variance is only rounding."""


def begun(layout: Layout, variant: Variant, intercept: float) -> VariantState:
    """Return the state before the first step."""
    if not variant.width:
        return VariantState(stage="near")
    coefficients = [0.0] * variant.width
    if variant.has_intercept:
        coefficients[0] = intercept
    # If most counts are 0, their common rate is a better start than their logarithms.
    has_large_counts = layout.family.has_counts and layout.pooled.events > layout.pooled.rows
    return VariantState(stage="start" if has_large_counts else "far", coefficients=tuple(coefficients))


def stepped(layout: Layout, variant: Variant, state: VariantState, total: Floats) -> VariantState:
    """Return the next state. Raise AnalysisRefusedError if the variant has no estimates."""
    withholding, packed, details = np.split(total, [1, 1 + packed_length(variant.width)])
    sums = Derivatives.unpacked(packed, variant.width)
    state = state.model_copy(update={"steps": state.steps + 1})
    if withholding.any():
        if not can_retreat(state):
            raise AnalysisRefusedError("step")
        return _halved(state.model_copy(update={"retreats": state.retreats + 1}))
    if state.steps > _MOST_STEPS:
        raise _separation(variant, np.array(state.coefficients))
    if state.origin and sums.deviance > state.origin.deviance + _ROUNDING * (1 + state.origin.deviance):
        return _halved(state)
    if layout.family.is_least_squares and sums.deviance < _NO_RESIDUALS * layout.pooled.rows:
        raise AnalysisRefusedError("perfect_fit", layout.regression.outcome.text)
    if not variant.width:
        return VariantState(
            stage="ended", optimum=Optimum(deviance=sums.deviance, covariance=(), pearson=details.sum())
        )
    return _moved(layout, variant, state, sums, details)


def _halved(state: VariantState) -> VariantState:
    assert state.origin is not None
    halfway = (np.array(state.coefficients) + state.origin.coefficients) / 2
    return state.model_copy(update={"coefficients": tuple(halfway.tolist()), "stage": "far"})


def _moved(layout: Layout, variant: Variant, state: VariantState, sums: Derivatives, details: Floats) -> VariantState:
    coefficients = np.array(state.coefficients)
    step = _newton_step(layout, variant, state, sums)
    target = tuple((coefficients + step.change).tolist())
    if state.stage == "start":
        return VariantState(stage="far", coefficients=target, steps=state.steps)
    gain = step.gain / _dispersion(layout, variant, sums.deviance)
    is_moving = np.abs(step.change).max() > _LAST_MOVE
    has_details = len(details) == sum(variant.detail_lengths)
    if gain < _LAST_GAIN and not is_moving and has_details:
        return VariantState(stage="ended", coefficients=target, optimum=_optimum(layout, variant, step, details))
    if layout.family.is_least_squares:
        # One step is exact. The next sums have the residuals without cancellation.
        return VariantState(stage="near", coefficients=target, steps=state.steps)
    if is_moving and state.origin and _STALLED_RATIO * state.origin.gain < gain < _STALLED_GAIN:
        raise _separation(variant, step.change)
    # A coefficient that is large already may move further, as that of a skewed column has to.
    change = step.damped(np.maximum(step.inflation, np.abs(coefficients) / 2))
    return VariantState(
        stage="near" if gain < _NEAR_GAIN else "far",
        coefficients=tuple((coefficients + change).tolist()),
        steps=state.steps,
        retreats=state.retreats,
        origin=Origin(coefficients=state.coefficients, deviance=sums.deviance, gain=gain),
    )


def _newton_step(layout: Layout, variant: Variant, state: VariantState, sums: Derivatives) -> NewtonStep:
    coefficients = np.array(state.coefficients)
    is_first = state.steps == 1
    is_empty = sums.hessian.diagonal() < _NO_INFORMATION * (layout.pooled.events or layout.pooled.rows)
    if is_first and is_empty.any():
        raise AnalysisRefusedError("constant_within", variant.names[is_empty.argmax()])
    try:
        return newton_step(sums, coefficients, np.zeros_like(sums.hessian))
    except SingularError as error:
        if not is_first:
            # The columns were independent at first, so the weights of some rows have vanished.
            raise _separation(variant, coefficients) from None
        dependent = [error.index, *partners_of(sums.hessian, error.index)]
        raise AnalysisRefusedError("collinear", some_of([variant.names[index] for index in dependent])) from None


def _separation(variant: Variant, values: Floats) -> AnalysisRefusedError:
    """Return the refusal that names the column with the largest of these values."""
    named = zip(np.abs(values).tolist(), variant.names, strict=True)
    _, strongest = max((pair for pair in named if pair[1] != INTERCEPT), default=(0.0, INTERCEPT))
    return AnalysisRefusedError("separation", strongest)


def _dispersion(layout: Layout, variant: Variant, deviance: float) -> float:
    return deviance / layout.residual_freedom(variant) if layout.family.is_least_squares else 1.0


def _optimum(layout: Layout, variant: Variant, step: NewtonStep, details: Floats) -> Optimum:
    score_products, by_time, pearson = np.split(details, np.cumsum(variant.detail_lengths)[:-1])
    covariance = step.covariance * _dispersion(layout, variant, step.deviance)
    if variant.is_clustered:
        pooled = layout.pooled
        correction = layout.family.cluster_correction(pooled.patients, pooled.rows, layout.residual_freedom(variant))
        middle = score_products.reshape(step.covariance.shape) * correction
        covariance = sandwich(step.covariance, middle)
    return Optimum(
        deviance=step.deviance,
        covariance=tuple(covariance.ravel().tolist()),
        pearson=pearson.sum(),
        hazards=tuple(_hazard_statistics(layout, step, by_time)) if variant.tests_hazards else (),
    )


def _hazard_statistics(layout: Layout, step: NewtonStep, by_time: Floats) -> Iterator[float | None]:
    """Yield the score tests for products of the columns with time (Grambsch and Therneau 1994), as ``cox.zph`` does."""
    width = layout.main.width
    linear, squared = (Derivatives.unpacked(sums, width) for sums in np.split(by_time, len(TIME_POWERS)))
    score_at_optimum = linear.gradient - applied(linear.hessian, step.change)
    information = squared.hessian - product(linear.hessian, product(step.covariance, linear.hessian))
    is_empty = information.diagonal() <= _ROUNDING * np.maximum(squared.hessian.diagonal(), _ROUNDING)
    of_terms = map(layout.main.indices_of, range(len(layout.regression.terms)))
    for indices in [*of_terms, list(range(width))]:
        yield None if is_empty[indices].any() else chi_square(score_at_optimum, information, indices)


def chi_square(values: Floats, covariance: Floats, indices: list[int]) -> float | None:
    """Return the statistic that some of the values have the mean 0, or None if their covariance is singular."""
    if not indices:
        return 0.0
    try:
        return quadratic(inverse(covariance[np.ix_(indices, indices)]), values[indices])
    except SingularError:
        return None
