"""Limit the memory of a simulation, by keeping only the models that it still needs.

With ``keeps_all``, the object store keeps every model, because a recording that can be replayed needs them all.
"""

from __future__ import annotations

from fedbus.agents.core.schemas.events import EvaluationFailed, ModelEvaluated, RunStarted
from fedbus.agents.core.views.best import Contenders, best_round, contenders_with
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.schemas.values import Ref


class KeptModels:
    """Drops the models of earlier rounds from ``objects``, except for the base model, the best, and the result.

    The simulation calls ``add`` for each new model, and ``fold`` with the result of its evaluation.
    """

    def __init__(self, started: RunStarted, objects: MemoryObjects, *, keeps_all: bool) -> None:
        self._started = started
        self._objects = objects
        self._keeps_all = keeps_all
        self._contenders: Contenders = ()
        """The evaluated rounds that can still turn out to be the best."""
        self._trained_contenders: Contenders = ()
        """The same without the base model. The best of these is the run's result, even if the base model is better."""
        self._models: dict[int, Ref] = {}

    def add(self, number: int, model: Ref) -> None:
        """Note the model of a round."""
        self._models[number] = model

    def fold(self, result: ModelEvaluated | EvaluationFailed) -> None:
        """Drop the models that are not needed after this evaluation."""
        if self._keeps_all:
            return
        if isinstance(result, ModelEvaluated):
            self._contenders = contenders_with(result, self._contenders)
            if result.round > 0:
                self._trained_contenders = contenders_with(result, self._trained_contenders, with_base=False)
        oldest_needed = result.round
        asynchronous = self._started.config.asynchronous
        if asynchronous and self._started.batch_norms:
            # An update can arrive up to ``max_staleness`` rounds late. To average its batch norm statistics, the
            # aggregator needs the model that it was trained from.
            oldest_needed -= asynchronous.max_staleness
        winners = (best_round(self._contenders), best_round(self._trained_contenders))
        kept = {0} | {winner.round for winner in winners if winner}
        earlier = [number for number in self._models if number < oldest_needed]
        dropped = [self._models.pop(number) for number in earlier if number not in kept]
        # Two rounds can have the same model.
        needed = {model.sha256 for model in self._models.values()}
        for model in dropped:
            if model.sha256 not in needed:
                self._objects.contents.pop(model.sha256, None)
