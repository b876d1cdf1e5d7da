"""Score given coefficients on the sites' rows, without training.

The first sums begin with the counts of rows. Each open score then has the number of sites that withhold it, and its
sums. So a score that fails does not cost the others.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import cached_property

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.bus.schemas.values import Frozen
from fedbus.statistics.fits.clusters import FEWEST_CLUSTERS
from fedbus.statistics.fits.interface import random_sums
from fedbus.statistics.studies.analysis import Part, StepGuard
from fedbus.statistics.studies.comparisons.predictions import PredictorCounts
from fedbus.statistics.studies.comparisons.scores import Score, ScoreState, scores_of
from fedbus.statistics.studies.expressions import Frame
from fedbus.statistics.studies.models.analysis import RegressionAnalysis
from fedbus.statistics.studies.models.families import FAMILIES
from fedbus.statistics.studies.models.part import RegressionPart
from fedbus.statistics.studies.models.reasons import REASONS
from fedbus.statistics.studies.models.rows import RegressionRows, events_name
from fedbus.statistics.studies.plan import ValidationEntry
from fedbus.statistics.studies.refusals import AnalysisRefusedError
from fedbus.statistics.studies.results.comparisons import ValidationResult, ValidationScore
from fedbus.statistics.studies.wide_sums import WIDTH, narrowed, widened

_OF_ROWS = 3 * WIDTH
_CHECK = "check the coefficients and the units"
_CAUSES = {
    "step": f"at some site, the numbers are extreme or give nearly all weight to a few rows; {_CHECK}",
    "too_small": f"its sums are too close to 0; {_CHECK}",
    "offset": f"the predicted counts are extreme; {_CHECK}",
    "exposure": "counts over different times of follow-up cannot be ranked; for time to an event, use Surv()",
    "no_pairs": "no site has two rows whose outcomes can be ordered",
    "no_events": "no row has an event",
    "few_clusters": f"its interval needs at least {FEWEST_CLUSTERS} patients",
    "constant": "the predictor is the same in all rows",
    "constant_within": "the predictor does not vary within any site",
    "perfect_fit": "the predictor gives the outcome exactly",
}
"""Why a score is missing, by the kind of its refusal."""
_OTHER_CAUSE = "its regression has no finite estimate with a standard error"


class ValidationState(Frozen):
    """The counts of rows, and the state of each score. It has no ``scores`` before the first round."""

    rows: int = 0
    incomplete: int = 0
    events: int = 0
    scores: tuple[ScoreState, ...] = ()


def _blocks(scores: Sequence[Score], state: ValidationState) -> Iterator[tuple[Score, ScoreState, int]]:
    """Yield each score with its state and the length of its sums. Raise ValueError if the state has other scores."""
    for score, progress in zip(scores, state.scores or [score.first_state for score in scores], strict=True):
        yield score, progress, 0 if progress.refusal else score.sums_length(progress)


class _ValidationPart(RegressionPart[ValidationState]):
    def __init__(self, rows: RegressionRows, scores: Sequence[Score], sites: int) -> None:
        super().__init__(rows)
        self._scores = scores
        self._sums_of = {score: score.at_site(rows) for score in scores}
        self._sites = sites

    def counts(self) -> Floats:
        return PredictorCounts(self.rows.regression).of(self.rows)

    def sums(self, state: ValidationState, guard: StepGuard) -> Floats:
        rows = self.rows
        pieces = []
        if not state.scores:
            events = 0.0 if rows.family.is_least_squares else rows.events.sum()
            pieces.append(widened(np.array([len(rows), rows.incomplete, events])))
        for score, progress, length in _blocks(self._scores, state):
            if not length:
                continue
            try:
                with np.errstate(all="ignore"):
                    pieces += [np.zeros(1), self._sums_of[score](progress, guard)]
            except AnalysisRefusedError:
                pieces += [np.ones(1), random_sums(length, self._sites)]
        return np.concatenate(pieces)


class ValidationAnalysis(RegressionAnalysis[ValidationEntry, ValidationState]):
    """The discrimination and the calibration of a linear predictor."""

    state_type = ValidationState
    counts_type = PredictorCounts
    reasons = REASONS | {
        "no_scores": "too few patients differ in {subject} for any score; check its coding, or widen `where`"
    }

    @cached_property
    def _scores(self) -> list[Score]:
        return list(scores_of(self.entry, self.plan))

    @property
    def releases(self) -> str:
        """All that a site sends for it."""
        return (
            "counts of its rows, patients and any events, and of the pairs of rows that the predictions order "
            "correctly; sums of the predictions, outcomes and squared errors; sums of squares and products for their "
            "intervals; the sums of up to two models of the outcome by the predictor"
        )

    def part_of(self, frame: Frame) -> Part[ValidationState]:
        """Select a site's complete rows."""
        rows = RegressionRows(self.entry.regression, self.criteria, frame)
        return _ValidationPart(rows, self._scores, len(self.plan.sites))

    def sums_length(self, state: ValidationState) -> int:
        """Return the length of the open scores' sums."""
        of_scores = sum(1 + length for _, _, length in _blocks(self._scores, state) if length)
        return of_scores if state.scores else _OF_ROWS + of_scores

    def advanced(self, state: ValidationState, total: Floats) -> ValidationState:
        """Advance each open score. Raise AnalysisRefusedError if all have failed."""
        if not state.scores:
            counts, total = np.split(total, [_OF_ROWS])
            rows, incomplete, events = map(round, narrowed(counts).tolist())
            state = ValidationState(rows=rows, incomplete=incomplete, events=events)
        scores = []
        for score, progress, length in _blocks(self._scores, state):
            sums, total = np.split(total, [1 + length if length else 0])
            scores.append(_advanced(score, progress, sums) if length else progress)
        if all(progress.refusal for progress in scores):
            raise AnalysisRefusedError("no_scores", events_name(self.entry.regression))
        return state.model_copy(update={"scores": tuple(scores)})

    def result(self, state: ValidationState, minimum: int) -> ValidationResult:
        """Return the scores, and a note for each that has failed."""
        regression = self.entry.regression
        method = ["Given coefficients were validated on the rows without a missing value in any of their variables."]
        scores, notes = [], []
        for score, progress in zip(self._scores, state.scores, strict=True):
            if progress.refusal:
                notes.append(f"{score.label} is missing: {_CAUSES.get(progress.refusal, _OTHER_CAUSE)}.")
                continue
            # Readers would take a slope's test against 0 for one against 1.
            estimate = score.estimate(progress).model_copy(update={"p_value": None})
            scores.append(ValidationScore(key=score.key, label=score.label, estimate=estimate))
            method.append(score.method)
        if regression.cluster is not None:
            notes.append(f"The intervals allow for clusters of rows with the same {regression.cluster}.")
        return ValidationResult(
            rows=state.rows,
            incomplete=state.incomplete,
            events=None if FAMILIES[regression.family].is_least_squares else state.events,
            scores=tuple(scores),
            method=tuple(method),
            notes=tuple(notes),
        )


def _advanced(score: Score, state: ScoreState, total: Floats) -> ScoreState:
    withholding, sums = total[0], total[1:]
    if withholding:
        return ScoreState(refusal="step")
    try:
        return score.advanced(state, sums)
    except AnalysisRefusedError as error:
        return ScoreState(refusal=error.refusal.kind)
