"""Fit a generalised additive model.

A numeric input gets a linear spline and a flag for its missing values. A categorical input gets an effect for each
level.

There are no trees and no pairs of columns, because sites would have to send sums for cells with too few rows.
``benchmarks/fits/pairs.py`` measures what pairs would gain.
"""

from __future__ import annotations

from collections.abc import Iterator

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.agents.core.schemas.fits import MAX_STEPS
from fedbus.data.wording import quoted
from fedbus.statistics.fits.basis import MAX_KNOTS, Curve, Levels, Term
from fedbus.statistics.fits.description import Description
from fedbus.statistics.fits.families import family_of
from fedbus.statistics.fits.formula import Formula
from fedbus.statistics.fits.interface import FitFailedError, Solved
from fedbus.statistics.fits.knots import grid_of, knots_of
from fedbus.statistics.fits.likelihoods.derivatives import Derivatives
from fedbus.statistics.fits.model import StepOrigin, TableModel
from fedbus.statistics.fits.newton import NewtonStep, newton_step
from fedbus.statistics.fits.smoothing import Penalties
from fedbus.statistics.fits.step_sums import StepTotal
from fedbus.statistics.fits.table_fit import TableFit

_USUAL_COEFFICIENTS = 600
"""A wide table gets fewer knots, so that it has at most this many coefficients. An update then has 1.5 MB."""
_FEWEST_KNOTS = 2
_SMOOTHING_STEPS = 5
"""Up to this many steps also tune the weights of the penalties. Later ones keep them, for a fixed objective."""
_SMOOTHING_UPDATES = 20
"""How often the weights are updated in all these steps together. The server does that without asking the sites, but has
to invert the Hessian each time."""
_LAST_STEP = MAX_STEPS - 1
"""The step after which the fit ends anyway. One more is left in case that this one overshoots."""
_SMALL_GAIN = 0.05
"""The fit has converged once a step is expected to lower the deviance by less. Such a change is far within chance, and
the next one would be about its square, because Newton's method converges quadratically."""


class AdditiveFit(TableFit):
    """Chooses its knots and its smoothing from the sums, so it has nothing to tune."""

    name = "additive"
    has_curves = True
    is_for_estimates = False

    def start(self, formula: Formula) -> Solved:
        """Return the base model. Raise FitFailedError if the formula is too large, or its family has no curves."""
        if refusal := family_of(formula).against_curves:
            raise FitFailedError(refusal.message, hint=refusal.hint)
        return super().start(formula)

    def fewest_coefficients(self, formula: Formula) -> int:
        """Return the number of coefficients if each curve is a straight line, and no row has a missing value.

        One level of each categorical input is not counted, because the catch-all category "other" may have no rows.
        """
        widths = [max(_FEWEST_KNOTS, len(variable.levels) - 1) for variable in formula.inputs]
        return formula.outputs * (1 + sum(widths))

    def title(self, formula: Formula) -> str:
        """Return the name of the model."""
        return "Additive model"

    def _method(self, description: Description) -> str:
        formula = description.formula
        reference = f" The reference class is {quoted(formula.label.levels[0])}." if formula.label.levels else ""
        return (
            f"Penalised {family_of(formula).name} on the training rows, with "
            f"a linear spline of up to {MAX_KNOTS} knots for each number and a flag for missing values.{reference} The "
            "Fellner-Schall method chose the penalties. Intervals are pointwise Bayesian credible intervals. "
            "Penalised estimates have no p-values."
        )

    def _terms(self, description: Description) -> list[Term]:
        """Return the terms before the first step, with as many knots as ``_most_coefficients`` allows."""
        for knots in range(MAX_KNOTS, _FEWEST_KNOTS - 1, -1):
            terms = list(_terms_with(knots, description))
            width = 1 + sum(term.width for term in terms)
            if width * description.formula.outputs <= self._most_coefficients(description):
                break
        return terms

    def _most_coefficients(self, description: Description) -> int:
        return _USUAL_COEFFICIENTS

    def _smoothed(self, model: TableModel, sums: Derivatives, rows: int) -> TableModel:
        """Return the model with new weights of its roughness penalties, by the Fellner-Schall method."""
        if model.steps > _SMOOTHING_STEPS:
            return model
        # Least squares is solved in a single step, which therefore gets all updates of the weights.
        is_only_step = family_of(model.formula).is_least_squares
        penalties = Penalties(model)
        weights = model.smoothing or penalties.first_weights
        updates = _SMOOTHING_UPDATES if is_only_step else _SMOOTHING_UPDATES // _SMOOTHING_STEPS
        for _ in range(updates):
            step = newton_step(sums, model.vector, penalties.matrix(weights))
            # Logistic regression has no variance to estimate, because its dispersion is always 1.
            variance = step.residual_variance(rows) if is_only_step else 1.0
            weights = penalties.updated(weights, model.vector + step.change, step.covariance, variance)
        return model.model_copy(update={"smoothing": weights})

    def _penalty(self, model: TableModel) -> Floats:
        return Penalties(model).matrix(model.smoothing)

    def _stepped_back(self, model: TableModel, origin: StepOrigin) -> TableModel:
        """Return the model to try after the step from the coefficients ``origin`` has overshot, or was refused.

        The step is usually halved. But after a refusal, or at the limit of steps, ``_settles`` ends the fit in the next
        round. That round must give usable sums, so it repeats the origin, for which every site has sent sums before.
        """
        if model.refusals or model.steps + 1 >= _LAST_STEP:
            return model.with_vector(np.array(origin.coefficients))
        return model.halfway_to(origin)

    def _settles(self, model: TableModel) -> bool:
        """Return whether to end the fit with this step although it has not converged.

        Refusals and slow convergence both occur when the classes are nearly separable, because the coefficients then
        keep growing and few rows keep any weight. Such a model already predicts well, so the fit ends without an error.
        """
        return model.refusals > 0 or model.steps >= _LAST_STEP

    def _has_converged(self, model: TableModel, step: NewtonStep) -> bool:
        return step.gain < _SMALL_GAIN


class UnreportedAdditiveFit(AdditiveFit):
    """Finds the same model, but computes no report. The report's intervals need scipy, which sites do not install."""

    def _finished(
        self, model: TableModel, description: Description, step: NewtonStep, total: StepTotal, *notes: str
    ) -> Solved:
        return Solved(model.model_copy(update={"has_converged": True}).to_bytes())


def _terms_with(most_knots: int, description: Description) -> Iterator[Term]:
    """Yield a term for each input that differs between the rows."""
    for index, tally in enumerate(description.inputs):
        variable = tally.variable
        has_missing = tally.filled < description.totals.rows
        if not tally.filled:
            continue
        term: Term
        if variable.levels:
            missing_level = len(variable.levels)  # Missing values count as one more category, after the real ones.
            levels = tally.present_levels + ([missing_level] if has_missing else [])
            term = Levels(input=index, levels=tuple(levels), reference=levels[0])
        else:
            knots, median = knots_of(grid_of(variable), tally.counts, most_knots)
            term = Curve(input=index, knots=knots, median=median, has_flag=has_missing)
        # A term with a single column is the same in all rows, and would only repeat the intercept.
        if term.width > 1:
            yield term
