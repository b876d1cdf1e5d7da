"""Fit a generalised additive model: a curve for each number, a flag for its gaps, and an effect for each category.

A *gap* is a missing value. ``TableFit`` takes one Newton step in each round, from the sums that the sites send. This
subclass supplies the terms, the penalty and the rule for the end. A site *refuses* a step whose sums would rest on too
few of its rows.
"""

from __future__ import annotations

from collections.abc import Iterator

import numpy as np

from fedbus.agents.core.fits.basis import MAX_KNOTS, Curve, Levels, Term
from fedbus.agents.core.fits.derivatives import Derivatives
from fedbus.agents.core.fits.description import Description
from fedbus.agents.core.fits.families import family_of
from fedbus.agents.core.fits.interface import FitFailedError, Floats, Solved
from fedbus.agents.core.fits.knots import grid_of, knots_of
from fedbus.agents.core.fits.model import Origin, TableModel
from fedbus.agents.core.fits.newton import Step, newton_step
from fedbus.agents.core.fits.smoothing import Penalties
from fedbus.agents.core.fits.study import Study
from fedbus.agents.core.fits.table_fit import TableFit
from fedbus.agents.core.schemas.fits import MAX_STEPS
from fedbus.data.wording import quoted

_USUAL_COEFFICIENTS = 600
"""A wide table gets fewer knots, so that it has at most so many coefficients. An update then has 1.5 MB."""
_FEWEST_KNOTS = 2
_SMOOTHING_STEPS = 5
"""The first steps also choose the smoothing. The later ones keep it, so that they have a fixed goal."""
_SMOOTHING_UPDATES = 20
"""Updates of the smoothing in all these steps together. They need no round, but each inverts the Hessian."""
_LAST_STEP = MAX_STEPS - 1
"""The step after which the fit ends anyway. One more is left in case that this one overshoots."""
_SMALL_GAIN = 0.05
"""A smaller fall of the deviance is far within chance, and the step after it would gain about its square."""


class AdditiveFit(TableFit):
    """Chooses its knots and its smoothing from the sums, so it has nothing to tune."""

    name = "additive"
    has_curves = True
    is_for_estimates = False

    def start(self, study: Study) -> Solved:
        """Return the base model. Raise FitFailedError if the study is too large, or has survival times."""
        if study.event:
            raise FitFailedError(
                "the additive model predicts classes and quantities, and the schema has survival times",
                hint="use `sources.model=linear`, which is Cox's model",
            )
        return super().start(study)

    def fewest_coefficients(self, study: Study) -> int:
        """Return the number of coefficients if each curve is a straight line, and no row has a gap or "other"."""
        widths = [max(_FEWEST_KNOTS, len(variable.levels) - 1) for variable in study.inputs]
        return study.outputs * (1 + sum(widths))

    def title(self, study: Study) -> str:
        """Return the name of the model."""
        return "Additive model"

    def _method(self, description: Description) -> str:
        study = description.study
        reference = f" The reference class is {quoted(study.label.levels[0])}." if study.label.levels else ""
        return (
            f"Penalised {'logistic regression' if study.label.levels else 'least squares'} on the training rows, with "
            f"a linear spline of up to {MAX_KNOTS} knots for each number and a flag for its gaps.{reference} The "
            "Fellner-Schall method chose the penalties. Intervals are pointwise Bayesian credible intervals. "
            "Penalised estimates have no p-values."
        )

    def _terms(self, description: Description) -> list[Term]:
        for knots in range(MAX_KNOTS, _FEWEST_KNOTS - 1, -1):
            terms = list(_terms_with(knots, description))
            width = 1 + sum(term.width for term in terms)
            if width * description.study.outputs <= _USUAL_COEFFICIENTS:
                break
        return terms

    def _smoothed(self, model: TableModel, sums: Derivatives, rows: int) -> TableModel:
        if model.steps > _SMOOTHING_STEPS:
            return model
        is_only_step = family_of(model.study).is_least_squares
        penalties = Penalties(model)
        weights = model.smoothing or penalties.first_weights
        for _ in range(_SMOOTHING_UPDATES if is_only_step else _SMOOTHING_UPDATES // _SMOOTHING_STEPS):
            step = newton_step(sums, model.vector, penalties.matrix(weights))
            variance = step.residual_variance(rows) if is_only_step else 1.0
            weights = penalties.updated(weights, model.vector + step.change, step.covariance, variance)
        return model.model_copy(update={"smoothing": weights})

    def _penalty(self, model: TableModel) -> Floats:
        return Penalties(model).matrix(model.smoothing)

    def _stepped_back(self, model: TableModel, origin: Origin) -> TableModel:
        """Go back all the way if the next step is the last one, because all sites have answered that model."""
        if model.refusals or model.steps + 1 >= _LAST_STEP:
            return model.with_vector(np.array(origin.coefficients))
        return model.halfway_to(origin)

    def _settles(self, model: TableModel) -> bool:
        """Accept an early end. Classes that are easy to tell apart cause it, and the model predicts them well."""
        return model.refusals > 0 or model.steps >= _LAST_STEP

    def _has_converged(self, model: TableModel, step: Step) -> bool:
        return step.gain < _SMALL_GAIN


def _terms_with(most_knots: int, description: Description) -> Iterator[Term]:
    """Yield a term for each input that differs between the rows."""
    for index, tally in enumerate(description.inputs):
        variable = tally.variable
        has_gaps = tally.filled < description.totals.rows
        if not tally.filled:
            continue
        term: Term
        if variable.levels:
            levels = tally.present_levels + ([len(variable.levels)] if has_gaps else [])
            term = Levels(input=index, levels=tuple(levels), reference=levels[0])
        else:
            knots, median = knots_of(grid_of(variable), tally.counts, most_knots)
            term = Curve(input=index, knots=knots, median=median, has_flag=has_gaps)
        if term.width > 1:
            yield term
