"""Replay the evaluator: compute the scores of each model again, and compare them with the recorded event.

Counts must be equal, but losses and AUCs depend a little on the CPU. So the functions named ``…_to_expect`` return the
recorded value if the replayed one is close enough, and the comparison itself is exact.
"""

from __future__ import annotations

import dataclasses
import math
from collections.abc import Callable

from fedbus.agents.core.learning.class_measures import ClassMeasures
from fedbus.agents.core.learning.evaluation import EvaluationDetails, details_of, evaluation_of, scores_in
from fedbus.agents.core.learning.rivals import Ranked
from fedbus.agents.core.learning.scores import ModelScores
from fedbus.agents.core.schemas.events import ModelEvaluated, ModelPublished, RunStarted
from fedbus.agents.core.schemas.results import Halves, Score
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.bus.errors import FedbusError, ObjectCorruptError
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.values import Ref
from fedbus.replays.earlier_rules import with_recorded_ranking, without_later_measures, without_report_counts
from fedbus.replays.outcome import EventOrReason, Replay
from fedbus.replays.recorded import Objects, find_model

LOSS_TOLERANCE = 1e-4
"""Maximum difference of a loss, because the last digits of logits depend on the CPU. For a loss above 1, the difference
is relative."""
AUC_TOLERANCE = 1e-3
"""Maximum difference of an AUC, because nearly equal probabilities can have another order on another CPU."""
RIVALS_TOLERANCE = 0.01
"""Share of the examples whose rivals may differ, because another CPU can swap two nearly equal logits."""

HeldOut = Callable[[bytes], ModelScores]
"""Evaluates a stored model on the recorded held-out examples."""


class EvaluatorReplay:
    """Repeats the evaluator's evaluations.

    With ``held_out``, the base model and each updated model are evaluated again. Without it, the scores are computed
    from the recorded details. These have no losses, so the losses come from the events.
    """

    def __init__(self, started: RunStarted, dataset: RunDataset, objects: Objects, held_out: HeldOut | None) -> None:
        self._started = started
        self._classes = dataset.classes
        self._objects = objects
        self._held_out = held_out
        self._models = {0: started.base_model.sha256}
        """The SHA-256 of each round's model."""
        self._base: ModelScores | None = None

    def check(self, stored: Stored, outcome: Replay) -> EventOrReason:
        """Take the next recorded event. If it is an evaluation, add any differences of its scores to ``outcome``.

        The result is the event as it should have been recorded. For an evaluation, that is a copy which names the model
        that its round has published. Other events are returned unchanged.
        """
        data = stored.event.data
        if isinstance(data, ModelPublished):
            self._models.setdefault(data.round, data.model.sha256)
        if not isinstance(data, ModelEvaluated):
            return data
        is_foreign = stored.event.is_foreign
        if data.evaluator or is_foreign:
            # Only that agent can repeat its predictions, so the scores are checked against their details.
            outcome.own_agents["evaluator"] = data.evaluator or stored.event.source
            self._held_out = None
        # Scores cannot be repeated if the user's own code has computed them, or if the round's objects are gone.
        has_expired = 0 < data.round < outcome.first_round
        is_by_own_code = data.by_code and self._started.config.learning.has_own_scores
        # Another program may round its scores, or leave out their details.
        if not (has_expired or is_by_own_code or is_foreign):
            self._check_scores(data, stored, outcome)
        return data.model_copy(update={"model": self._models.get(data.round)})

    def _check_scores(self, data: ModelEvaluated, stored: Stored, outcome: Replay) -> None:
        """Build the details and the event again as the evaluator does, and compare them field by field."""
        outcome.checked["evaluator"] += 1

        def compare(what: str, recorded: object, replayed: object) -> None:
            outcome.compare(stored.sequence, "evaluator", f"{what} of round {data.round}", recorded, replayed)

        if data.details is None or data.base.loss is None or data.updated.loss is None:
            # The two texts differ, so this reports the incomplete event.
            compare("the evaluation", "no details or no loss", "both")
            return
        try:
            details = EvaluationDetails.model_validate_json(self._objects.get(data.details.sha256, b""))
            # Start from the recorded scores. With ``held_out``, ``_evaluate`` replaces them by new ones.
            base, updated = scores_in(data, details)
            # Like the evaluator, evaluate the base model only once.
            digest = self._started.base_model.sha256
            # An own evaluator need not give equal results if it has to score the base model again.
            if self._base is None or data.evaluator:
                self._base = self._evaluate(digest, base)
            base = self._base
            updated = base if data.model == digest else self._evaluate(data.model, updated)
        except (FedbusError, ValueError) as error:
            # The details or a model are missing or damaged. Report that as a difference.
            reason = error.message if isinstance(error, FedbusError) else None
            outcome.differ(
                stored.sequence, "evaluator", f"the details of round {data.round}", data.details.sha256, reason
            )
            return
        report_half = _measures_to_expect(updated.report_half, details.report_half)
        replayed = details_of(self._classes, base, dataclasses.replace(updated, report_half=report_half))
        ranked = _ranked_to_expect(base.ranked, details.ranked) if data.round == 0 else ()
        if not details.report_counts:
            replayed = without_report_counts(replayed)
        compare("the details", details, replayed.model_copy(update={"ranked": ranked}))
        compare("the evaluation's model", data.model, self._models.get(data.round))
        best_by = self._started.config.best_by
        new = evaluation_of(
            data.run, data.round, data.model, base, updated, data.details, best_by=best_by, classes=self._classes
        )
        # Own code can add metrics from its training. A replay does not run that code, so it accepts them.
        metrics = data.updated.metrics if self._started.config.learning.has_own_scores else new.updated.metrics
        expected = {
            "images": new.images,
            "unseen": new.unseen,
            "best_by": best_by,
            "base": without_later_measures(new.base, data.base),
            "updated": without_later_measures(new.updated.model_copy(update={"metrics": metrics}), data.updated),
            "base_halves": _halves_to_expect(new.base_halves, data.base_halves),
            "updated_halves": _halves_to_expect(new.updated_halves, data.updated_halves),
        }
        for name, value in expected.items():
            compare(f"the evaluation's {name}", getattr(data, name), value)

    def _evaluate(self, digest: str, recorded: ModelScores) -> ModelScores:
        """Evaluate a model again. Keep the recorded loss if the new one is within ``LOSS_TOLERANCE``.

        For a model of a regression target, also keep R² and the mean absolute error, which follow from the same errors.

        Without ``held_out``, return the recorded scores.

        Raises:
            FedbusError: the recording lacks the model, or has a malformed one.
        """
        if self._held_out is None:
            return recorded
        size = self._started.base_model.size
        model = find_model(self._objects, Ref(name=f"sha256-{digest}", sha256=digest, size=size))
        if len(model) != size and self._started.config.learning.has_fixed_size:
            raise ObjectCorruptError(f"{len(model)} bytes instead of {size}")
        scores = with_recorded_ranking(self._held_out(model), recorded)
        if _is_close(scores.loss, recorded.loss):
            # Here, ``fit`` is the goodness of fit of a regression: R² and the mean absolute error.
            scores = dataclasses.replace(scores, loss=recorded.loss, fit=recorded.fit)
        # The condition also holds if no AUC is recorded.
        if all(map(_is_close_auc, scores.by_class.auc, recorded.by_class.auc, strict=False)):
            by_class = scores.by_class.model_copy(update={"auc": recorded.by_class.auc})
            scores = dataclasses.replace(scores, by_class=by_class)
        return scores


def _measures_to_expect(replayed: ClassMeasures | None, recorded: ClassMeasures | None) -> ClassMeasures | None:
    """Return the replayed measures of each class on the report half, with the recorded AUCs if these are close."""
    if replayed is None or recorded is None:
        return recorded
    is_close = len(replayed.auc) == len(recorded.auc) and all(
        map(_is_close_auc, replayed.auc, recorded.auc, strict=False)
    )
    return replayed._replace(auc=recorded.auc) if is_close else replayed


def _ranked_to_expect(replayed: tuple[Ranked, ...], recorded: tuple[Ranked, ...]) -> tuple[Ranked, ...]:
    """Return the recorded rivals if nearly all are the replayed ones. A recording may lack them."""
    if not recorded:
        return ()
    if len(replayed) != len(recorded):
        return replayed
    differing = sum(new != old for new, old in zip(replayed, recorded, strict=True))
    return recorded if differing <= math.ceil(RIVALS_TOLERANCE * len(recorded)) else replayed


def _halves_to_expect(replayed: Halves | None, recorded: Halves | None) -> Halves | None:
    """Return the recorded scores on the two halves, if they agree with the replayed ones. A recording may lack them."""
    if replayed is None or recorded is None:
        return None
    pairs = ((replayed.selection, recorded.selection), (replayed.report, recorded.report))
    return recorded if all(_agree(without_later_measures(new, old), old) for new, old in pairs) else replayed


def _agree(new: Score, old: Score) -> bool:
    """Return whether two scores are equal in what is counted, and close in what depends on the CPU."""
    if new.loss is None or old.loss is None or not _is_close(new.loss, old.loss):
        return False
    new_counted, old_counted = [(score.accuracy, score.precision, score.recall, score.f1) for score in (new, old)]
    is_classifier = old.mean_absolute_error is None
    if is_classifier and new_counted != old_counted:
        return False
    # ``of_class`` can be an AUC.
    return _is_close_auc(new.auc, old.auc) and _is_close_auc(new.of_class, old.of_class)


def _is_close_auc(replayed: float | None, recorded: float | None) -> bool:
    if replayed is None or recorded is None:
        return replayed is recorded
    return abs(replayed - recorded) <= AUC_TOLERANCE


def _is_close(replayed: float, recorded: float) -> bool:
    return abs(replayed - recorded) <= LOSS_TOLERANCE * max(1.0, recorded)
