"""Run the learner of a simulation in worker processes on this machine.

There are two ways to start a worker. A *forked* one shares the memory of the examples and of the open model. But it
lacks its parent's threads, for which OpenMP, thread pools and CUDA would wait without end. A caller's own training
function may use any of these, so it runs in *fresh* processes, which get a pickled copy of the learner. The other start
methods of ``multiprocessing`` do not serve here: they run the user's script again, and find no function of a notebook.

Jobs and results pass through mailboxes. A worker's pipe only carries signals: an empty message means that the next
mailbox is filled, and any other is an error.
"""

from __future__ import annotations

import contextlib
import gc
import math
import multiprocessing
import os
import pickle
import signal
import sys
import time
import warnings
from collections import deque
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from itertools import cycle
from multiprocessing.connection import Connection, wait
from multiprocessing.process import BaseProcess
from typing import Any, NamedTuple

from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.runtime.machine import ONE_THREAD
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.garbage import keep_freed_memory
from fedbus.simulation.learners.learner import SimulatedLearner
from fedbus.simulation.round_data import RoundEnd, RoundInputs, Scores, TrainedUpdate
from fedbus.simulation.time_shares import CpuSeconds, Stopwatch
from fedbus.simulation.workers.partial_sums import train_and_sum
from fedbus.simulation.workers.pickling import copy_of
from fedbus.simulation.workers.processes import (
    END_S,
    FreshProcess,
    Mailbox,
    WorkerFailedError,
    allow_more_files,
    end_child,
    messages_of,
    outcome_of,
)

JOBS_AHEAD = 2
"""Jobs that a worker has at a time, so that it never waits for the next one."""
JOB_BYTES = 1 << 24
"""Most bytes of updates in the result of a job, unless one call of the engine trains more users."""
SUMMED_USERS = 16
"""Users that a job may have with any model, if it returns their sum."""
CHECK_S = 1.0
"""Seconds between checks whether the workers still run. A dead worker's pipe stays open if its child holds it."""


class NotCopiedError(Exception):
    """A fresh worker cannot get a copy of the learner."""


class _TrainingJob(NamedTuple):
    """The job to train some users of a round.

    Attributes:
        shared: the round's model and settings, or None if the worker has them from its previous job.
        states: the states of these users.
    """

    tasks: Sequence[TaskAssigned]
    shared: RoundInputs | None
    states: dict[str, bytes]


class EvaluationJob(NamedTuple):
    """The job to evaluate the model of a round."""

    model: bytes
    end: RoundEnd


@dataclass
class _Worker:
    """A worker process. Jobs and their results pass through its mailboxes in turn, and the connection announces them.

    It has ``JOBS_AHEAD`` mailboxes and at most that many jobs, which it does in order. A result replaces its job in the
    same mailbox, so the next mailbox in the cycle is always free when the worker may get another job.

    Attributes:
        held: the numbers of its unfinished jobs, each with its mailbox.
        shared: the round's inputs that were last sent to it.
        evaluation: the job number of its last evaluation, or 0 if it had none.
    """

    process: BaseProcess | FreshProcess
    mailboxes: Iterator[Mailbox]
    held: deque[tuple[int, Mailbox]] = field(default_factory=deque)
    shared: RoundInputs | None = None
    evaluation: int = 0
    cpu_seconds: CpuSeconds = field(default_factory=CpuSeconds)

    @property
    def load(self) -> int:
        """The number of its jobs. An evaluation is slow and counts as a full load, so no job waits behind it."""
        if not self.held:
            return 0
        newest_job, _ = self.held[-1]
        return JOBS_AHEAD if newest_job == self.evaluation else len(self.held)


class WorkerPool:
    """Worker processes that carry out jobs: the tasks of several users, or the evaluation of a model.

    Use it as a context manager, which ends the processes.

    Args:
        forks: whether to fork the workers. Otherwise, they are fresh processes.

    Raises:
        NotCopiedError: the learner cannot be pickled, or a fresh worker cannot load it.
    """

    def __init__(self, learner: SimulatedLearner, count: int, *, forks: bool) -> None:
        self._learner = learner
        self._waiting = deque[tuple[int, _TrainingJob | EvaluationJob]]()
        self._workers: dict[Connection, _Worker] = {}
        self._mailboxes: list[Mailbox] = []
        self._results: dict[int, Any] = {}
        self._next_job = 0
        self._counted_s = 0.0
        self._evaluations = deque[int]()
        # Raise the limit of open files. Each worker needs its mailboxes, a connection and the two pipes of
        # ``multiprocessing``. Room for four more workers covers the files that are open only during a start.
        allow_more_files((JOBS_AHEAD + 3) * (count + 4))
        try:
            if forks:
                self._fork(count)
            else:
                self._start_fresh(count)
        except BaseException:
            self.__exit__()
            raise

    def _new_mailboxes(self) -> list[Mailbox]:
        self._mailboxes.extend(Mailbox() for _ in range(JOBS_AHEAD))
        return self._mailboxes[-JOBS_AHEAD:]

    def _fork(self, count: int) -> None:
        context = multiprocessing.get_context("fork")
        for _ in range(count):
            parent_end, child_end = context.Pipe()
            mailboxes = self._new_mailboxes()
            arguments = (child_end, mailboxes, self._learner, (parent_end, *self._workers))
            process = context.Process(target=_work, args=arguments, daemon=True)
            with child_end, warnings.catch_warnings():
                # Python warns of a fork while any thread runs. The threads of numpy's matrix products survive it.
                warnings.simplefilter("ignore", DeprecationWarning)
                process.start()
            self._workers[parent_end] = _Worker(process, cycle(mailboxes))

    def _start_fresh(self, count: int) -> None:
        """Start new interpreters, send each a copy of the learner, and wait until all have loaded it."""
        try:
            copy = copy_of(self._learner)
        except Exception as error:
            raise NotCopiedError(f"{type(error).__name__}: {error}") from None
        for _ in range(count):
            parent_end, child_end = multiprocessing.Pipe()
            mailboxes = self._new_mailboxes()
            with child_end:
                self._workers[parent_end] = _Worker(FreshProcess(work_on_copy, child_end, mailboxes), cycle(mailboxes))
        for connection in self._workers:
            with self._explained(connection):
                connection.send_bytes(copy)
        for connection in self._workers:
            with self._explained(connection):
                if problem := connection.recv():
                    raise NotCopiedError(problem)

    def __enter__(self) -> WorkerPool:
        return self

    def __exit__(self, *_: object) -> None:
        for connection in self._workers:
            connection.close()
        for mailbox in self._mailboxes:
            mailbox.close()
        for worker in self._workers.values():
            end_child(worker.process)

    @property
    def cpu_seconds(self) -> list[CpuSeconds]:
        """The CPU time of each worker until its latest result."""
        return [worker.cpu_seconds for worker in self._workers.values()]

    def new_seconds(self) -> float:
        """Return the CPU time of the jobs that have ended since the last call."""
        before = self._counted_s
        self._counted_s = sum(seconds.jobs for seconds in self.cpu_seconds)
        return self._counted_s - before

    def train(self, tasks: Sequence[TaskAssigned], shared: RoundInputs, at_once: int) -> Iterator[TrainedUpdate]:
        """Begin to train the tasks. Return an iterator that waits for their updates, and yields them in order.

        ``at_once`` is the number of users that the engine trains in one call.
        """
        most_users = JOB_BYTES // len(shared.model)
        if shared.summing:
            # The job returns only the sum of its updates, so more users do not make its result larger.
            most_users = max(most_users, SUMMED_USERS)
        parts = (tasks[part] for part in shrinking_parts(len(tasks), len(self._workers), at_once, most_users))
        jobs = [self._begin(_TrainingJob(part, shared, shared.states_of(part))) for part in parts]
        self._hand_out()
        return (update for job in jobs for update in self._result(job))

    def evaluate(self, model: bytes, end: RoundEnd) -> None:
        """Begin to evaluate a model."""
        self._evaluations.append(self._begin(EvaluationJob(model, end)))
        self._hand_out()

    def scores(self) -> Scores:
        """Return the result of the oldest evaluation, and wait for it."""
        scores: Scores = self._result(self._evaluations.popleft())
        return scores

    def _begin(self, job: _TrainingJob | EvaluationJob) -> int:
        """Queue a job, and return its number. The numbers start at 1."""
        self._next_job += 1
        self._waiting.append((self._next_job, job))
        return self._next_job

    def _hand_out(self) -> None:
        """Give waiting jobs to the workers with the fewest. The last jobs go to whichever worker is idle first."""
        while self._waiting:
            connection, worker = min(self._workers.items(), key=lambda item: item[1].load)
            # Near the end, a job queued behind a slow one would leave other workers idle. So each then gets only one.
            full_load = JOBS_AHEAD if len(self._waiting) > len(self._workers) else 1
            if worker.load >= full_load:
                return
            number, job = self._waiting.popleft()
            if not isinstance(job, _TrainingJob):
                worker.evaluation = number
            elif job.shared is None or job.shared is worker.shared:
                # The worker has this very object from an earlier job. Inputs are compared by identity, so the caller
                # must pass a new object whenever they change.
                job = job._replace(shared=None)
            else:
                # A worker gets the round's model only once. Each job has the states of its own users.
                worker.shared = job.shared
                job = job._replace(shared=replace(job.shared, states={}))
            mailbox = next(worker.mailboxes)
            if problem := mailbox.put(job):
                raise WorkerFailedError(problem)
            worker.held.append((number, mailbox))
            with self._explained(connection):
                connection.send_bytes(b"")

    def _result(self, job: int) -> Any:
        """Collect results and hand out further jobs until this job has ended. Return its result, or raise its error."""
        while job not in self._results:
            ready = wait(list(self._workers), CHECK_S)
            for connection, worker in self._workers.items():
                if connection in ready:
                    with self._explained(connection):
                        if problem := connection.recv_bytes():
                            raise WorkerFailedError(problem.decode())
                    number, mailbox = worker.held.popleft()
                    self._results[number], worker.cpu_seconds = mailbox.get()
                elif not ready and worker.process.exitcode is not None:
                    raise _ended(worker.process)
            self._hand_out()
        result = self._results.pop(job)
        if isinstance(result, FedbusError):
            raise result
        return result

    @contextlib.contextmanager
    def _explained(self, connection: Connection) -> Iterator[None]:
        """Turn a broken connection into a WorkerFailedError with the worker's exit code."""
        try:
            yield
        except EOFError, OSError:
            raise _ended(self._workers[connection].process) from None


def shrinking_parts(tasks: int, workers: int, at_once: int, most: int) -> Iterator[slice]:
    """Split the tasks of a round into jobs that get smaller, so that all workers end at about the same time.

    Args:
        at_once: the number of users in one call of the engine. A job has whole calls, unless a worker would get none.
        most: the largest number of tasks in a job with several calls.
    """
    unit = min(at_once, math.ceil(tasks / workers))
    start = 0
    while start < tasks:
        # Each job takes a fixed fraction of the remaining tasks, rounded down to whole calls.
        share_of_rest = (tasks - start) // (JOBS_AHEAD * workers)
        units = max(1, min(share_of_rest, most) // unit)
        size = unit * units
        yield slice(start, start + size)
        start += size


def _ended(process: BaseProcess | FreshProcess) -> WorkerFailedError:
    process.join(END_S)
    hint = "its memory was probably exhausted: use fewer workers" if process.exitcode == -signal.SIGKILL else ""
    return WorkerFailedError(f"a worker process ended with exit code {process.exitcode}", hint=hint)


def work_on_copy(descriptor: int, *mailboxes: int) -> None:
    """Run a fresh worker, given the file descriptors of its pipe and its mailboxes.

    The worker first receives the pickled learner. It replies with an empty text, or with the reason why loading failed.
    """
    connection = Connection(descriptor)
    with contextlib.suppress(EOFError, ConnectionError):
        copy = connection.recv_bytes()
        try:
            learner = pickle.loads(copy)
        except Exception as error:
            connection.send(f"{type(error).__name__}: {error}")
            return
        del copy
        connection.send("")
        keep_freed_memory()
        _work(connection, list(map(Mailbox, mailboxes)), learner)


def _work(
    connection: Connection,
    mailboxes: Sequence[Mailbox],
    learner: SimulatedLearner,
    inherited: Sequence[Connection] = (),
) -> None:
    """Carry out jobs until the simulation closes the connection.

    Args:
        inherited: the parent's ends of all pipes, of which a forked worker has copies.
    """
    # Ctrl-C reaches all processes of the terminal. The simulation ends its workers itself.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    for other in inherited:
        # As long as a copy of the other end is open, a worker does not notice that the simulation has ended.
        other.close()
    use_one_thread()
    # The garbage collector would copy the pages of all inherited objects.
    gc.freeze()
    learner.reset_cpu_seconds()
    jobs = Stopwatch()
    shared = None

    @jobs.timed
    def result_of(job: _TrainingJob | EvaluationJob) -> object:
        nonlocal shared
        if not isinstance(job, _TrainingJob):
            return learner.scores(*job)
        if job.shared is not None:
            shared = job.shared
        assert shared is not None
        return train_and_sum(learner, job.tasks, replace(shared, states=job.states))

    for _, mailbox in zip(messages_of(connection), cycle(mailboxes)):
        # An error is returned as the result, and the parent raises it.
        result = outcome_of(result_of, mailbox.get())
        problem = mailbox.put((result, learner.cpu_seconds(jobs.seconds, time.process_time())))
        del result
        with contextlib.suppress(ConnectionError):
            connection.send_bytes(problem.encode())


def use_one_thread() -> None:
    """Let a forked process use one core.

    The threads of OpenMP do not survive a fork, and torch would wait for them without end.
    """
    os.environ.update(ONE_THREAD)
    torch = sys.modules.get("torch")
    if torch is not None:
        torch.set_num_threads(1)
