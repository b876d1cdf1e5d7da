"""Decide where a simulation trains and evaluates: in this process at first, and in worker processes once that pays.

Most learners can be forked, which is cheap. Those that call the user's training function or code need fresh processes,
which import their packages again. So their workers start only after more work. ``pool.py`` has the processes.
"""

from __future__ import annotations

import contextlib
import logging
import sys
import time
from collections import deque
from collections.abc import Iterator, Sequence

from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.runtime.machine import available_cores
from fedbus.bus.process.garbage import keep_freed_memory
from fedbus.preparing.code_settings import TrainingFunctionError
from fedbus.simulation.learners.learner import SimulatedLearner
from fedbus.simulation.round_data import RoundEnd, RoundInputs, Scores, TrainedUpdate
from fedbus.simulation.time_shares import Stopwatch, TimeShares
from fedbus.simulation.workers.pool import EvaluationJob, NotCopiedError, WorkerPool

log = logging.getLogger(__name__)

ALONE_S = 0.05
"""Seconds of work in a round after which workers take over the rest. To start them and to hand them the tasks of a
short round would take longer than to train alone."""
_TURN_SHARE = 0.1
"""Share of ``ALONE_S`` for which this process trains before it hands the updates to the simulated aggregator."""
FORK_S = 0.02
"""Seconds allowed to fork one worker. Workers start once evaluations have taken longer than forking them all."""
FRESH_AFTER_S = 2.0
"""Seconds of work in all rounds before workers take over a training function. They import its packages first."""
START_METHOD = "fork" if sys.platform == "linux" else "spawn"
"""How simulations and experiments start processes. Other systems cannot fork safely, so a process imports fedbus."""


class Elastic:
    """Trains tasks and evaluates models: in this process at first, and in worker processes when there is much to do.

    The work moves in these steps:

    1. Training begins in this process. Once a round has taken ``ALONE_S``, workers get its remaining tasks and the
       next rounds. A learner that cannot be forked also waits until all its training here has taken longer than
       ``FRESH_AFTER_S`` plus its own time to start.
    2. If the workers of a forkable learner had less than half of ``ALONE_S`` to do, the next round begins here again.
    3. Slow evaluations can start the workers too. Once started, the workers stay, and do all further evaluations.
    4. If the user's training function fails in a worker or cannot be copied to one, training stays here for good.

    Use it as a context manager, which ends the workers.

    Args:
        most: the largest number of workers. With 1, all work stays in this process.
    """

    def __init__(self, learner: SimulatedLearner, most: int) -> None:
        self._learner = learner
        self._most = most
        self._cores = min(most, available_cores())
        self._models = deque[EvaluationJob]()
        """The models to evaluate in this process."""
        self._workers: WorkerPool | None = None
        self._wants_workers = False
        """Whether the last round in this process took so long that workers should train the next one."""
        self._total_s = 0.0
        """The seconds of all training in this process."""
        self._has_scored = False
        self._running = contextlib.ExitStack()
        self._jobs = Stopwatch()
        """The CPU time of all training and evaluation in this process."""
        self._scoring = Stopwatch()
        """The CPU time of the evaluations in this process, without the first."""
        self._began_at = time.monotonic()
        self._cpu_before_s = time.process_time()
        keep_freed_memory()

    def __enter__(self) -> Elastic:
        return self

    def __exit__(self, *_: object) -> None:
        self._running.close()

    @property
    def engine(self) -> str:
        """Name of the software that trains, as events contain it."""
        return self._learner.engine

    def time_shares(self) -> TimeShares:
        """Return what the cores have done so far."""
        this_process = self._learner.cpu_seconds(self._jobs.seconds, time.process_time() - self._cpu_before_s)
        processes = [this_process, *(self._workers.cpu_seconds if self._workers else ())]
        return TimeShares.of(time.monotonic() - self._began_at, self._cores, processes)

    def train(self, tasks: Sequence[TaskAssigned], shared: RoundInputs) -> Iterator[TrainedUpdate]:
        """Begin to train the tasks. The result yields their updates in the same order, and waits for them."""
        users_per_call = self._jobs.timed(self._learner.at_once)(shared.spec)
        if self._learner.forks and self._workers and self._workers.new_seconds() < ALONE_S / 2:
            # The workers have had little to do since the last call, so train here again. The round that started them
            # may have been long only because of a pause of the garbage collector.
            self._wants_workers = False
        return self._train_anywhere(tasks, shared, users_per_call)

    def _train_anywhere(
        self, tasks: Sequence[TaskAssigned], shared: RoundInputs, users_per_call: int
    ) -> Iterator[TrainedUpdate]:
        """Train in workers if they are wanted and can start, and otherwise in this process."""
        workers = self._employ() if self._wants_workers else None
        if workers:
            return self._with_fallback(workers.train(tasks, shared, users_per_call), tasks, shared)
        return self._train_here(tasks, shared, users_per_call)

    def _train_here(
        self, tasks: Sequence[TaskAssigned], shared: RoundInputs, users_per_call: int
    ) -> Iterator[TrainedUpdate]:
        """Train in this process, and pass the rest of the round to workers once it has proved to be long."""
        updates = self._learner.train(tasks, shared)
        # Use the CPU time, because other programs can make a short round take long. But the user's function, which is
        # not forked, may wait for a GPU, and only the wall clock shows that.
        clock = time.process_time if self._learner.forks else time.monotonic
        done = 0
        spent_s = 0.0
        while done < len(tasks):
            started = clock()
            ready = self._jobs.timed(_next_updates)(updates, users_per_call)
            took_s = clock() - started
            done += len(ready)
            spent_s += took_s
            self._total_s += took_s
            if len(tasks) > 1 and self._workers_pay(spent_s):
                self._wants_workers = True
            yield from ready
            if self._wants_workers and done < len(tasks):
                yield from self._train_anywhere(tasks[done:], shared, users_per_call)
                return

    def _workers_pay(self, round_s: float) -> bool:
        """Return whether workers are worth their start, after this many seconds of training in this round."""
        if self._most <= 1 or round_s <= ALONE_S:
            return False
        return self._learner.forks or self._total_s > FRESH_AFTER_S + self._learner.start_s

    @property
    def _can_fork(self) -> bool:
        return self._learner.forks and START_METHOD == "fork"

    def _with_fallback(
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
        yield from self.train(tasks[done:], shared)

    def _stay_alone(self, reason: str) -> None:
        """Do all further training in this process, and log the reason once."""
        if self._most > 1:
            log.warning("training goes on in one process, as with workers=1: %s", reason)
        self._most = 1
        self._wants_workers = False

    def evaluate(self, model: bytes, end: RoundEnd) -> None:
        """Begin to evaluate a model. A worker can do that beside a round that is too short to be split."""
        scoring_is_slow = self._scoring.seconds > FORK_S * self._most
        if self._can_fork and self._most > 1 and scoring_is_slow:
            self._employ()
        if self._workers:
            self._workers.evaluate(model, end)
        else:
            self._models.append(EvaluationJob(model, end))

    def scores(self) -> Scores:
        """Return the result of the oldest evaluation, and wait for it."""
        if self._workers:
            return self._workers.scores()
        evaluate = self._jobs.timed(self._learner.scores)
        # The first evaluation also opens the model, so it does not tell how long the others take.
        if self._has_scored:
            evaluate = self._scoring.timed(evaluate)
        self._has_scored = True
        job = self._models.popleft()
        return evaluate(job.model, job.end)

    def _employ(self) -> WorkerPool | None:
        """Return the workers, or None if they cannot start. New ones get the models that wait for their evaluation."""
        if self._workers is None:
            try:
                self._workers = self._running.enter_context(WorkerPool(self._learner, self._most, forks=self._can_fork))
            except NotCopiedError as error:
                self._stay_alone(f"the function uses something that cannot be copied to a worker ({error})")
                return None
            while self._models:
                self._workers.evaluate(*self._models.popleft())
        return self._workers


def _next_updates(updates: Iterator[TrainedUpdate], users_per_call: int) -> list[TrainedUpdate]:
    """Return the next updates: whole groups of ``users_per_call``, until a few milliseconds have passed.

    Training and server then take turns less often, and the code of each stays in the CPU's cache.
    """
    ready = []
    end = time.monotonic() + ALONE_S * _TURN_SHARE
    for update in updates:
        ready.append(update)
        if len(ready) % users_per_call == 0 and time.monotonic() >= end:
            break
    return ready
