"""Spread the training and the evaluations of one simulation over a Dask cluster.

The learner, which holds data and model, travels to each worker once, as a file.
"""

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
from fedbus.simulation.cluster.bundles import Bundles, pickled
from fedbus.simulation.cluster.connection import Cluster
from fedbus.simulation.learners.learner import SimulatedLearner
from fedbus.simulation.round_data import RoundEnd, RoundInputs, Scores, TrainedUpdate
from fedbus.simulation.time_shares import CpuSeconds, TimeShares
from fedbus.simulation.workers.partial_sums import train_and_sum
from fedbus.simulation.workers.pool import JOB_BYTES, shrinking_parts

SHORTEST_S = 0.5
"""Fewest seconds of work in a job, so that sending it is worth the time."""
MOST_USERS = 2_000
"""Most users in a job, which limits the work that is lost with a worker."""
_RESULT_BYTES = 4 * JOB_BYTES
"""Most bytes of single updates in the result of a job."""
MODEL_BYTES_S = 4e6
"""A job gets one more second of work for this many bytes of the model, to outweigh sending the model and the result."""
AHEAD = 4
"""Jobs for each slot whose results may wait in the caller's memory."""


class ClusterExecutor:
    """Trains and evaluates on a cluster, as the simulation's ``ScoringExecutor``.

    Args:
        opened: a function that creates the learner. It is pickled, and called once on each worker.
        bundles: the files that are sent to the workers.
        device: the torch device that the jobs need, such as ``cuda``, or None.
    """

    def __init__(
        self, cluster: Cluster, opened: Callable[[], SimulatedLearner], bundles: Bundles, device: str | None
    ) -> None:
        self._cluster = cluster
        self._bundles = bundles
        self._device = device
        folder_on_workers = bundles.add({"learner": pickled(opened, "the training function")})
        self._learner = folder_on_workers / "learner"
        """The path of the pickled function ``opened`` on a worker."""
        self.engine = ""
        """The name of the library with which the workers train, such as onnxruntime or torch."""
        self._users_per_call = 0
        """How many users the engine trains in one call. A worker reports this and ``engine`` in the first round."""
        self._user_s = SHORTEST_S
        """The CPU seconds for one user in the latest job."""
        self._evaluations = deque[Future[Any]]()
        self._spent = list[CpuSeconds]()
        """The CPU time of each job whose result was collected, in that order."""
        self._began_at = time.monotonic()
        self._cpu_before_s = time.process_time()

    def train(self, tasks: Sequence[TaskAssigned], shared: RoundInputs) -> Iterator[TrainedUpdate]:
        """Yield the updates of the tasks in their order."""
        if not self._users_per_call:
            question = self._submit(partial(_engine_and_users_per_call, spec=shared.spec))
            self.engine, self._users_per_call = self._result(question)
        jobs = (_training_job(part, shared) for part in self._parts(tasks, shared))
        begun = deque[Future[Any]]()
        while True:
            room = max(0, AHEAD * self._cluster.slots - len(begun))
            begun += map(self._submit, islice(jobs, room))
            if not begun:
                return
            updates = self._result(begun.popleft())
            # The speed of the latest job sets the size of the next round's jobs. It is a divisor, so it must not be 0.
            latest_job_s = self._spent[-1].jobs
            self._user_s = max(1e-6, latest_job_s / len(updates))
            yield from updates

    def _parts(self, tasks: Sequence[TaskAssigned], shared: RoundInputs) -> Iterator[Sequence[TaskAssigned]]:
        """Divide a round into jobs that get smaller, so that all workers end at about the same time.

        The engine can train several users in one call, and its rounding depends on how they are grouped. Each job has
        whole calls, so the groups and the result are the same for any number of workers.
        """
        per_call = self._users_per_call
        most_users = MOST_USERS
        if not shared.summing:
            # The job cannot return the sum of its updates, so its result has a model's size for each user.
            most_users = min(MOST_USERS, _RESULT_BYTES // len(shared.model))
        most_calls = max(1, most_users // per_call)
        # A job should last long enough to be worth sending. If that conflicts with the upper limit, the limit wins.
        shortest_s = SHORTEST_S + len(shared.model) / MODEL_BYTES_S
        fewest_calls = min(most_calls, math.ceil(shortest_s / self._user_s / per_call))
        all_calls = math.ceil(len(tasks) / per_call)
        for calls in shrinking_parts(all_calls, self._cluster.slots, fewest_calls, most_calls):
            yield tasks[per_call * calls.start : per_call * calls.stop]

    def evaluate(self, model: bytes, end: RoundEnd) -> None:
        """Begin to evaluate a model."""
        self._evaluations.append(self._submit(methodcaller("scores", model, end)))

    def scores(self) -> Scores:
        """Return the result of the oldest evaluation, and wait for it."""
        scores: Scores = self._result(self._evaluations.popleft())
        return scores

    def time_shares(self) -> TimeShares:
        """Return what the cores of the workers and of this process have done so far."""
        this_process = CpuSeconds(total=time.process_time() - self._cpu_before_s)
        return TimeShares.of(time.monotonic() - self._began_at, self._cluster.slots, [this_process, *self._spent])

    def _submit(self, work: Callable[[SimulatedLearner], object]) -> Future[Any]:
        job = pickle.dumps(partial(_work, self._learner, work), pickle.HIGHEST_PROTOCOL)
        return self._cluster.submit(job, self._bundles, self._device)

    def _result(self, job: Future[Any]) -> Any:
        """Wait for a job, record its CPU time, and return its result."""
        result, spent = job.result()
        self._spent.append(spent)
        return result


def _training_job(tasks: Sequence[TaskAssigned], shared: RoundInputs) -> Callable[[SimulatedLearner], object]:
    """Return the work of training these tasks. It carries only their users' states."""
    with_their_states = replace(shared, states=shared.states_of(tasks))
    return partial(train_and_sum, tasks=tasks, shared=with_their_states)


# The functions below run on a worker.


@cache
def _open(path: Path) -> SimulatedLearner:
    open_learner = pickle.loads(path.read_bytes())
    learner: SimulatedLearner = open_learner()
    return learner


def _engine_and_users_per_call(learner: SimulatedLearner, spec: TaskSpec) -> tuple[str, int]:
    return learner.engine, learner.at_once(spec)


def _work(path: Path, work: Callable[[SimulatedLearner], object], report: object) -> tuple[object, CpuSeconds]:
    """Return the result of ``work`` and its CPU time. The cluster passes ``report`` for progress, which is unused."""
    learner = _open(path)
    learner.reset_cpu_seconds()
    began = time.process_time()
    result = work(learner)
    seconds = time.process_time() - began
    return result, learner.cpu_seconds(jobs=seconds, total=seconds)
