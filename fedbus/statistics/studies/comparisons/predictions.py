"""Express the predictions of given coefficients, and notice if they single out a few rows.

The coordinator chooses the coefficients. ``age + 50 * (age == 97)`` varies in all rows, and the risk of
``100 * (age - 96)`` in hardly any. So the rules for a model's terms also apply to each summand, and to the predictions.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.statistics.fits.likelihoods.row_support import EXTREME_PREDICTOR
from fedbus.statistics.studies.analysis import SmallCount, StepGuard
from fedbus.statistics.studies.expressions import Among, Call, Constant, Expression, call, columns_of, nodes_of
from fedbus.statistics.studies.limits import MAX_LISTED_VALUES
from fedbus.statistics.studies.models.counts import RegressionCounts
from fedbus.statistics.studies.models.families import FAMILIES, RowFamily
from fedbus.statistics.studies.models.likelihoods import Likelihood
from fedbus.statistics.studies.models.rows import RegressionRows
from fedbus.statistics.studies.plan import PlanTerm, PlanVariable, Regression

_CERTAIN = 9.0
"""Beyond this predictor, a prediction is 0 or 1 to about four decimals. Such rows hide no others in a sum."""


def predictor_of(regression: Regression) -> PlanVariable:
    """Return the whole linear predictor of a validation, with its offset."""
    predictor = regression.terms[0].variables[0]
    if regression.offset is None:
        return predictor
    return predictor.model_copy(update={"expression": call("+", predictor.expression, regression.offset.expression)})


def expected_outcomes(rows: RegressionRows, guard: StepGuard) -> Floats:
    """Return each row's predicted mean, risk or count. The guard checks the coefficients like those of a step."""
    assert isinstance(rows.family, RowFamily)
    if not len(rows):
        return np.zeros(0)
    predictors = rows.values(rows.regression.terms[0].variables[0])
    guard(Likelihood(rows).at(predictors[None], np.ones(1)).support())
    return rows.family.terms(predictors + rows.offset, rows.outcome).means


class PredictorCounts(RegressionCounts):
    """Provides ``Part.counts`` and ``Analysis.small_cells`` for given coefficients."""

    def __init__(self, regression: Regression) -> None:
        super().__init__(regression)
        self._subject = predictor_of(regression).text
        variables = [PlanVariable(text=text, label="", expression=view) for text, view in _views(regression)]
        self._views = {variable.text for variable in variables}
        terms = tuple(PlanTerm(variables=(variable,)) for variable in variables)
        self._of_views = RegressionCounts(regression.model_copy(update={"terms": terms}))
        self.length += self._of_views.length

    def of(self, rows: RegressionRows) -> Floats:
        """Return the counts of one site."""
        return np.concatenate([super().of(rows), self._of_views.of(rows)])

    def small_cells(self, counts: Floats, minimum: int, unit: str = "rows") -> Iterator[SmallCount]:
        """Yield the small cells of the regression, and then those of the predictor's parts."""
        of_regression, of_views = np.split(counts, [self.length - self._of_views.length])
        yield from super().small_cells(of_regression, minimum, unit)
        for cell in self._of_views.small_cells(of_views, minimum, unit):
            if cell.subject in self._views:
                yield SmallCount(self._subject, f"{cell.subject} has {cell.counts}")


def _views(regression: Regression) -> Iterator[tuple[str, Expression]]:
    """Yield the numbers in which a few rows must not stand out, each after its name for the operator."""
    predictor = predictor_of(regression).expression
    for part in [*_summands(predictor), *_references(predictor)]:
        if columns := columns_of(part):
            yield f"its term with {', '.join(columns)}", part
    family = FAMILIES[regression.family]
    if family.is_binary or family.has_counts:
        highest = _CERTAIN if family.is_binary else EXTREME_PREDICTOR
        capped = call("pmin", predictor, highest)
        ratio = call("exp", call("pmax", capped, -_CERTAIN))
        risk = call("/", ratio, call("+", ratio, 1))
        yield "the prediction", risk if family.is_binary else ratio
    else:
        yield "the prediction", predictor


def _summands(expression: Expression) -> Iterator[Expression]:
    """Yield an expression, and the parts of all sums and products at its top. Constant factors change no count."""
    if not isinstance(expression, Call) or expression.function not in ("+", "-", "*"):
        yield expression
        return
    varying = [operand for operand in expression.operands if not isinstance(operand, Constant)]
    if len(varying) > 1:
        yield expression
    for operand in varying:
        yield from _summands(operand)


def _references(predictor: Expression) -> Iterator[Expression]:
    """Yield for each factor whether a row's level has a coefficient, because a rare reference has no summand."""
    levels = defaultdict[Expression, set[float]](set)
    for node in nodes_of(predictor):
        match node:
            case Call(function="==", operands=(factor, Constant(value=level))):
                levels[factor].add(level)
    for factor, values in levels.items():
        yield Among(of=factor, values=tuple(sorted(values)[:MAX_LISTED_VALUES]))
