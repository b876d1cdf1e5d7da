"""The rules of earlier versions, which only the replays of their runs need.

A recording does not say which version has made its events. So an earlier rule applies only where the recorded event
shows it, mostly by lacking a field. The functions are in the order of the agents: dispatcher, aggregator, evaluator.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.evaluation import EvaluationDetails
from fedbus.agents.core.learning.scores import SATURATED_LOSS, ModelScores, scores_of_ranking, softmax_results
from fedbus.agents.core.rounds.run_state import RunState
from fedbus.agents.core.rounds.state import RoundState
from fedbus.agents.core.schemas.criterion import CLASS_MEASURES
from fedbus.agents.core.schemas.events import (
    EvaluationFailed,
    ModelEvaluated,
    ModelPublished,
    RoundClosed,
    RoundFailed,
    RoundPlanned,
    RunFinished,
    UserJoined,
)
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.agents.evaluator.scoring import HeldOutScorer
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload
from fedbus.statistics.studies.results import RefusedResult, StudyResult

_ON_MERGED_CATEGORIES = "The earlier version of fedbus at "
"""Begins the reason with which b24d00ce7 refused an analysis, because a site of c3590a83f ignored the case of words."""


def without_advice(failure: RoundFailed | RunFinished) -> str:
    """Return a reason up to its first semicolon, which has the numbers. Other versions word the rest differently."""
    return failure.reason.partition(";")[0]


def without_later_bound(planned: RoundPlanned, recorded: RoundPlanned) -> RoundPlanned:
    """Leave out the bound on the values in an update, unless the recorded plan has one."""
    return planned if recorded.largest_value else planned.model_copy(update={"largest_value": recorded.largest_value})


def with_recorded_optimizer(spec: TaskSpec, recorded: TaskSpec) -> TaskSpec:
    """Take over the optimizer's graph. Dispatchers built it from artifacts, which a recording may lack."""
    return spec.model_copy(update={"optimizer": recorded.optimizer})


def end_despite_absent_sites(state: RunState, recorded: RunFinished) -> RunFinished | None:
    """Return the end of a run at sites, if early stopping gives the recorded reason when it ignores absent sites."""
    reason = state.stop.reached_target or state.stop.stalled
    if not (state.started.config.sites and reason and recorded.reason == reason):
        return None
    final_model = state.newest_model(recorded.rounds + 1)
    return recorded.model_copy(update={"status": "completed", "final_model": final_model})


def without_mere_warnings(stored: Stored) -> Stored:
    """Remove from a site's join what only gave a warning in its version, and would stop an analysis today."""
    joined = stored.event.data
    if not isinstance(joined, UserJoined) or joined.fit is None or joined.fit.stops_for_doubts:
        return stored
    remarks = tuple(remark for remark in joined.fit.remarks if remark.kind != "repeated")
    answer = joined.fit.model_copy(update={"outlines": (), "remarks": remarks})
    return replace(stored, event=stored.event.model_copy(update={"data": joined.model_copy(update={"fit": answer})}))


def rejects_outliers_as_recorded(state: RoundState, config: RunConfig, recorded: RoundClosed) -> bool:
    """Return whether a round leaves out absurdly large updates.

    The oldest versions never did. Some later ones also did in runs with sites or own training code.
    """
    if config.outlier_factor:
        return state.rejects_outliers
    may_reject = state.rejects_outliers or bool(config.sites or config.learning.has_own_training)
    return may_reject and bool(recorded.outliers)


def failure_for_impossible_update(state: RoundState, decided: object, recorded: Payload) -> RoundFailed | None:
    """Return the failure of a round that closes today only because updates with impossible values are excused."""
    if not (isinstance(recorded, RoundFailed) and isinstance(decided, RoundClosed) and state.planned):
        return None
    counted = len(state.counted)
    return state.failure(counted) if counted < state.planned.quorum <= counted + state.excused else None


def without_later_fields(made: ModelPublished, recorded: ModelPublished) -> ModelPublished:
    """Leave out a study's server state and the outliers, unless the recorded event has them."""
    if recorded.fit and not recorded.server_state:
        return made.model_copy(update={"server_state": None})
    if made.outliers and not recorded.outliers:
        return made.model_copy(update={"outliers": (), "updates": made.updates + len(made.outliers)})
    return made


def with_recorded_refusals(made: StudyResult, recorded: StudyResult) -> StudyResult:
    """Take over the refusals of analyses whose categories an outdated site would have merged."""
    results = list(made.results)
    for index, result in enumerate(recorded.results[: len(results)]):
        if isinstance(result, RefusedResult) and any(text.startswith(_ON_MERGED_CATEGORIES) for text in result.reasons):
            results[index] = result
    return made.model_copy(update={"results": tuple(results)})


def in_first_format(made: StudyResult) -> StudyResult:
    """Leave out the medians of curves and the counts of levels.

    c3590a83f computed neither. b24d00ce7 stored this form for such sites, beside the ``whole`` result.
    """
    later: dict[str, Any] = {"levels": True, "curves": {"__all__": {"medians"}}}
    return StudyResult.model_validate(made.model_dump(exclude={"results": {"__all__": later}}))


def without_later_measures(score: Score, recorded: Score) -> Score:
    """Leave out the means over the classes, unless the recorded score has them. Its recall stands for all."""
    return score.model_copy(update=dict.fromkeys(CLASS_MEASURES)) if recorded.recall is None else score


def without_report_counts(details: EvaluationDetails) -> EvaluationDetails:
    """Leave out the confusion matrices on the report half."""
    return details.model_copy(update={"report_counts": None})


def as_pooled_earlier(
    pooled: ModelEvaluated, recorded: ModelEvaluated | EvaluationFailed, best_by: str
) -> ModelEvaluated | EvaluationFailed:
    """Return the sites' pooled scores as the recorded evaluator has published them. ``best_by`` is the run's."""
    if isinstance(recorded, EvaluationFailed):
        # An evaluation failed if the base model had no scores.
        lacks_base = not pooled.base.measures() and recorded.lack == "base_scores"
        return recorded if lacks_base else pooled
    # Evaluators overlooked negative losses and accuracies in percent among the metrics of the sites' own code, and so
    # could choose another measure for the best round.
    has_named_means = pooled.base.metrics or pooled.updated.metrics
    if has_named_means and recorded.best_by in (best_by, "loss"):
        return pooled.model_copy(update={"best_by": recorded.best_by})
    return pooled


@dataclass(frozen=True)
class _TwoRankings(ModelScores):
    """Scores whose AUC ranks log-odds, with those from probabilities, which tie where they round to 0 or 1."""

    by_probability: ModelScores | None = None


class ScorerOfBothRankings(HeldOutScorer):
    """Also computes the AUC from probabilities, as earlier evaluators did, for ``with_recorded_ranking``."""

    def _scores_of(self, outputs: NDArray[np.float32]) -> ModelScores:
        scores = super()._scores_of(outputs)
        if scores.fit is not None:
            return scores
        predicted, losses, probabilities = softmax_results(self._task_type.logits(outputs), self.labels)
        if losses.max() < SATURATED_LOSS:
            return scores
        earlier = scores_of_ranking(predicted, losses, probabilities, self.labels)
        return _TwoRankings(**vars(scores), by_probability=earlier.with_predictions(scores.by_class.predicted))


def with_recorded_ranking(scores: ModelScores, recorded: ModelScores) -> ModelScores:
    """Return the scores from the ranking whose AUCs are closer to the recorded ones."""
    earlier = scores.by_probability if isinstance(scores, _TwoRankings) else None
    if earlier and _auc_distance(earlier, recorded) < _auc_distance(scores, recorded):
        return replace(earlier, backdoor=scores.backdoor, unseen=scores.unseen, ranked=scores.ranked)
    return scores


def _auc_distance(replayed: ModelScores, recorded: ModelScores) -> float:
    new_values = [auc or 0.0 for auc in replayed.by_class.auc]
    old_values = [auc or 0.0 for auc in recorded.by_class.auc]
    return sum(abs(new - old) for new, old in zip(new_values, old_values, strict=False))
