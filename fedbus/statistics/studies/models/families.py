"""Define what differs between the families of a plan's models."""

from __future__ import annotations

import math
from abc import ABC, abstractmethod
from dataclasses import dataclass
from decimal import Decimal
from typing import NamedTuple

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.statistics.fits.clusters import cluster_correction
from fedbus.statistics.fits.likelihoods.row_terms import (
    RowTerms,
    least_squares_terms,
    logistic_intercept,
    logistic_terms,
    poisson_terms,
)
from fedbus.statistics.studies.plan import ModelFamily, Regression
from fedbus.statistics.studies.refusals import AnalysisRefusedError

RISK_RATIO = "risk ratio"
_ADDED_COUNT = 0.1
"""R's ``glm`` adds this to each count, so that its logarithm can be the first predictor."""


class CountSums(NamedTuple):
    """The total exposure, the log-likelihood at a deviance of 0, and whether a count is not whole."""

    exposure: float = 0.0
    saturated: float = 0.0
    has_fractions: bool = False


@dataclass(frozen=True, kw_only=True)
class PlanFamily:
    """A family with the words for its ``ratio``, its ``method`` and its ``clustered`` errors.

    Attributes:
        is_least_squares: whether the outcome is continuous, and not events.
        is_binary: whether the rows without an event matter as much as those with one.
        has_counts: whether the variance should equal the mean, and the offset is the logarithm of an exposure.
    """

    ratio: str
    method: str
    clustered: str
    is_least_squares: bool = False
    is_binary: bool = False
    has_counts: bool = False
    has_intercept: bool = True

    def check(self, outcomes: Floats, name: str) -> None:
        """Raise AnalysisRefusedError for an impossible outcome."""

    def count_sums(self, outcomes: Floats, offsets: Floats) -> CountSums:
        """Return the moments that only counts need."""
        return CountSums()

    def first_intercept(self, rows: float, events: float, exposure: float, mean_offset: float) -> float:
        """Return the intercept for centred offsets before the first step, with the same bits on every processor."""
        return 0.0

    def has_no_estimate(self, rows: float, events: float) -> bool:
        """Return whether some rows' own intercept would be infinite."""
        return events == 0

    def cluster_correction(self, patients: int, rows: int, residual_freedom: int) -> float:
        """Return the factor of the sandwich estimator."""
        return cluster_correction(
            patients, rows, residual_freedom, is_least_squares=self.is_least_squares, is_cox=not self.has_intercept
        )


class RowFamily(PlanFamily, ABC):
    """A family whose rows are independent."""

    @abstractmethod
    def terms(self, predictors: Floats, outcomes: Floats) -> RowTerms:
        """Return what each row adds to the likelihood."""

    def starting_terms(self, predictors: Floats, outcomes: Floats) -> RowTerms:
        """Return terms whose Newton step comes near the optimum from afar."""
        return self.terms(predictors, outcomes)

    @abstractmethod
    def own_intercept(self, predictors: Floats, outcomes: Floats) -> float:
        """Return the intercept with which the residuals add up to 0."""


class _Gaussian(RowFamily):
    def has_no_estimate(self, rows: float, events: float) -> bool:
        return rows == 0

    def terms(self, predictors: Floats, outcomes: Floats) -> RowTerms:
        return least_squares_terms(predictors, outcomes)

    def own_intercept(self, predictors: Floats, outcomes: Floats) -> float:
        return float((outcomes - predictors).mean())


class _Binomial(RowFamily):
    def first_intercept(self, rows: float, events: float, exposure: float, mean_offset: float) -> float:
        return float(Decimal(events / (rows - events)).ln())

    def has_no_estimate(self, rows: float, events: float) -> bool:
        return events in (0, rows)

    def terms(self, predictors: Floats, outcomes: Floats) -> RowTerms:
        deviance, means, residuals, weights = logistic_terms(predictors[None], outcomes)
        return RowTerms(deviance, means[0], residuals[0], weights[0])

    def own_intercept(self, predictors: Floats, outcomes: Floats) -> float:
        return logistic_intercept(predictors, outcomes)


class _Poisson(RowFamily):
    def check(self, outcomes: Floats, name: str) -> None:
        if (outcomes < 0).any():
            raise AnalysisRefusedError("negative_count", name)

    def count_sums(self, outcomes: Floats, offsets: Floats) -> CountSums:
        counts, rows = np.unique(outcomes[outcomes > 0], return_counts=True)
        log_factorials = np.array([math.lgamma(count + 1) for count in counts])
        saturated = rows @ (counts * np.log(counts) - counts - log_factorials)
        return CountSums(float(np.exp(offsets).sum()), float(saturated), bool((counts % 1).any()))

    def first_intercept(self, rows: float, events: float, exposure: float, mean_offset: float) -> float:
        return float(Decimal(events / exposure).ln()) + mean_offset

    def terms(self, predictors: Floats, outcomes: Floats) -> RowTerms:
        return poisson_terms(predictors, outcomes)

    def starting_terms(self, predictors: Floats, outcomes: Floats) -> RowTerms:
        """Expand the likelihood around the counts themselves. A usual step lowers a log-rate by at most 1."""
        log_counts = np.log(outcomes + _ADDED_COUNT)
        terms = self.terms(log_counts, outcomes)
        return terms._replace(residuals=terms.residuals + terms.weights * (log_counts - predictors))

    def own_intercept(self, predictors: Floats, outcomes: Floats) -> float:
        highest = predictors.max()
        return float(np.log(outcomes.sum() / np.exp(predictors - highest).sum()) - highest)


class _Cox(PlanFamily):
    def check(self, outcomes: Floats, name: str) -> None:
        if (outcomes < 0).any():
            raise AnalysisRefusedError("negative_time", name)


_SANDWICH = "used the sandwich estimator, multiplied by G / (G - 1) for G clusters"
FAMILIES: dict[ModelFamily, PlanFamily] = {
    "gaussian": _Gaussian(
        ratio="",
        method="Linear models were fitted by least squares, with intervals from Student's t distribution.",
        clustered=f"Linear models with clusters {_SANDWICH}, with the correction HC1 and G - 1 degrees of freedom.",
        is_least_squares=True,
    ),
    "binomial": _Binomial(
        ratio="odds ratio",
        method="Logistic models were fitted by maximum likelihood, with Wald intervals.",
        clustered=f"Logistic models with clusters {_SANDWICH}.",
        is_binary=True,
    ),
    "poisson": _Poisson(
        ratio="rate ratio",
        method="Poisson models were fitted by maximum likelihood, with Wald intervals.",
        clustered=f"Poisson models with clusters {_SANDWICH}.",
        has_counts=True,
    ),
    "cox": _Cox(
        ratio="hazard ratio",
        method="Cox models were stratified by site, with Efron's method for ties and Wald intervals.",
        clustered="Cox models with clusters used the robust variance of Lin and Wei.",
        has_intercept=False,
    ),
}


def may_model_risks(regression: Regression) -> bool:
    """Return whether a model gives risk ratios if all its outcomes are 0 or 1."""
    return FAMILIES[regression.family].has_counts and regression.offset is None
