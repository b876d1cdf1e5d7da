"""Express the coefficients of a converged regression in the units of its table, with intervals and p-values.

An effect is one line of the table of results, such as the log odds ratio of a category against its reference. The model
has standardised coefficients, so each effect is a weighted sum of them.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator
from decimal import Decimal
from typing import Literal, NamedTuple

import numpy as np

from fedbus.agents.core.learning.algebra import dot, quadratic
from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.agents.core.schemas.fits import Effect
from fedbus.statistics.fits.basis import Basis, Curve, Levels, Slope
from fedbus.statistics.fits.clusters import cluster_correction, sandwich
from fedbus.statistics.fits.description import Description
from fedbus.statistics.fits.families import family_of
from fedbus.statistics.fits.formula import MISSING, Formula, Variable
from fedbus.statistics.fits.model import TableModel
from fedbus.statistics.fits.newton import NewtonStep
from fedbus.statistics.fits.step_sums import StepTotal

_UPPER_QUANTILE = 0.975
_NORMAL_QUANTILE = 1.959963984540054
"""The upper limit of a 95 % interval, as a probability and in standard errors."""


class Estimates(NamedTuple):
    """Coefficients in the unit of the label, with their covariance.

    Attributes:
        have_tests: whether p-values are valid. They are not if a penalty has shrunk the coefficients.
        freedom: the degrees of freedom of Student's t, or None if the estimates have a normal distribution.
    """

    coefficients: Floats
    covariance: Floats
    have_tests: bool
    freedom: float | None = None


class _Contrast(NamedTuple):
    """A weighted sum of one output's coefficients.

    Attributes:
        weights: the weights, by column of the design matrix.
        level, reference: the two values of the variable that are compared, as texts.
        usual_step: for a slope, a power of ten near the standard deviation of its variable.
    """

    weights: dict[int, float]
    kind: Literal["intercept", "slope", "level", "knot"]
    variable: Variable
    level: str = ""
    reference: str = ""
    usual_step: float = 1.0


class _Normal:
    """The distribution of an estimate, in standard errors."""

    quantile = _NORMAL_QUANTILE

    def p_value(self, distance: float) -> float:
        return math.erfc(distance / math.sqrt(2))


class _Student(_Normal):
    """The distribution of an estimate whose standard error is estimated from residuals."""

    def __init__(self, freedom: float) -> None:
        # Imported here, because scipy loads slowly.
        from scipy.special import stdtr, stdtrit

        self._below = stdtr
        self._freedom = freedom
        self.quantile = float(stdtrit(freedom, _UPPER_QUANTILE))

    def p_value(self, distance: float) -> float:
        return float(2 * self._below(self._freedom, -distance))


def effects_of(model: TableModel, description: Description, step: NewtonStep, total: StepTotal) -> Iterator[Effect]:
    """Yield the effects of a model after its last Newton step. ``description`` has the counts of the pooled rows."""
    label = model.formula.label
    rows = description.totals.rows
    coefficients = model.vector
    covariance = step.covariance
    family = family_of(model.formula)
    # The model's own intercept stands for that of one site.
    free_rows = rows - (total.sites - 1)
    residual_freedom = max(1.0, free_rows - step.freedom)
    if model.is_clustered:
        correction = cluster_correction(
            total.persons, rows, residual_freedom, is_least_squares=family.is_least_squares, is_cox=family.is_stratified
        )
        covariance = sandwich(covariance, total.score_products() * correction)
    freedom = None
    if family.is_least_squares:
        # Least squares works on the standardised label, so convert back. Coefficient 0 is the intercept.
        coefficients *= label.spread
        coefficients[0] += label.centre
        variance = 1.0 if model.is_clustered else step.residual_variance(free_rows)
        covariance = covariance * (variance * label.spread * label.spread)
        freedom = total.persons - 1 if model.is_clustered else residual_freedom
    flags = {index for index, tally in enumerate(description.inputs) if tally.is_flag}
    is_penalised = bool(model.smoothing)
    estimates = Estimates(coefficients, covariance, have_tests=not is_penalised, freedom=freedom)
    return effects_from(model, estimates, flags)


def effects_from(model: TableModel, estimates: Estimates, flags: Collection[int]) -> Iterator[Effect]:
    """Yield the effects of a model's terms. ``flags`` are the indices of the inputs that are always 0 or 1."""
    assert model.basis is not None
    label = model.formula.label
    coefficients, covariance, have_tests, freedom = estimates
    distribution = _Normal() if freedom is None else _Student(freedom)
    contrasts = list(_contrasts(model.basis, model.formula, flags))
    # Each class has an output, except the first, with which the others are compared. A numeric label has one output.
    for output, outcome in enumerate(label.levels[1:] or [label.name]):
        for contrast in contrasts:
            columns = np.array(list(contrast.weights)) + output * model.basis.width
            weights = np.array(list(contrast.weights.values()))
            estimate = dot(weights, coefficients[columns])
            variance = quadratic(covariance[np.ix_(columns, columns)], weights)
            error = math.sqrt(max(0.0, variance))
            has_test = error > 0 and have_tests
            yield Effect(
                kind=contrast.kind,
                outcome=outcome,
                column=contrast.variable.name,
                level=contrast.level,
                reference=contrast.reference,
                unit=contrast.variable.unit,
                usual_step=contrast.usual_step,
                estimate=estimate,
                standard_error=error,
                low=estimate - distribution.quantile * error,
                high=estimate + distribution.quantile * error,
                p_value=distribution.p_value(abs(estimate) / error) if has_test else None,
            )


def _contrasts(basis: Basis, formula: Formula, flags: Collection[int]) -> Iterator[_Contrast]:
    """Yield a contrast for each line of the results."""
    if basis.has_intercept:
        yield _intercept(basis)
    for term, span in basis.spans():
        variable = formula.inputs[term.input]
        match term:
            case Slope():
                yield _of_slope(term, span.start, variable, is_flag=term.input in flags)
            case Levels():
                yield from _of_levels(term, span.start, variable)
            case Curve():
                yield from _of_curve(term, span.start, variable)


def _intercept(basis: Basis) -> _Contrast:
    """Return the linear predictor of a row that has 0 for each slope's input, and the reference of each other term."""
    weights = {0: 1.0}
    for term, span in basis.spans():
        match term:
            case Slope():
                # This is the input's value 0 after standardisation.
                weights[span.start] = -term.centre / term.spread
            case Levels() if term.reference in term.levels:
                weights[span.start + term.levels.index(term.reference)] = 1.0
            case Curve():
                weights[span.start + _reference_knot(term)] = 1.0
    return _Contrast(weights, "intercept", Variable(name=""))


def _of_slope(term: Slope, column: int, variable: Variable, *, is_flag: bool) -> _Contrast:
    """Return the effect of one more unit of a number, or that of 1 against 0 for a flag."""
    weights = {column: 1 / term.spread}
    if is_flag:
        return _Contrast(weights, "level", variable, variable.text(1), variable.text(0))
    return _Contrast(weights, "slope", variable, usual_step=usual_step(term.spread))


def usual_step(spread: float) -> float:
    """Round a standard deviation to the nearest power of ten: 0.32 to 3.2 gives 1."""
    exponent = Decimal(spread * math.sqrt(10)).adjusted()
    return float(f"1e{exponent}")


def _of_levels(term: Levels, first: int, variable: Variable) -> Iterator[_Contrast]:
    """Yield each category against the reference, which counts as 0 if it has no column. Columns begin at ``first``."""
    columns = {level: first + index for index, level in enumerate(term.levels)}
    of_reference = {columns.pop(term.reference): -1.0} if term.reference in columns else {}
    reference = variable.text(term.reference)
    for level, column in columns.items():
        yield _Contrast({column: 1.0, **of_reference}, "level", variable, variable.text(level), reference)


def _is_flag(term: Curve) -> bool:
    """Return whether the input is only 0 or 1. This is unrelated to ``Curve.has_flag``, which marks missing values."""
    return term.knots == (0, 1)


def _reference_knot(term: Curve) -> int:
    """Return the index of the knot with which the others are compared: 0 for a flag, else that nearest the median."""
    return 0 if _is_flag(term) else term.median


def _of_curve(term: Curve, first: int, variable: Variable) -> Iterator[_Contrast]:
    """Yield the height of a curve at each knot above that at its reference. ``first`` is the curve's first column."""
    base = _reference_knot(term)
    reference = variable.text(term.knots[base])

    def above_reference(knot: int) -> dict[int, float]:
        """Return the weights for a knot's height minus that of the reference, which is 0 for the reference itself."""
        return {first + base: 0.0} if knot == base else {first + knot: 1.0, first + base: -1.0}

    if _is_flag(term):
        yield _Contrast(above_reference(1), "level", variable, variable.text(1), reference)
    elif len(term.knots) > 1:
        for index, knot in enumerate(term.knots):
            yield _Contrast(above_reference(index), "knot", variable, variable.text(knot), reference)
    has_column_for_missing = term.has_flag
    if has_column_for_missing:
        # That column follows those of the knots. Rows with a missing value also count as lying at the median knot.
        weights = {first + len(term.knots): 1.0, **above_reference(term.median)}
        yield _Contrast(weights, "level", variable, MISSING, reference)
