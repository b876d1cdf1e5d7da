"""Evaluate a regression's likelihood on one site's rows, for any design matrix [width, n] and coefficients."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterator

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.statistics.fits.basis import BLOCK_ROWS
from fedbus.statistics.fits.likelihoods.derivatives import Derivatives
from fedbus.statistics.fits.likelihoods.risk_sets import PartialLikelihood, RiskSets
from fedbus.statistics.fits.likelihoods.row_support import Support
from fedbus.statistics.fits.likelihoods.row_terms import weighted_squares
from fedbus.statistics.studies.models.families import RowFamily
from fedbus.statistics.studies.models.rows import RegressionRows
from fedbus.statistics.studies.models.state import Scale
from fedbus.statistics.studies.models.variants import TIME_POWERS

_TIED = 1.5e-8
"""As in R, times are tied if they differ by a smaller share. Rounding separates 0.3 - 0.1 from 0.2."""
_UNSCALED = Scale()


class Likelihood:
    """The outcomes, offsets and risk sets of some rows.

    Args:
        is_crude: whether to ignore the regression's strata and the site's own intercept.
        scale, mean_offset: those of ``Pooled``.

    Attributes:
        is_flat: whether no coefficient changes the likelihood. It then has only sums of 0, and cannot be evaluated.
    """

    def __init__(
        self, rows: RegressionRows, *, is_crude: bool = False, scale: Scale = _UNSCALED, mean_offset: float = 0.0
    ) -> None:
        self.rows = rows
        self.scale = scale
        self.outcome = rows.outcome
        self.offset = rows.offset - mean_offset
        if rows.family.is_least_squares:
            self.outcome = (rows.outcome - rows.offset - scale.centre) / scale.spread
            self.offset = np.zeros(len(rows))
        self.has_own_intercept = rows.regression.has_site_intercepts and not is_crude
        self.is_flat = len(rows) == 0
        if self.has_own_intercept or not rows.family.has_intercept:
            self.is_flat = rows.family.has_no_estimate(len(rows), rows.events.sum())
        self.strata = list(_strata(rows, is_crude=is_crude)) if rows.regression.event else []

    def at(self, design: Floats, coefficients: Floats, *, is_start: bool = False) -> Evaluation:
        """Evaluate it. A shared intercept needs a column of ones."""
        predictors = coefficients @ design + self.offset
        if isinstance(self.rows.family, RowFamily):
            return _OfRows(self, self.rows.family, design, predictors, is_start=is_start)
        return _OfRiskSets(self, design, predictors)


def _strata(rows: RegressionRows, *, is_crude: bool) -> Iterator[RiskSets]:
    """Yield the risk sets of each stratum that has an event."""
    distinct, time_of_row = np.unique(rows.outcome, return_inverse=True)
    is_later = np.diff(distinct, prepend=0.0) > _TIED * distinct
    ranks = is_later.cumsum(dtype=np.float64)[time_of_row]
    cells = rows.cells(() if is_crude else rows.regression.strata)
    for cell in np.unique(cells[rows.events > 0]):
        yield RiskSets(ranks, rows.events, np.flatnonzero(cells == cell))


class Evaluation(ABC):
    """A likelihood on one site's rows at fixed coefficients, from which the sums of a round follow."""

    def __init__(self, rows: RegressionRows, design: Floats, predictors: Floats, weights: Floats) -> None:
        self._rows = rows
        self._design = design
        self._predictors = predictors
        self._weights = weights

    def support(self) -> Support:
        """Return on how many patients the sums rest."""
        support = Support()
        # In least squares, no predictor changes a weight, so none is extreme.
        predictors = np.zeros(len(self._rows)) if self._rows.family.is_least_squares else self._predictors
        if self._rows.counts_persons:
            support.add(self._weights[None], predictors[None], self._rows.persons)
        else:
            support.add(self._rows.by_patient(self._weights)[None], predictors[None])
        return support

    def score_products(self) -> Floats:
        """Return the middle of the sandwich estimator: the sum of the outer products of the patients' scores."""
        scores = np.empty((len(self._design), self._rows.patients()))
        for column in range(len(scores)):
            scores[column] = self._rows.by_patient(self._scores(column))
        return scores @ scores.T

    @abstractmethod
    def derivatives(self) -> Derivatives:
        """Return the sums of a Newton step."""

    @abstractmethod
    def checks(self) -> Floats:
        """Return the sums that test the family's assumption."""

    @abstractmethod
    def _scores(self, column: int) -> Floats:
        """Return each row's share in one column's gradient."""


class _OfRows(Evaluation):
    """Profiles out a site's own intercept: it solves for it, and centres each column on its weighted mean."""

    def __init__(
        self, likelihood: Likelihood, family: RowFamily, design: Floats, predictors: Floats, *, is_start: bool
    ) -> None:
        if likelihood.has_own_intercept:
            predictors = predictors + family.own_intercept(predictors, likelihood.outcome)
        terms_at = family.starting_terms if is_start else family.terms
        self._terms = terms_at(predictors, likelihood.outcome)
        weights = self._terms.weights
        self._centres = np.zeros(len(design))
        if likelihood.has_own_intercept and weights.any():
            self._centres = design @ weights / weights.sum()
        super().__init__(likelihood.rows, design, predictors, weights)

    def derivatives(self) -> Derivatives:
        total = Derivatives.zeros(len(self._design))
        total.deviance = self._terms.deviance
        for first in range(0, len(self._rows), BLOCK_ROWS):
            block = slice(first, first + BLOCK_ROWS)
            design = self._design[:, block] - self._centres[:, None]
            total.gradient += design @ self._terms.residuals[block]
            total.hessian += weighted_squares(design, self._weights[block])
        return total

    def checks(self) -> Floats:
        """Return Pearson's χ²."""
        has_weight = self._weights > 0
        return np.array([(self._terms.residuals[has_weight] ** 2 / self._weights[has_weight]).sum()])

    def _scores(self, column: int) -> Floats:
        return np.asarray((self._design[column] - self._centres[column]) * self._terms.residuals)


class _OfRiskSets(Evaluation):
    def __init__(self, likelihood: Likelihood, design: Floats, predictors: Floats) -> None:
        self._scale = likelihood.scale
        self._strata = [PartialLikelihood(sets, predictors) for sets in likelihood.strata]
        weights = np.zeros(len(predictors))
        for stratum in self._strata:
            weights[stratum.sets.order] = stratum.expected_events
        super().__init__(likelihood.rows, design, predictors, weights)

    def derivatives(self, time_weights: Floats | None = None) -> Derivatives:
        width = len(self._design)
        total = Derivatives.zeros(width)
        for stratum in self._strata:
            total += stratum.derivatives(lambda block: self._design.take(block, axis=1), width, time_weights)
        return total

    def checks(self) -> Floats:
        """Return the packed derivatives for each of ``TIME_POWERS``."""
        times = (self._rows.outcome - self._scale.centre) / self._scale.spread
        return np.concatenate([self.derivatives(times**power).packed() for power in TIME_POWERS])

    def _scores(self, column: int) -> Floats:
        scores = np.zeros(len(self._rows))
        for stratum in self._strata:
            scores[stratum.sets.order] = stratum.score_residuals(self._design[column])
        return scores
