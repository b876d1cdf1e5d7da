"""Define the scores of a validation. Each is the ratio of two totals, or a coefficient of a small model.

The AUC has only pairs within a site. Pairs across sites would need ranks among all rows, and a histogram that is fine
enough for these shows the predictions and outcomes of single rows.
"""

from __future__ import annotations

import math
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from functools import partial

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.bus.schemas.values import Frozen
from fedbus.statistics.fits.clusters import FEWEST_CLUSTERS
from fedbus.statistics.fits.likelihoods.concordance import pair_counts
from fedbus.statistics.studies.analysis import StepGuard
from fedbus.statistics.studies.comparisons.predictions import expected_outcomes, predictor_of
from fedbus.statistics.studies.models.analysis import ModelAnalysis
from fedbus.statistics.studies.models.families import FAMILIES
from fedbus.statistics.studies.models.likelihoods import Likelihood
from fedbus.statistics.studies.models.rows import RegressionRows
from fedbus.statistics.studies.models.state import ModelState
from fedbus.statistics.studies.plan import ModelEntry, PlanTerm, StudyPlan, ValidationEntry
from fedbus.statistics.studies.refusals import AnalysisRefusedError
from fedbus.statistics.studies.results.inference import Estimate, wald_estimate
from fedbus.statistics.studies.wide_sums import WIDTH, narrowed, widened

_TIED = 1e-13
"""Predictors tie if they differ by a smaller share of their usual size. Rounding separates 0.1 + 0.2 from 0.3."""
_SMALLEST_SQUARES = 1e-12
"""A smaller sum of squares arrives with too few digits for a variance."""
_RATIO_SUMS = 6


class ScoreState(Frozen):
    """A score's ``model``, or its ``ratio`` with the variance, or the kind of its ``refusal``."""

    model: ModelState = ModelState()
    ratio: tuple[float, float] | None = None
    refusal: str = ""


ScoreSums = Callable[[ScoreState, StepGuard], Floats]


class Score(ABC):
    """One figure of a validation. It advances like an ``Analysis``, and can be refused by itself."""

    first_state = ScoreState()

    def __init__(self, key: str, label: str, method: str) -> None:
        self.key = key
        self.label = label
        self.method = method

    @abstractmethod
    def at_site(self, rows: RegressionRows) -> ScoreSums:
        """Return the function that computes one site's sums."""

    @abstractmethod
    def sums_length(self, state: ScoreState) -> int:
        """Return the length of these sums, or 0 if the score is known."""

    @abstractmethod
    def advanced(self, state: ScoreState, total: Floats) -> ScoreState:
        """Return the next state."""

    @abstractmethod
    def estimate(self, state: ScoreState) -> Estimate:
        """Return the score with its interval."""


class _Coefficient(Score):
    """The last coefficient of a model."""

    def __init__(self, key: str, method: str, model: ModelAnalysis) -> None:
        super().__init__(key, f"Calibration {key}", method)
        self._model = model

    def at_site(self, rows: RegressionRows) -> ScoreSums:
        part = self._model.part_of(rows.frame)
        return lambda state, guard: part.sums(state.model, guard)

    def sums_length(self, state: ScoreState) -> int:
        return self._model.sums_length(state.model)

    def advanced(self, state: ScoreState, total: Floats) -> ScoreState:
        return ScoreState(model=self._model.advanced(state.model, total))

    def estimate(self, state: ScoreState) -> Estimate:
        return self._model.result(state.model, minimum=1).coefficients[-1].estimate


class _Ratio(Score):
    """A ratio of two totals, whose variance follows from each patient's influence on it."""

    highest = math.inf

    @abstractmethod
    def _fractions(self, rows: RegressionRows, guard: StepGuard) -> tuple[Floats, Floats]:
        """Return what each row adds to the numerator and to the denominator."""

    def _variance_factor(self, patients: float) -> float:
        return patients / (patients - 1)

    def at_site(self, rows: RegressionRows) -> ScoreSums:
        return partial(self._sums, rows)

    def _sums(self, rows: RegressionRows, state: ScoreState, guard: StepGuard) -> Floats:
        above, below = map(rows.by_patient, self._fractions(rows, guard))
        return widened(np.array([len(above), above.sum(), below.sum(), above @ above, above @ below, below @ below]))

    def sums_length(self, state: ScoreState) -> int:
        return 0 if state.ratio else WIDTH * _RATIO_SUMS

    def advanced(self, state: ScoreState, total: Floats) -> ScoreState:
        patients, above, below, above_squares, products, below_squares = narrowed(total).tolist()
        if patients < FEWEST_CLUSTERS:
            raise AnalysisRefusedError("few_clusters")
        self._check(above, below)
        if below_squares < _SMALLEST_SQUARES or (above and above_squares < _SMALLEST_SQUARES):
            raise AnalysisRefusedError("too_small")
        ratio = above / below
        # A patient's influence is (above - ratio * below) / total below. Expanded, its square needs no second round.
        squares = max(0.0, above_squares - 2 * ratio * products + ratio * ratio * below_squares)
        return ScoreState(ratio=(ratio, self._variance_factor(patients) * squares / (below * below)))

    def _check(self, above: float, below: float) -> None:
        """Raise AnalysisRefusedError if these totals give no score."""

    def estimate(self, state: ScoreState) -> Estimate:
        assert state.ratio is not None
        value, variance = state.ratio
        error = math.sqrt(variance)
        low, high = self._interval(value, error)
        return Estimate(value=value, standard_error=error, low=low, high=high)

    def _interval(self, value: float, error: float) -> tuple[float, float]:
        normal = wald_estimate(value, error)
        return max(0.0, normal.low), min(self.highest, normal.high)


class _Concordance(_Ratio):
    highest = 1.0

    def _fractions(self, rows: RegressionRows, guard: StepGuard) -> tuple[Floats, Floats]:
        risks = _ranks(rows.values(predictor_of(rows.regression)))
        if not rows.regression.event:
            # A higher outcome takes the place of an earlier event.
            pairs, scores = pair_counts(-rows.outcome, np.ones(len(rows)), risks)
            return scores, pairs
        pairs, scores = np.zeros((2, len(rows)))
        for sets in Likelihood(rows).strata:
            times = -sets.time_of_row.astype(np.float64)
            pairs[sets.order], scores[sets.order] = pair_counts(times, sets.events, risks[sets.order])
        return scores, pairs

    def _variance_factor(self, patients: float) -> float:
        """Return 2², because the totals have each pair twice, and a patient's absence would remove both."""
        return 4.0

    def _check(self, above: float, below: float) -> None:
        if not below:
            raise AnalysisRefusedError("no_pairs")


class _ConcordanceOfRates(_Concordance):
    """It is refused at once. An event can end the follow-up, so a good model can expect fewer in the rows with one."""

    first_state = ScoreState(refusal="exposure")


def _ranks(predictors: Floats) -> Floats:
    if not len(predictors):
        return predictors
    distinct, indices = np.unique(predictors, return_inverse=True)
    is_higher = np.diff(distinct, prepend=-np.inf) > _TIED * np.median(np.abs(distinct))
    return np.asarray(is_higher.cumsum(dtype=np.float64)[indices])


class _ObservedToExpected(_Ratio):
    def _fractions(self, rows: RegressionRows, guard: StepGuard) -> tuple[Floats, Floats]:
        return rows.outcome, expected_outcomes(rows, guard)

    def _check(self, above: float, below: float) -> None:
        if not above:
            raise AnalysisRefusedError("no_events")

    def _interval(self, value: float, error: float) -> tuple[float, float]:
        logarithm = wald_estimate(math.log(value), error / value)
        return math.exp(logarithm.low), math.exp(logarithm.high)


class _SquaredError(_Ratio):
    def _fractions(self, rows: RegressionRows, guard: StepGuard) -> tuple[Floats, Floats]:
        return (rows.outcome - expected_outcomes(rows, guard)) ** 2, np.ones(len(rows))


class _Brier(_SquaredError):
    highest = 1.0


_OF_PAIRS = (
    "Discrimination (AUC or Harrell's concordance) was measured within sites, from pairs of rows of the same site "
    "(and stratum, if any), with a normal interval from the infinitesimal jackknife."
)
_OF_SLOPE = "A calibration slope is the coefficient of the given linear predictor in a regression of the outcome."
_OF_INTERCEPT = "A calibration intercept comes from a regression with only that predictor as an offset."
_OF_EVENTS = "Ratios of observed to expected events have intervals from the delta method, on the log scale."
_OF_ERRORS = "The mean squared error of predictions (for risks, the Brier score) has a normal interval."


def scores_of(entry: ValidationEntry, plan: StudyPlan) -> Iterator[Score]:
    """Yield the scores that a validation's family has. Cox's model predicts no outcome without a baseline hazard."""
    family = FAMILIES[entry.regression.family]
    predictor = predictor_of(entry.regression)

    def model_with(**changes: object) -> ModelAnalysis:
        regression = entry.regression.model_copy(update=changes)
        return ModelAnalysis(ModelEntry(name=entry.name, where=entry.where, regression=regression), plan, is_bare=True)

    if family.is_binary:
        yield _Concordance("auc", "AUC within sites", _OF_PAIRS)
    elif family.has_counts and entry.regression.offset:
        yield _ConcordanceOfRates("concordance", "Concordance", _OF_PAIRS)
    else:
        yield _Concordance("concordance", "Concordance within sites", _OF_PAIRS)
    if family.has_counts:
        # An exposure is known and not predicted, so it stays an offset.
        yield _Coefficient("slope", _OF_SLOPE, model_with())
    else:
        yield _Coefficient("slope", _OF_SLOPE, model_with(terms=(PlanTerm(variables=(predictor,)),), offset=None))
    if family.has_intercept:
        yield _Coefficient("intercept", _OF_INTERCEPT, model_with(terms=(), offset=predictor))
    if family.is_binary or family.has_counts:
        yield _ObservedToExpected("observed_expected", "Observed / expected", _OF_EVENTS)
    if family.is_binary:
        yield _Brier("brier", "Brier score", _OF_ERRORS)
    if family.is_least_squares:
        yield _SquaredError("mean_squared_error", "Mean squared error", _OF_ERRORS)
