"""Fit logistic or multinomial regression, least squares or Cox's model, by maximum likelihood without a penalty."""

from __future__ import annotations

from collections.abc import Collection

import numpy as np

from fedbus.agents.core.learning.algebra import SingularError, inverse_factor
from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.agents.core.schemas.fits import FitAnswer
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.data.wording import quoted
from fedbus.statistics.fits.basis import Basis, Levels, Slope, Term
from fedbus.statistics.fits.clusters import FEWEST_CLUSTERS
from fedbus.statistics.fits.description import Description, VariableSums
from fedbus.statistics.fits.families import family_of
from fedbus.statistics.fits.formula import Formula
from fedbus.statistics.fits.interface import FitFailedError
from fedbus.statistics.fits.model import StepOrigin, TableModel
from fedbus.statistics.fits.newton import NewtonStep
from fedbus.statistics.fits.results import failures
from fedbus.statistics.fits.site_intercepts import are_intercepts, terms_within_sites
from fedbus.statistics.fits.step_sums import StepTotal
from fedbus.statistics.fits.table_fit import TableFit

_SMALL_GAIN = 1e-6
"""Limit of a last step's gain, the expected fall of the deviance. No estimate then moves by 0.001 standard errors."""
_SMALL_MOVE = 0.01
"""Limit of a coefficient's change in a last step. The gain alone would miss a column that separates the classes: the
gain then tends to 0, while that column's coefficient grows by about 1 in every step."""


class LinearFit(TableFit):
    """Gives each number a slope, and compares each category with the first one."""

    name = "linear"
    has_curves = False
    is_for_estimates = True

    def __init__(self, *, has_site_intercepts: bool = False, is_clustered: bool = False) -> None:
        self._has_site_intercepts = has_site_intercepts
        self._is_clustered = is_clustered

    def at_sites(self, config: RunConfig, answers: Collection[FitAnswer]) -> TableFit:
        """Adjust for the site unless masks hide its sums, and cluster the errors if persons recur at any site."""
        can_adjust = config.protection is None and len(config.sites) > 1 and len(answers) > 0
        # Answers of an earlier version keep an open run at a shared intercept, until its sites have joined again.
        return LinearFit(
            has_site_intercepts=can_adjust and all(answer.stops_for_doubts for answer in answers),
            is_clustered=any(answer.has_clusters for answer in answers),
        )

    def fewest_coefficients(self, formula: Formula) -> int:
        """Return the number of coefficients that the formula needs, before any rows are known."""
        # Two levels are not counted: the reference, and the catch-all category "other", which often has no rows.
        widths = [max(1, len(variable.levels) - 2) for variable in formula.inputs]
        intercept = 1 if family_of(formula).has_intercept else 0
        return formula.outputs * (intercept + sum(widths))

    def title(self, formula: Formula) -> str:
        """Return the name of the model."""
        return family_of(formula).titles(formula).model

    def _method(self, description: Description) -> str:
        return family_of(description.formula).method(description)

    def _terms(self, description: Description) -> list[Term]:
        """Return a term for each input.

        Raises:
            FitFailedError: a class has no rows, an input is constant, or the rows are too few.
        """
        label = description.label
        for name, count in zip(label.variable.levels, label.counts, strict=True):
            if not count and description.totals.incomplete > description.totals.rows:
                raise failures.too_few_rows(description, f"no complete row has the class {quoted(name)}")
            if not count:
                raise FitFailedError(f"no row of the fit has the class {quoted(name)}; remove it from the schema")
        constant = [tally for tally in description.inputs if tally.is_constant]
        if constant:
            raise failures.constant(constant, description)
        terms = [_term(index, tally, description.formula) for index, tally in enumerate(description.inputs)]
        # The 1 counts the intercept.
        width = 1 + sum(term.width for term in terms)
        if description.totals.rows <= width:
            raise failures.too_few_rows(description, f"{description.totals.rows} rows cannot fix {width} coefficients")
        return terms

    def _estimable(self, model: TableModel, description: Description, total: StepTotal) -> TableModel:
        """Leave out the terms that the sites' intercepts absorb, or else these intercepts if they absorb part of one.

        Raises:
            FitFailedError: the persons are too few for clustered errors.
        """
        basis = total.basis
        needed = max(FEWEST_CLUSTERS, len(model.coefficients) + 1)
        if model.is_clustered and total.persons < needed:
            other_way = "predict with the additive model" if model.grouping else "add sites"
            raise FitFailedError(
                f"persons have several rows, and their clustered errors need {needed} persons; leave columns out, or "
                f"{other_way}"
            )
        if not basis.has_site_intercepts:
            return model
        terms = tuple(terms_within_sites(total.sent, basis))
        if terms and terms != basis.terms:
            return _with_basis(model, basis.model_copy(update={"terms": terms}))
        slopes = np.flatnonzero(~are_intercepts(basis, len(model.coefficients)))
        dependent = _first_dependent(total.sent.hessian[np.ix_(slopes, slopes)]) if terms else 0
        if dependent is None:
            return model
        term = next(term for term, span in basis.spans() if slopes[dependent] % basis.width < span.stop)
        model = model.model_copy(update={"follows_site": model.formula.inputs[term.input].name})
        return _with_basis(model, Basis(has_intercept=True, terms=tuple(self._terms(description))))

    def _allowance(self, step: NewtonStep) -> Floats:
        return step.inflation

    def _stepped_back(self, model: TableModel, origin: StepOrigin) -> TableModel:
        return model.halfway_to(origin)

    def _has_converged(self, model: TableModel, step: NewtonStep) -> bool:
        return step.gain < _SMALL_GAIN and bool(np.abs(step.change).max() < _SMALL_MOVE)


def _first_dependent(hessian: Floats) -> int | None:
    """Return the first column that follows from the earlier ones, if any does."""
    try:
        inverse_factor(hessian)
    except SingularError as error:
        return error.index
    return None


def _with_basis(model: TableModel, basis: Basis) -> TableModel:
    """Return a first model, whose slopes are all 0, with other terms."""
    coefficients = np.zeros((model.formula.outputs, basis.width))
    coefficients[:, 0] = model.vector.reshape(len(coefficients), -1)[:, 0]
    return model.model_copy(update={"basis": basis}).with_vector(coefficients.ravel())


def _term(index: int, tally: VariableSums, formula: Formula) -> Term:
    """Return indicator columns for an input with categories, or else a slope."""
    if tally.variable.levels:
        reference, *others = tally.present_levels
        return Levels(input=index, levels=tuple(others), reference=reference)
    if not tally.is_flag:
        return Slope(input=index, centre=tally.mean, spread=tally.deviation)
    # Cox's model has no intercept, so its predicted hazard ratios compare with the centre. For a flag, that is "no".
    centre = tally.mean if family_of(formula).has_intercept else 0.0
    # A flag is not scaled, so that the limit of a step means the same for it as for a category.
    return Slope(input=index, centre=centre, spread=1.0)
