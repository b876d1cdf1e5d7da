"""Produce the evaluator's events for a simulated run.

An executor of processes scores each model in the background, while the next round trains.
"""

from __future__ import annotations

import logging
from collections import deque
from typing import Protocol

from fedbus.agents.core.learning.evaluation import details_of, evaluation_of
from fedbus.agents.core.learning.score_sums import PooledSums, with_training
from fedbus.agents.core.learning.scores import ModelScores
from fedbus.agents.core.schemas.events import EvaluationFailed, ModelEvaluated, RunStarted
from fedbus.agents.runtime.pooling import evaluation_of_means
from fedbus.bus.interface import JSON_TYPE
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.values import Ref
from fedbus.own_code.source import OwnCodeError
from fedbus.simulation.executors import ScoringExecutor
from fedbus.simulation.kept_objects import KeptModels
from fedbus.simulation.round_data import RoundEnd, Scores

log = logging.getLogger(__name__)


class Evaluations(Protocol):
    """Evaluates the models of a simulated run in order. The run calls ``begin`` for each, and later ``next``."""

    @property
    def are_waiting(self) -> bool:
        """Whether an evaluation has begun whose event ``next`` has not returned yet."""

    def begin(self, model: Ref, end: RoundEnd) -> None:
        """Begin to evaluate the model of a round."""

    def next(self) -> Payload:
        """Wait for the next event to publish, and return it."""


class HeldOutEvaluations:
    """The ``Evaluations`` of a run whose held-out examples are on the server.

    Args:
        classes: the names of the model's classes.
        objects: the store from which models are read, and to which the results by class are written.
        keeps_models: whether to keep all models. Otherwise, ``objects`` keeps the base model, the best and the newest.
    """

    def __init__(
        self,
        started: RunStarted,
        classes: tuple[str, ...],
        objects: MemoryObjects,
        executor: ScoringExecutor,
        *,
        keeps_models: bool,
    ) -> None:
        self._started = started
        self._classes = classes
        self._objects = objects
        self._executor = executor
        self._models = KeptModels(started, objects, keeps_all=keeps_models)
        self._waiting = deque[tuple[Ref, RoundEnd]]()
        """The models whose evaluation has begun, with their rounds."""
        self._base: Scores | None = None

    @property
    def are_waiting(self) -> bool:
        """Whether a model has no scores yet."""
        return bool(self._waiting)

    def begin(self, model: Ref, end: RoundEnd) -> None:
        """Queue a round's model with the executor."""
        if not self._repeats_base(model, end):
            self._executor.evaluate(self._objects.read(model), end)
        self._waiting.append((model, end))
        self._models.add(end.round, model)

    def _repeats_base(self, model: Ref, end: RoundEnd) -> bool:
        """Return whether a round's model equals the base model, so that the base model's scores can be reused.

        Own code is always run again, because its scores can also depend on the round and on the users' states.
        """
        started = self._started
        is_unchanged = end.round > 0 and model.sha256 == started.base_model.sha256
        return is_unchanged and not started.config.learning.has_own_scores

    def next(self) -> ModelEvaluated | EvaluationFailed:
        """Wait for the scores of the oldest waiting model, and return its event."""
        model, end = self._waiting.popleft()
        try:
            # The executor returns its results in the order of ``begin``.
            scores = self._base if self._repeats_base(model, end) else self._executor.scores()
        except OwnCodeError as error:
            # Tolerate only an exception that the code raises for the base model.
            if end.round or error.problem != "code_failed":
                raise
            return self._without_base(model, error)
        assert scores is not None, "the base model is evaluated first"
        if self._base is None:
            self._base = scores
        evaluated = self._event(end, model, self._base, scores)
        self._models.fold(evaluated)
        return evaluated

    def _without_base(self, model: Ref, error: OwnCodeError) -> EvaluationFailed:
        """Record an empty base score and report the failure, so that the run goes on, as a live run at sites would.

        Flower never lets a client evaluate before its first training, so a working Flower app can fail here.
        """
        log.warning("the first model gets no score, and the run goes on: %s", error.message)
        # These are empty sums, with 0 classes.
        self._base = PooledSums(0)
        return EvaluationFailed(run=self._started.run, round=0, model=model.sha256, reason="evaluate raised an error")

    def _event(self, end: RoundEnd, model: Ref, base: Scores, scores: Scores) -> ModelEvaluated:
        """Return a round's event, including the metrics that its training reported. Store any results by class."""
        number = end.round
        if isinstance(scores, PooledSums):
            assert isinstance(base, PooledSums)
            scores.training.extend(end.training)
            return evaluation_of_means(self._started, number, model.sha256, base, scores)
        assert isinstance(base, ModelScores)
        details = details_of(self._classes, base, scores, is_round_0=number == 0)
        ref = self._objects.add(details.model_dump_json().encode(), JSON_TYPE)
        event = evaluation_of(
            self._started.run,
            number,
            model.sha256,
            base,
            scores,
            ref,
            best_by=self._started.config.best_by,
            classes=self._classes,
        )
        return event.model_copy(update={"updated": with_training(event.updated, end.training)})
