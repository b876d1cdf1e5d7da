"""Replay the agents that react to single events: the labeller, the gateway and the evaluator.

The ``check`` of the gateway and of the evaluator also returns the event that the rules give in place of the recorded
one, or the reason why they give none.
"""

from __future__ import annotations

import dataclasses
import math
from collections.abc import Callable

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.client_protocol.leases import TaskKey
from fedbus.agents.core.client_protocol.runs import Runs
from fedbus.agents.core.client_protocol.upload_rules import submission
from fedbus.agents.core.labels.errors import LabellingError
from fedbus.agents.core.labels.labels import UserLabels, images_labelled, reconstruct_answers, settle
from fedbus.agents.core.labels.matching import LabelMatcher
from fedbus.agents.core.labels.sources import SimulatedLabeller
from fedbus.agents.core.learning.class_measures import ClassMeasures
from fedbus.agents.core.learning.scores import EvaluationDetails, ModelScores, details_of, evaluation_of, scores_in
from fedbus.agents.core.rounds.run_protection import protection_of
from fedbus.agents.core.rounds.state import is_attempt_of_stream
from fedbus.agents.core.rounds.update_checks import (
    Expected,
    UpdateRefusedError,
    check_state,
)
from fedbus.agents.core.schemas.criterion import CLASS_MEASURES
from fedbus.agents.core.schemas.events import (
    ImagesLabelled,
    ModelEvaluated,
    ModelPublished,
    RunStarted,
    TaskAssigned,
    UpdateRejected,
    UpdateSubmitted,
)
from fedbus.agents.core.schemas.results import Halves, Score
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.tools.analysis.replay.outcome import EventOrReason, Objects, Replay, parameters_of
from fedbus.bus.errors import FedbusError, ObjectCorruptError
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.values import Ref

_LATE_CODES = ("stale", "duplicate")
"""Codes of rejections that follow from the events alone."""
NORM_TOLERANCE = 1e-12
"""Maximum relative difference of an update's L2 norm, because its last digits depend on the CPU."""
LOSS_TOLERANCE = 1e-4
"""Maximum difference of a loss, because the last digits of logits depend on the CPU. For a loss above 1, the difference
is relative."""
AUC_TOLERANCE = 1e-3
"""Maximum difference of an AUC, because nearly equal probabilities can have another order on another CPU."""

HeldOut = Callable[[NDArray[np.float32]], ModelScores]
"""Evaluates a model with the given trainable parameters, float32 [n], on the recorded held-out examples."""


class LabellerReplay:
    """Repeats the labelling with the run's config and data.

    With the provider ``truth``, the labels are computed again from the true labels in the dataset. A recording has
    neither the answers of the providers ``openai`` (a vision model) and ``recorded`` (a file), nor the true labels of
    an edge site. In these cases, the answers are reconstructed from the recorded event, and the labels are derived from
    them again.
    """

    def __init__(self, started: RunStarted, dataset: RunDataset, objects: Objects) -> None:
        self._started, self._dataset = started, dataset
        self._users = {user.user: user for user in dataset.users}
        self._matcher = LabelMatcher(dataset.classes)
        self._truth = objects.get(dataset.truth.sha256) if dataset.truth is not None else None
        self._labeller: SimulatedLabeller | None = None

    def check(self, stored: Stored, outcome: Replay) -> None:
        """Label the user's examples again, if this event has their labels, and compare the result."""
        data = stored.event.data
        if not isinstance(data, ImagesLabelled):
            return
        outcome.checked["labeller"] += 1
        user, what = self._users.get(data.user), f"the labels of {data.user}"
        if user is None:
            outcome.differ(stored.sequence, "labeller", what, data, None)
            return
        try:
            labels = self._labels(data)
        except LabellingError as error:
            outcome.differ(stored.sequence, "labeller", what, data, error.message)
            return
        expected = images_labelled(self._started, user, labels, prompt_version=data.prompt_version, notice=data.notice)
        for field in ImagesLabelled.model_fields:
            recorded, replayed = getattr(data, field), getattr(expected, field)
            outcome.compare(stored.sequence, "labeller", f"{what} ({field})", recorded, replayed)

    def _labels(self, data: ImagesLabelled) -> UserLabels:
        if self._started.config.labelling.provider != "truth" or self._truth is None or data.shard.edge:
            return settle(reconstruct_answers(data, self._dataset.classes), self._matcher)
        if self._labeller is None:
            self._labeller = SimulatedLabeller(
                self._truth,
                classes=len(self._dataset.classes),
                error_rate=self._started.config.labelling.error_rate,
                seed=self._started.config.seed,
            )
        return self._labeller.label(data.user)


class GatewayReplay:
    """Repeats the gateway's decisions on updates with the recorded events and objects.

    Accepted updates are validated again. Updates that the gateway rejected are not stored. So a rejection can be
    checked only if its reason is that the update came too late or twice.
    """

    def __init__(self, dataset: RunDataset, objects: Objects, *, has_updates: bool = True) -> None:
        self._dataset = dataset
        self._has_updates = has_updates
        self._objects = objects
        self._runs = Runs()
        self._is_simulated = False
        """Whether the run was simulated. Its updates have no seals then."""
        self._has_predictions = True
        self._tasks: dict[TaskKey, tuple[TaskAssigned, Expected | None]] = {}

    def check(self, stored: Stored, outcome: Replay) -> EventOrReason:
        """Repeat the decision on an update, if this event is one."""
        data = stored.event.data
        decided: EventOrReason = data
        match data:
            case RunStarted():
                self._is_simulated = data.simulated is not None
                self._has_predictions = data.simulated is None or data.simulated.has_predictions
            case UpdateSubmitted():
                decided = self._decision(data, outcome)
                outcome.expect(stored, "gateway", f"the update of {data.user} in round {data.round}", decided)
            # The aggregator can also reject an update, after the gateway has accepted it. AggregatorReplay checks that.
            case UpdateRejected() if not is_attempt_of_stream(data.attempt) and data.code in _LATE_CODES:
                outcome.checked["gateway"] += 1
                is_late = self._runs.why_over((data.run, data.round, data.user), stored.sequence) is not None
                what = f"the rejection of an update of {data.user} in round {data.round}"
                outcome.compare(stored.sequence, "gateway", what, data.code, data.code if is_late else "accepted")
        self._runs.fold(stored, self._dataset)
        if isinstance(data, TaskAssigned):
            # Remember now what the gateway expects of the update. The update may come much later in the recording.
            self._tasks.setdefault((data.run, data.round, data.user), (data, self._runs.expected(data)))
        return decided

    def _decision(self, data: UpdateSubmitted, outcome: Replay) -> UpdateSubmitted | str:
        task, expected = self._tasks.get((data.run, data.round, data.user), (None, None))
        if task is None or expected is None:
            return "unknown_task: the task was not assigned before this update"
        update = self._objects.get(data.update.sha256)
        if update is None and self._has_updates and data.round >= outcome.first_round:
            return "digest: the recording has no such object"
        rules = protection_of(expected.config)
        # Only a recording with all objects has the states of users.
        state = None if data.state is None else self._objects.get(data.state.sha256)
        try:
            if state is not None:
                check_state(state, expected)
            rules.check_metrics(data.metrics, expected, has_predictions=self._has_predictions)
            if not self._is_simulated:
                rules.check_seals(data.seals)
            # The digest of the update was checked when the recording was read.
            norm = _norm_to_expect(rules.check_values(update, data.update.size, expected), rules.public(data.norm))
        except UpdateRefusedError as error:
            return f"{error.code}: {error.message}"
        return submission(
            task,
            expected,
            data.update,
            data.metrics,
            client=data.client,
            engine=data.engine,
            norm=norm,
            state=data.state,
            seals=data.seals,
        )


def _norm_to_expect(replayed: float | None, recorded: float | None) -> float | None:
    """Return the recorded norm unless it differs from a replayed one. Older gateways did not record it."""
    is_same = recorded is None or replayed is None or math.isclose(replayed, recorded, rel_tol=NORM_TOLERANCE)
    return recorded if is_same else replayed


class EvaluatorReplay:
    """Repeats the evaluator's evaluations.

    Each evaluation refers to an object with its details, which are the results by class of both models.

    With ``held_out``, the base model and each updated model are evaluated again. Without it, the scores are computed
    from the recorded details. These have no losses, so the losses come from the events.
    """

    def __init__(self, started: RunStarted, dataset: RunDataset, objects: Objects, held_out: HeldOut | None) -> None:
        self._started = started
        self._classes = dataset.classes
        self._objects = objects
        self._held_out = held_out
        self._models = {0: started.base_model.sha256}
        self._base: ModelScores | None = None

    def check(self, stored: Stored, outcome: Replay) -> EventOrReason:
        """Compare an evaluation with the scores of its models."""
        data = stored.event.data
        if isinstance(data, ModelPublished):
            self._models.setdefault(data.round, data.model.sha256)
        if not isinstance(data, ModelEvaluated):
            return data
        if not (0 < data.round < outcome.first_round or (data.by_code and self._started.config.code_digest)):
            self._check_scores(data, stored, outcome)
        return data.model_copy(update={"model": self._models.get(data.round)})

    def _check_scores(self, data: ModelEvaluated, stored: Stored, outcome: Replay) -> None:
        outcome.checked["evaluator"] += 1

        def compare(what: str, recorded: object, replayed: object) -> None:
            outcome.compare(stored.sequence, "evaluator", f"{what} of round {data.round}", recorded, replayed)

        if data.details is None or data.base.loss is None or data.updated.loss is None:
            compare("the evaluation", "no details or no loss", "both")
            return
        try:
            details = EvaluationDetails.model_validate_json(self._objects.get(data.details.sha256, b""))
            base, updated = scores_in(data, details)
            # Like the evaluator, evaluate the base model only once.
            digest = self._started.base_model.sha256
            base = self._base = self._base or self._evaluate(digest, base)
            updated = base if data.model == digest else self._evaluate(data.model, updated)
        except (FedbusError, ValueError) as error:
            reason = error.message if isinstance(error, FedbusError) else None
            outcome.differ(
                stored.sequence, "evaluator", f"the details of round {data.round}", data.details.sha256, reason
            )
            return
        report_half = _measures_to_expect(updated.report_half, details.report_half)
        replayed = details_of(self._classes, base, dataclasses.replace(updated, report_half=report_half))
        compare("the details", details, replayed)
        compare("the evaluation's model", data.model, self._models.get(data.round))
        best_by = self._started.config.best_by
        new = evaluation_of(
            data.run, data.round, data.model, base, updated, data.details, best_by=best_by, classes=self._classes
        )
        # Only the code could repeat the metrics of its training.
        metrics = data.updated.metrics if self._started.config.code_digest else {}
        expected = {
            "images": new.images,
            "best_by": best_by,
            "base": _score_to_expect(new.base, data.base),
            "updated": _score_to_expect(new.updated.model_copy(update={"metrics": metrics}), data.updated),
            "base_halves": _halves_to_expect(new.base_halves, data.base_halves),
            "updated_halves": _halves_to_expect(new.updated_halves, data.updated_halves),
        }
        for name, value in expected.items():
            compare(f"the evaluation's {name}", getattr(data, name), value)

    def _evaluate(self, digest: str, recorded: ModelScores) -> ModelScores:
        """Evaluate a model again. Keep the recorded loss if the new one is within ``LOSS_TOLERANCE``.

        For a model of a quantity, also keep R² and the mean absolute error, which follow from the same errors.

        Without ``held_out``, return the recorded scores.

        Raises:
            FedbusError: the recording lacks the model, or has a malformed one.
        """
        if self._held_out is None:
            return recorded
        size = self._started.base_model.size
        parameters = parameters_of(self._objects, Ref(name=f"sha256-{digest}", sha256=digest, size=size))
        # The models of a fit differ in their sizes.
        if parameters.size * 4 != size and not self._started.config.fit:
            raise ObjectCorruptError(f"{4 * parameters.size} bytes instead of {size}")
        scores = self._held_out(parameters)
        # Older evaluators ranked probabilities even where these round to 0 or 1.
        if (older := scores.by_probability) and _auc_distance(older, recorded) < _auc_distance(scores, recorded):
            scores = dataclasses.replace(older, backdoor=scores.backdoor)
        if _is_close(scores.loss, recorded.loss):
            scores = dataclasses.replace(scores, loss=recorded.loss, fit=recorded.fit)
        # Older evaluators recorded no AUC.
        if all(map(_is_close_auc, scores.by_class.auc, recorded.by_class.auc)):
            by_class = scores.by_class.model_copy(update={"auc": recorded.by_class.auc})
            scores = dataclasses.replace(scores, by_class=by_class)
        return scores


def _auc_distance(replayed: ModelScores, recorded: ModelScores) -> float:
    pairs = zip(replayed.by_class.auc, recorded.by_class.auc, strict=False)
    return sum(abs((new or 0.0) - (old or 0.0)) for new, old in pairs)


def _score_to_expect(replayed: Score, recorded: Score) -> Score:
    """Return the replayed score, without the means over the classes if an older evaluator did not record them."""
    return replayed.model_copy(update=dict.fromkeys(CLASS_MEASURES)) if recorded.recall is None else replayed


def _measures_to_expect(replayed: ClassMeasures | None, recorded: ClassMeasures | None) -> ClassMeasures | None:
    """Return the recorded measures of the classes on the report half, unless they differ from replayed ones."""
    if replayed is None or recorded is None:
        return recorded
    is_close = len(replayed.auc) == len(recorded.auc) and all(map(_is_close_auc, replayed.auc, recorded.auc))
    return replayed._replace(auc=recorded.auc) if is_close else replayed


def _halves_to_expect(replayed: Halves | None, recorded: Halves | None) -> Halves | None:
    """Return the recorded scores on the two halves of the held-out examples, if they agree with the replayed ones.

    Older evaluators did not record them.
    """
    if replayed is None or recorded is None:
        return None
    pairs = ((replayed.selection, recorded.selection), (replayed.report, recorded.report))
    return recorded if all(_agree(_score_to_expect(new, old), old) for new, old in pairs) else replayed


def _agree(new: Score, old: Score) -> bool:
    counted = [(score.accuracy, score.precision, score.recall, score.f1) for score in (new, old)]
    return (
        None not in (new.loss, old.loss)
        and _is_close(new.loss or 0, old.loss or 0)
        and (counted[0] == counted[1] or old.mean_absolute_error is not None)
        and _is_close_auc(new.auc, old.auc)
        and _is_close_auc(new.of_class, old.of_class)
    )


def _is_close_auc(replayed: float | None, recorded: float | None) -> bool:
    if replayed is None or recorded is None:
        return replayed is recorded
    return abs(replayed - recorded) <= AUC_TOLERANCE


def _is_close(replayed: float, recorded: float) -> bool:
    return abs(replayed - recorded) <= LOSS_TOLERANCE * max(1.0, recorded)
