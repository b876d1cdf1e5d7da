"""Evaluate the models of a simulated run, and drop each model after its last use."""

from __future__ import annotations

from collections import deque

import numpy as np

from fedbus.agents.core.learning.scores import ModelScores, details_of, evaluation_of
from fedbus.agents.core.schemas.events import ModelEvaluated, RunStarted
from fedbus.agents.core.views.best import Contenders, best_round, contenders_with
from fedbus.agents.tools.simulation.crew import Crew
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.schemas.values import Ref


class Evaluations:
    """The evaluations of one run, in the order of its models.

    Args:
        classes: the names of the model's classes.
        objects: has the models, and gets the results by class.
        keeps_models: whether to keep all models. Otherwise, ``objects`` keeps the base model, the best and the newest.
    """

    def __init__(
        self, started: RunStarted, classes: tuple[str, ...], objects: MemoryObjects, crew: Crew, *, keeps_models: bool
    ) -> None:
        self._started, self._classes, self._objects, self._crew = started, classes, objects, crew
        self._keeps_models = keeps_models
        self._waiting = deque[tuple[int, Ref]]()
        """The models whose evaluation has begun, with their rounds."""
        self._base: ModelScores | None = None
        self._contenders: Contenders = ()
        self._models: dict[int, Ref] = {}
        """The models that ``objects`` has, by round."""

    @property
    def are_waiting(self) -> bool:
        """Whether a model has no scores yet."""
        return bool(self._waiting)

    def begin(self, number: int, model: Ref) -> None:
        """Begin to evaluate the model of round ``number``. The unchanged base model is not evaluated again."""
        if number == 0 or model.sha256 != self._started.base_model.sha256:
            self._crew.evaluate(np.frombuffer(self._objects.read(model), "<f4"))
        self._waiting.append((number, model))
        self._models[number] = model

    def next(self) -> ModelEvaluated:
        """Return the event with the scores of the oldest model without any, and wait for them."""
        number, model = self._waiting.popleft()
        is_base = number > 0 and model.sha256 == self._started.base_model.sha256
        scores = self._base if is_base else self._crew.scores()
        assert scores is not None, "the base model is evaluated first"
        base = self._base = self._base or scores
        details = details_of(self._classes, base, scores)
        ref = self._objects.add(details.model_dump_json().encode(), "application/json")
        evaluated = evaluation_of(self._started.run, number, model.sha256, base, scores, ref)
        self._contenders = contenders_with(evaluated, self._contenders)
        if not self._keeps_models:
            self._drop_models(before=number)
        return evaluated

    def _drop_models(self, *, before: int) -> None:
        """Drop the models of earlier rounds, except for the base model and the best."""
        kept = {0, best.round if (best := best_round(self._contenders)) else 0}
        dropped = [self._models.pop(number) for number in list(self._models) if number < before and number not in kept]
        needed = {model.sha256 for model in self._models.values()}
        for model in dropped:
            if model.sha256 not in needed:
                self._objects.contents.pop(model.sha256, None)
