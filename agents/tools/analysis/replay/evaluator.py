"""Replay the evaluator: evaluate the recorded models again, or check the scores against recorded confusion matrices."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.scores import EvaluationDetails, ModelScores, details_of, evaluation_of, scores_in
from fedbus.agents.core.schemas.events import ModelEvaluated, ModelPublished, RunStarted
from fedbus.agents.core.schemas.results import Halves
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.tools.analysis.replay.outcome import Objects, Replay, parameters_of
from fedbus.bus.errors import FedbusError, ObjectCorruptError
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.values import Ref

LOSS_TOLERANCE = 1e-4
"""Maximum difference of a loss, because the last digits of logits depend on the CPU. For a loss above 1, the difference
is relative."""

HeldOut = Callable[[NDArray[np.float32]], ModelScores]
"""Evaluates a model with the given trainable parameters, float32 [n], on the recorded held-out examples."""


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

    def check(self, stored: Stored, outcome: Replay) -> None:
        """Compare an evaluation with the scores of its models."""
        data = stored.event.data
        if isinstance(data, ModelPublished):
            self._models.setdefault(data.round, data.model.sha256)
        if not isinstance(data, ModelEvaluated):
            return
        outcome.checked["evaluator"] += 1

        def compare(what: str, recorded: object, replayed: object) -> None:
            outcome.compare(stored.sequence, "evaluator", f"{what} of round {data.round}", recorded, replayed)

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
        compare("the details", details, details_of(self._classes, base, updated))
        compare("the evaluation's model", data.model, self._models.get(data.round))
        expected = evaluation_of(data.run, data.round, data.model, base, updated, data.details)
        for name in ("images", "base", "updated", "base_halves", "updated_halves"):
            compare(f"the evaluation's {name}", getattr(data, name), getattr(expected, name))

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
        if parameters.size * 4 != size:
            raise ObjectCorruptError(f"{4 * parameters.size} bytes instead of {size}")
        scores = self._held_out(parameters)
        if _is_close(scores.loss, recorded.loss):
            scores = dataclasses.replace(scores, loss=recorded.loss, fit=recorded.fit)
        return dataclasses.replace(scores, halves=_halves(scores.halves, recorded.halves))


def _halves(replayed: Halves | None, recorded: Halves | None) -> Halves | None:
    """Return the recorded scores of both halves if their losses agree with the replayed ones.

    Older evaluators did not record them.
    """
    if replayed is None or recorded is None:
        return None
    pairs = ((replayed.selection, recorded.selection), (replayed.report, recorded.report))
    is_same = all(
        _is_close(new.loss, old.loss) and (new.accuracy == old.accuracy or old.mean_absolute_error is not None)
        for new, old in pairs
    )
    return recorded if is_same else replayed


def _is_close(replayed: float, recorded: float) -> bool:
    return abs(replayed - recorded) <= LOSS_TOLERANCE * max(1.0, recorded)
