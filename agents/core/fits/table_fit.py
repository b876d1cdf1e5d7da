"""Lead a fit of a table from the description of its rows, through Newton steps, to its result."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Sequence
from decimal import Decimal

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.fits import failures
from fedbus.agents.core.fits.algebra import SingularError, quadratic
from fedbus.agents.core.fits.basis import Basis, Term
from fedbus.agents.core.fits.derivatives import Derivatives, packed_length
from fedbus.agents.core.fits.description import Description, description_length
from fedbus.agents.core.fits.effects import effects_of
from fedbus.agents.core.fits.families import family_of
from fedbus.agents.core.fits.interface import Fit, FitFailedError, Floats, Solved
from fedbus.agents.core.fits.model import Origin, TableModel, read_model
from fedbus.agents.core.fits.newton import Step, newton_step
from fedbus.agents.core.fits.notes import notes_on, predicted_in_words
from fedbus.agents.core.fits.owner import Owner
from fedbus.agents.core.fits.study import Rows, Study
from fedbus.agents.core.schemas.fits import MAX_ATTEMPTS, MAX_STEPS, FitName, FitResult

_WORSE = 1 + 1e-6
"""A step has overshot if it multiplies the penalised deviance by more. Less can be rounding."""


class TableFit(Fit[Owner]):
    """The steps that the linear and the additive model share.

    Attributes:
        has_curves: whether numbers get curves. Owners then count their numbers on grids.
        is_for_estimates: whether the estimates are its purpose. It then uses all complete rows, also those that a site
            holds out. A fit for predictions uses the training rows, with their gaps.
    """

    name: FitName
    has_curves: bool
    is_for_estimates: bool

    @abstractmethod
    def fewest_coefficients(self, study: Study) -> int:
        """Return the number of coefficients that the schema demands, whatever the rows are."""

    @abstractmethod
    def title(self, study: Study) -> str:
        """Return the name of the model, such as "Logistic regression"."""

    @abstractmethod
    def _method(self, study: Study) -> str:
        """Return sentences on how the estimates and their intervals are computed."""

    @abstractmethod
    def _terms(self, description: Description) -> list[Term]:
        """Return the terms for these rows. Raise FitFailedError if the rows allow no model."""

    @abstractmethod
    def _has_converged(self, model: TableModel, step: Step) -> bool:
        """Return whether the model after this step is the result."""

    def _smoothed(self, model: TableModel, sums: Derivatives, rows: int) -> TableModel:
        """Return the model with the weights of its penalties for the next step."""
        return model

    def _penalty(self, model: TableModel) -> Floats:
        """Return the matrix whose quadratic form is added to the deviance."""
        return np.zeros((len(model.coefficients),) * 2)

    def _allowance(self, step: Step) -> Floats:
        """Return how far each coefficient may move: see ``Step.damped``."""
        return np.ones(len(step.change))

    # The owners

    def are_usable(self, rows: Rows) -> NDArray[np.bool]:
        """Return for each row whether it has all the values that the fit needs."""
        needed = rows.columns if self.is_for_estimates else rows.labels[None]
        return np.asarray(~np.isnan(needed).any(axis=0))

    def owner_of(self, rows: Rows) -> Owner:
        """Return an owner of these rows that has no rules."""
        is_usable = self.are_usable(rows)
        return Owner(rows[is_usable], rows[~is_usable], has_grids=self.has_curves)

    def sums(self, examples: Owner, model: bytes) -> Floats:
        """Return what an owner answers to a model."""
        return examples.answer(read_model(model))

    # The aggregator

    def start(self, study: Study) -> Solved:
        """Return the base model. Raise FitFailedError if the study is too large."""
        failures.check_size(study, self.fewest_coefficients(study))
        return self._solved(TableModel(fit=self.name, study=study))

    def solve(self, total: Floats, model: bytes, absent: Sequence[str]) -> Solved:
        """Return the next model. A step needs the same rows as the one before, or else the fit begins again."""
        parent = read_model(model).model_copy(update={"absent": tuple(absent)})
        description = Description.unpacked(total, parent.study, has_grids=self.has_curves)
        has_same_rows = description.digest == parent.rows_digest
        if description.totals.refusing > parent.refusing:
            parent = parent.model_copy(update={"suspect": failures.strongest_column(parent, parent.vector)})
            # A site with masks keeps its rows in the description, and spoils the sums of the step.
            if has_same_rows or description.totals.refusing >= description.totals.owners:
                raise failures.refused(parent)
        parent = parent.model_copy(update={"refusing": description.totals.refusing})
        if not has_same_rows:
            return self._solved(self._begun(parent, description))
        size = len(parent.coefficients)
        sums = Derivatives.unpacked(total[-packed_length(size) :], size)
        try:
            return self._stepped(parent, description, sums)
        except SingularError as error:
            raise failures.singular(parent, sums, error.index) from None

    def _solved(self, model: TableModel) -> Solved:
        length = description_length(model.study, has_grids=self.has_curves)
        if model.basis is not None:
            length += packed_length(len(model.coefficients))
        return Solved(model.to_bytes(), length)

    def _begun(self, parent: TableModel, description: Description) -> TableModel:
        """Return the first model for these rows, which predicts the same for all of them."""
        study = parent.study
        if parent.attempt == MAX_ATTEMPTS:
            raise failures.refused(parent) if parent.suspect else failures.restless()
        failures.check_rows(description)
        basis = Basis(has_intercept=family_of(study).has_intercept, terms=tuple(self._terms(description)))
        if not basis.terms:
            raise FitFailedError("no input differs between the rows; add other columns")
        coefficients = np.zeros((study.outputs, basis.width))
        failures.check_size(study, coefficients.size)
        if study.label.levels:
            coefficients[:, 0] = _log_odds(description.label.counts)
        fresh = {"attempt": parent.attempt + 1, "steps": 0, "smoothing": {}, "origin": None}
        model = parent.model_copy(update={**fresh, "rows_digest": description.digest, "basis": basis})
        return model.with_vector(coefficients.ravel())

    def _stepped(self, parent: TableModel, description: Description, sums: Derivatives) -> Solved:
        model = parent.model_copy(update={"steps": parent.steps + 1})
        if model.origin and self._has_overshot(model, model.origin, sums):
            change = (np.array(model.origin.coefficients) - model.vector) / 2
        else:
            model = self._smoothed(model, sums, description.totals.rows)
            step = newton_step(sums, model.vector, self._penalty(model))
            shared = sums.packed().tolist() if self.is_for_estimates else []
            origin = Origin(coefficients=model.coefficients, deviance=sums.deviance, derivatives=tuple(shared))
            model = model.model_copy(update={"origin": origin})
            if family_of(model.study).is_least_squares or self._has_converged(model, step):
                return self._finished(model.with_vector(model.vector + step.change), description, step)
            change = step.damped(self._allowance(step))
        if model.steps >= MAX_STEPS:
            raise failures.diverging(model, failures.strongest_column(model, change))
        return self._solved(model.with_vector(model.vector + change))

    def _has_overshot(self, model: TableModel, origin: Origin, sums: Derivatives) -> bool:
        penalty = self._penalty(model)
        before = origin.deviance + quadratic(penalty, np.array(origin.coefficients))
        after = sums.deviance + quadratic(penalty, model.vector)
        return after > _WORSE * before

    def _finished(self, model: TableModel, description: Description, step: Step) -> Solved:
        study = model.study
        result = FitResult(
            title=f"{self.title(study)} of {study.label.name}",
            method=self._method(study),
            family=study.family,
            classes=study.label.levels,
            ratio=family_of(study).ratio,
            predicts=predicted_in_words(study),
            description=description.for_report(),
            effects=tuple(effects_of(model, description, step)),
            notes=tuple(notes_on(model, description)),
        )
        return Solved(model.model_copy(update={"has_converged": True}).to_bytes(), result=result)


def _log_odds(counts: Floats) -> list[float]:
    """Return the log-odds of each class against the first. Half a row more keeps those of an empty class finite."""
    # Unlike that of a float, the logarithm of a decimal has the same digits on every machine.
    return [float(Decimal((count + 0.5) / (counts[0] + 0.5)).ln()) for count in counts[1:]]
