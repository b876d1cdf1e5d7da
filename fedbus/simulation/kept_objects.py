"""Limit the memory of a simulation, by keeping only the models and the users' states that it still needs.

With ``keeps_all``, the object store keeps them all, because a recording that can be replayed needs them.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Sequence

from fedbus.agents.core.schemas.events import EvaluationFailed, ModelEvaluated, RunStarted, TaskAssigned
from fedbus.agents.core.views.best import Contenders, best_round, contenders_with
from fedbus.bus.interface import DEFAULT_TYPE, reference_to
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


class KeptStates:
    """Keeps the newest state of each user in memory.

    The simulation calls ``begin`` before each round, ``add`` for each update, and ``end`` after the run. Their argument
    ``newest`` refers to the current state of every user who has one.

    Args:
        objects: gets all states if ``keeps_all``, for a recording that has them. Otherwise, it gets the last ones.
        first: the states in ``objects`` with which the users begin, if the run continues an earlier one.
    """

    def __init__(self, objects: MemoryObjects, first: Collection[Ref] = (), *, keeps_all: bool) -> None:
        self._objects = objects
        self._keeps_all = keeps_all
        self._states = {ref.sha256: objects.read(ref) for ref in first}
        """States by SHA-256."""

    def add(self, state: bytes | None) -> Ref | None:
        """Keep a new state, if there is one, and return its reference."""
        if state is None:
            return None
        digest = hashlib.sha256(state).hexdigest()
        self._states[digest] = state
        if self._keeps_all:
            self._objects.contents[digest] = state
        return reference_to(digest, len(state), DEFAULT_TYPE)

    def begin(self, tasks: Sequence[TaskAssigned], newest: Collection[Ref]) -> dict[str, bytes]:
        """Return the states by user with which the tasks of a round begin, and forget all that are not ``newest``."""
        self._states = {ref.sha256: self._states[ref.sha256] for ref in newest}
        return {task.user: self._states[task.state.sha256] for task in tasks if task.state is not None}

    def read(self, state: Ref) -> bytes:
        """Return the content of a user's newest state."""
        return self._states[state.sha256]

    def end(self, newest: Collection[Ref]) -> None:
        """Add the newest states to the run's objects, because personal models are a result of the run."""
        for ref in newest:
            self._objects.contents[ref.sha256] = self._states[ref.sha256]
