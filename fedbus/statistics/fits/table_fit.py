"""Fit a regression to a table whose rows are spread over several contributors, with one Newton step in each round.

``start`` makes a model without terms. In round 1, the contributors send a ``Description``, from which the server
chooses the terms. In each later round, they also send the gradient and the Hessian at the current coefficients.
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Collection, Sequence

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.algebra import SingularError, quadratic
from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.agents.core.learning.threads import one_thread
from fedbus.agents.core.schemas.fits import MAX_ATTEMPTS, MAX_STEPS, FitAnswer, FitName, FitResult
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.statistics.fits.basis import Basis, Term
from fedbus.statistics.fits.contributor import Contributor
from fedbus.statistics.fits.description import Description, description_length
from fedbus.statistics.fits.families import family_of
from fedbus.statistics.fits.formula import Formula, Rows
from fedbus.statistics.fits.interface import Fit, FitFailedError, Solved
from fedbus.statistics.fits.likelihoods.derivatives import Derivatives
from fedbus.statistics.fits.model import StepOrigin, TableModel, read_model
from fedbus.statistics.fits.newton import NewtonStep, newton_step
from fedbus.statistics.fits.results import failures
from fedbus.statistics.fits.results.effects import effects_of
from fedbus.statistics.fits.results.notes import methods_of, notes_on
from fedbus.statistics.fits.step_sums import StepTotal, step_length

_WORSE = 1 + 1e-6
"""A step has overshot if it multiplies the penalised deviance by more. Less can be rounding."""
_MOST_REFUSALS = 2
"""Refused steps that an attempt survives. A few can come from overshooting. More suggest that a site would refuse the
optimum too."""


class TableFit(Fit[Contributor]):
    """The steps that the linear and the additive model share.

    Attributes:
        has_curves: whether numeric inputs get splines. Contributors then send histograms, which place the knots.
        is_for_estimates: whether the coefficients are the fit's purpose. It then uses all complete rows, also those
            that a site holds out. A fit for predictions uses the training rows, also those with missing inputs.
    """

    name: FitName
    has_curves: bool
    is_for_estimates: bool
    _has_site_intercepts = False
    _is_clustered = False

    def at_sites(self, config: RunConfig, answers: Collection[FitAnswer]) -> TableFit:
        """Return the fit for a run whose sites have given these answers."""
        return self

    @abstractmethod
    def fewest_coefficients(self, formula: Formula) -> int:
        """Return the number of coefficients that the schema demands, whatever the rows are."""

    @abstractmethod
    def title(self, formula: Formula) -> str:
        """Return the name of the model, such as "Logistic regression"."""

    @abstractmethod
    def _method(self, description: Description) -> str:
        """Return sentences on how the estimates and their intervals are computed."""

    @abstractmethod
    def _terms(self, description: Description) -> list[Term]:
        """Return the terms for these rows. Raise FitFailedError if the rows allow no model."""

    @abstractmethod
    def _has_converged(self, model: TableModel, step: NewtonStep) -> bool:
        """Return whether the model after this step is the result."""

    @abstractmethod
    def _stepped_back(self, model: TableModel, origin: StepOrigin) -> TableModel:
        """Return the model to try after one that has overshot, or that a site has refused."""

    def _settles(self, model: TableModel) -> bool:
        """Return whether the model after this step is good enough, although the fit has not converged."""
        return False

    def _estimable(self, model: TableModel, description: Description, total: StepTotal) -> TableModel:
        """Return a model without steps, or a simpler one if its first sums show that the rows cannot determine it."""
        return model

    def _smoothed(self, model: TableModel, sums: Derivatives, rows: int) -> TableModel:
        """Return the model with the weights of its penalties for the next step."""
        return model

    def _penalty(self, model: TableModel) -> Floats:
        """Return the matrix whose quadratic form is added to the deviance."""
        return np.zeros((len(model.coefficients),) * 2)

    def _allowance(self, step: NewtonStep) -> Floats:
        """Return a factor for each coefficient that scales how far ``NewtonStep.damped`` lets it move in one step."""
        return np.ones(len(step.change))

    # The contributors

    def are_usable(self, rows: Rows) -> NDArray[np.bool]:
        """Return for each row whether it has all the values that the fit needs."""
        needed = rows.columns if self.is_for_estimates else rows.labels[None]
        return np.asarray(~np.isnan(needed).any(axis=0))

    def contributor_of(self, rows: Rows) -> Contributor:
        """Return the object that computes the sums over these rows. It has no privacy rules, and so never refuses."""
        is_usable = self.are_usable(rows)
        return Contributor(rows[is_usable], rows[~is_usable], has_grids=self.has_curves)

    @one_thread()
    def sums(self, examples: Contributor, model: bytes) -> Floats:
        """Return a contributor's update: its description, followed by its derivatives once the model has terms."""
        return examples.sums_at(read_model(model))

    # The aggregator

    def start(self, formula: Formula) -> Solved:
        """Return the base model. Raise FitFailedError if it is too large."""
        failures.check_size(formula, self.fewest_coefficients(formula))
        return self.asking_for(TableModel(fit=self.name, formula=formula))

    @one_thread()
    def solve(self, total: Floats, model: bytes, absent: Sequence[str]) -> Solved:
        """Return the next model. A step needs the same rows as the one before, or else the fit begins again."""
        parent = read_model(model).model_copy(update={"absent": tuple(absent)})
        description = Description.unpacked(total, parent.formula, has_grids=self.has_curves)
        if description.digest != parent.rows_digest:
            # Either the rows have changed and the fit begins again, or this is round 1, whose model has no digest.
            first_model = self._begun(parent, description)
            return self.asking_for(first_model)._replace(begins_again=parent.attempt > 0)
        step_total = StepTotal.unpacked(total, parent)
        try:
            return self._stepped(parent, description, step_total)
        except SingularError as error:
            raise failures.singular(parent, step_total.sent, error.index) from None

    def asking_for(self, model: TableModel) -> Solved:
        """Return an unfinished model together with the number of values that each contributor must send for it."""
        length = description_length(model.formula, has_grids=self.has_curves)
        return Solved(model.to_bytes(), length + step_length(model))

    def _begun(self, parent: TableModel, description: Description) -> TableModel:
        """Return the first model for these rows, which predicts the same for all of them."""
        formula = parent.formula
        if parent.attempt == MAX_ATTEMPTS:
            raise failures.restless()
        failures.check_rows(description)
        has_intercept = family_of(formula).has_intercept
        grouping = parent.grouping
        has_site_intercepts = grouping.has_intercepts if grouping else self._has_site_intercepts
        basis = Basis(
            has_intercept=has_intercept,
            terms=tuple(self._terms(description)),
            has_site_intercepts=has_intercept and has_site_intercepts,
        )
        if not basis.terms:
            raise FitFailedError("no covariate differs between the rows; add other columns")
        coefficients = np.zeros((formula.outputs, basis.width))
        failures.check_size(formula, coefficients.size)
        coefficients[:, 0] = family_of(formula).first_intercepts(description)
        return TableModel(
            fit=self.name,
            formula=formula,
            attempt=parent.attempt + 1,
            is_counted=parent.is_counted,
            persons=parent.persons,
            rows_digest=description.digest,
            absent=parent.absent,
            is_clustered=grouping.is_clustered if grouping else self._is_clustered,
            grouping=grouping,
            basis=basis,
            coefficients=tuple(coefficients.ravel().tolist()),
        )

    def _stepped(self, parent: TableModel, description: Description, total: StepTotal) -> Solved:
        """Return the model after a Newton step. Go back instead if the last one has overshot, or was refused.

        The ``total`` was computed at the coefficients ``parent.vector``.
        """
        model = parent.model_copy(update={"steps": parent.steps + 1})
        if description.totals.refusing:
            # At least one site has refused, so the sums are incomplete. The first model has no origin to go back to.
            model = model.model_copy(update={"refusals": model.refusals + 1})
            if model.origin is None or model.refusals > _MOST_REFUSALS or model.steps >= MAX_STEPS:
                raise failures.refused(model, description.totals.refusing)
            return self.asking_for(self._stepped_back(model, model.origin))
        if model.origin is None and (simpler := self._estimable(model, description, total)) is not model:
            return self.asking_for(simpler)
        sums = total.derivatives()
        if model.origin and self._has_overshot(model, model.origin, sums):
            return self._continued(model, self._stepped_back(model, model.origin))

        model = self._smoothed(model, sums, description.totals.rows)
        step = newton_step(sums, model.vector, self._penalty(model))
        # A fit for estimates also uses the held-out rows, so scores on them would be too good. The model therefore
        # carries the pooled sums. A site subtracts its held-out rows from these, and scores the model that results.
        shared = total.sent.packed().tolist() if self.is_for_estimates else []
        origin = StepOrigin(coefficients=model.coefficients, deviance=sums.deviance, derivatives=tuple(shared))
        model = model.model_copy(update={"origin": origin})
        # For least squares, one full Newton step reaches the optimum. But clustered errors need the residuals there.
        is_exact = family_of(model.formula).is_least_squares
        needs_residuals = model.is_clustered and parent.origin is None
        if (is_exact and not needs_residuals) or self._has_converged(model, step):
            return self._finished(model.with_vector(model.vector + step.change), description, step, total)
        if is_exact:
            return self._continued(model, model.with_vector(model.vector + step.change))
        moved = model.with_vector(model.vector + step.damped(self._allowance(step)))
        if self._settles(model):
            return self._finished(moved, description, step, total, failures.early_end(model))
        return self._continued(model, moved)

    def _continued(self, model: TableModel, moved: TableModel) -> Solved:
        """Ask for the sums at the ``moved`` model, or raise FitFailedError if the attempt has no steps left."""
        if model.steps >= MAX_STEPS:
            raise failures.diverging(model, failures.strongest_column(model, moved.vector - model.vector))
        return self.asking_for(moved)

    def _has_overshot(self, model: TableModel, origin: StepOrigin, sums: Derivatives) -> bool:
        """Return whether the last step has raised the penalised deviance."""
        penalty = self._penalty(model)
        before = origin.deviance + quadratic(penalty, np.array(origin.coefficients))
        after = sums.deviance + quadratic(penalty, model.vector)
        return after > _WORSE * before

    def _finished(
        self, model: TableModel, description: Description, step: NewtonStep, total: StepTotal, *notes: str
    ) -> Solved:
        """Return the final model with its report: the effects of the inputs, and these notes before the usual ones."""
        formula = model.formula
        family = family_of(formula)
        result = FitResult(
            title=f"{self.title(formula)} of {family.outcome_in_words(description)}",
            method=" ".join([self._method(description), *methods_of(model, total)]),
            family=formula.family,
            classes=formula.label.levels,
            ratio=family.ratio,
            predicts=family.titles(formula).predicts,
            description=description.for_report(),
            effects=tuple(effects_of(model, description, step, total)),
            notes=(*notes, *notes_on(model, description, total.persons)),
        )
        return Solved(model.model_copy(update={"has_converged": True}).to_bytes(), result=result)
