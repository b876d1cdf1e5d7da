"""Spread the users and the evaluations of one simulation over a cluster."""

from __future__ import annotations

import math
import pickle
import time
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future
from dataclasses import replace
from functools import cache, partial
from itertools import islice
from operator import methodcaller
from pathlib import Path
from typing import Any

from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.agents.tools.simulation.cluster.connection import Cluster
from fedbus.agents.tools.simulation.cluster.parcels import Parcels, pickled
from fedbus.agents.tools.simulation.learner import (
    RoundEnd,
    RoundInputs,
    Scores,
    SimulatedLearner,
    TrainedUpdate,
    Vector,
)
from fedbus.agents.tools.simulation.partial_sums import train_and_sum
from fedbus.agents.tools.simulation.time_shares import CpuSeconds, TimeShares
from fedbus.agents.tools.simulation.workers import JOB_BYTES, shrinking_parts

SHORTEST_S, MOST_USERS = 0.5, 2_000
"""Least work in a job, which pays for its way, and its most users, which bounds what a lost worker costs."""
MODEL_BYTES_S = 4e6
"""Bytes of the model for which a job gets a further second of work. It takes the model there, and the sum back."""
AHEAD = 4
"""Jobs for each place whose results may wait in the caller's memory."""


class ClusterCrew:
    """A ``ScoringCrew`` on a cluster.

    Args:
        opened: returns the learner on a worker. ``parcels`` has the files that it needs.
    """

    def __init__(
        self, cluster: Cluster, opened: Callable[[], SimulatedLearner], parcels: Parcels, device: str | None
    ) -> None:
        self._cluster, self._parcels, self._device = cluster, parcels, device
        self._learner = parcels.add({"learner": pickled(opened, "the training function")}) / "learner"
        self.engine, self._at_once, self._user_s = "", 0, SHORTEST_S
        self._evaluations = deque[Future[Any]]()
        self._spent, self._began_at, self._cpu_before_s = list[CpuSeconds](), time.monotonic(), time.process_time()

    def train(self, tasks: Sequence[TaskAssigned], shared: RoundInputs) -> Iterator[TrainedUpdate]:
        """Yield the updates of the tasks in their order."""
        if not self._at_once:
            self.engine, self._at_once = self._result(self._submit(partial(_about, spec=shared.spec)))
        size, places = self._at_once, self._cluster.places
        most = (MOST_USERS if shared.summing else min(MOST_USERS, 4 * JOB_BYTES // shared.base.nbytes)) // size or 1
        fewest = min(most, math.ceil((SHORTEST_S + shared.base.nbytes / MODEL_BYTES_S) / self._user_s / size))
        # A job has whole calls of the engine, so the number of workers changes no rounding.
        calls = shrinking_parts(math.ceil(len(tasks) / size), places, fewest, most)
        parts = (tasks[size * part.start : size * part.stop] for part in calls)
        jobs = (partial(train_and_sum, tasks=it, shared=replace(shared, states=shared.states_of(it))) for it in parts)
        begun = deque[Future[Any]]()
        while True:
            begun += map(self._submit, islice(jobs, max(0, AHEAD * self._cluster.places - len(begun))))
            if not begun:
                return
            updates = self._result(begun.popleft())
            self._user_s = max(1e-6, self._spent[-1].jobs / len(updates))
            yield from updates

    def evaluate(self, model: Vector, end: RoundEnd) -> None:
        """Begin to evaluate a model."""
        self._evaluations.append(self._submit(methodcaller("scores", model, end)))

    def scores(self) -> Scores:
        """Return the result of the oldest evaluation, and wait for it."""
        scores: Scores = self._result(self._evaluations.popleft())
        return scores

    def time_shares(self) -> TimeShares:
        """Return what the cores of the workers and of this process have done so far."""
        own = CpuSeconds(total=time.process_time() - self._cpu_before_s)
        return TimeShares.of(time.monotonic() - self._began_at, self._cluster.places, [own, *self._spent])

    def _submit(self, work: Callable[[SimulatedLearner], object]) -> Future[Any]:
        job = pickle.dumps(partial(_work, self._learner, work), pickle.HIGHEST_PROTOCOL)
        return self._cluster.submit(job, self._parcels, self._device)

    def _result(self, job: Future[Any]) -> Any:
        result, spent = job.result()
        self._spent.append(spent)
        return result


@cache
def _open(path: Path) -> SimulatedLearner:
    learner: SimulatedLearner = pickle.loads(path.read_bytes())()
    return learner


def _about(learner: SimulatedLearner, spec: TaskSpec) -> tuple[str, int]:
    return learner.engine, learner.at_once(spec)


def _work(path: Path, work: Callable[[SimulatedLearner], object], report: object) -> tuple[object, CpuSeconds]:
    learner = _open(path)
    learner.arithmetic.seconds, learner.child_seconds, began = 0.0, 0.0, time.process_time()
    result, seconds = work(learner), time.process_time() - began
    return result, learner.cpu_seconds(seconds, seconds)
