"""Begin in this process, and start worker processes once a round takes long enough for them to pay."""

from __future__ import annotations

import contextlib
import logging
import time
from collections import deque
from collections.abc import Iterator, Sequence

from fedbus.agents.core.learning.scores import ModelScores
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.tools.simulation.custom_training import CustomLearner, TrainingFunctionError
from fedbus.agents.tools.simulation.learner import Learner, RoundInputs, TrainedUpdate, Vector
from fedbus.agents.tools.simulation.workers import NotCopiedError, Workers

log = logging.getLogger(__name__)

ALONE_S = 0.05
"""Seconds of work in a round after which workers take over the rest. To start them and to hand them the tasks of a
short round would take longer than to train alone."""
FRESH_AFTER_S = 2.0
"""Seconds of work in all rounds before workers take over a training function. They import its packages first."""


class Elastic:
    """Trains and evaluates in this process at first, and in worker processes when there is much to do.

    A training function that does not work in workers stays in this process. Use it as a context manager, which ends the
    workers.

    Args:
        most: the largest number of workers. With 1, all work stays in this process.
    """

    def __init__(self, learner: Learner, most: int) -> None:
        self._learner, self._most = learner, most
        self._models = deque[Vector]()
        """The models to evaluate in this process."""
        self._workers: Workers | None = None
        self._was_long = False
        """Whether the last round in this process took so long that workers should train the next one."""
        self._forks = not isinstance(learner, CustomLearner)
        self._total_s = 0.0
        self._running = contextlib.ExitStack()

    def __enter__(self) -> Elastic:
        return self

    def __exit__(self, *_: object) -> None:
        self._running.close()

    @property
    def engine(self) -> str:
        """Name of the software that trains, as events contain it."""
        return self._learner.engine

    def train(self, tasks: Sequence[TaskAssigned], shared: RoundInputs) -> Iterator[TrainedUpdate]:
        """Begin to train the tasks. The result yields their updates in the same order, and waits for them."""
        workers = self._employ() if self._was_long else None
        if workers is None:
            return self._alone(tasks, shared)
        return self._or_alone(workers.train(tasks, shared), tasks, shared)

    def _alone(self, tasks: Sequence[TaskAssigned], shared: RoundInputs) -> Iterator[TrainedUpdate]:
        updates, spent_s = self._learner.train(tasks, shared), 0.0
        at_once = self._learner.at_once(shared.spec)
        for done in range(1, len(tasks) + 1):
            started = time.monotonic()
            update = next(updates)
            took_s = time.monotonic() - started
            spent_s, self._total_s = spent_s + took_s, self._total_s + took_s
            pays = spent_s > ALONE_S and (self._forks or self._total_s > FRESH_AFTER_S)
            self._was_long = self._most > 1 and (self._workers is not None or (pays and len(tasks) > 1))
            yield update
            # Users that one call trains together are done together.
            if self._was_long and done < len(tasks) and done % at_once == 0:
                yield from self.train(tasks[done:], shared)
                return

    def _or_alone(
        self, updates: Iterator[TrainedUpdate], tasks: Sequence[TaskAssigned], shared: RoundInputs
    ) -> Iterator[TrainedUpdate]:
        """Yield the updates of workers. If a training function fails there, train the other tasks in this process."""
        done = 0
        try:
            for update in updates:
                done += 1
                yield update
            return
        except TrainingFunctionError as error:
            self._stay_alone(f"in a worker, {error.message}")
        # A mistake in the function raises its error again, now with its traceback.
        yield from self._learner.train(tasks[done:], shared)

    def _stay_alone(self, reason: str) -> None:
        if self._most > 1:
            log.warning("training goes on in one process, as with workers=1: %s", reason)
        self._most, self._was_long = 1, False

    def evaluate(self, model: Vector) -> None:
        """Begin to evaluate a model."""
        if self._workers:
            self._workers.evaluate(model)
        else:
            self._models.append(model)

    def scores(self) -> ModelScores:
        """Return the result of the oldest evaluation, and wait for it."""
        return self._workers.scores() if self._workers else self._learner.scores(self._models.popleft())

    def _employ(self) -> Workers | None:
        """Return the workers, or None if they cannot start. New ones get the models that wait for their evaluation."""
        if self._workers is None:
            try:
                self._workers = self._running.enter_context(Workers(self._learner, self._most, forks=self._forks))
            except NotCopiedError as error:
                self._stay_alone(f"the function uses something that cannot be copied to a worker ({error})")
                return None
            while self._models:
                self._workers.evaluate(self._models.popleft())
        return self._workers
