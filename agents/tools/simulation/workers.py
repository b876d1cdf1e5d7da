"""Train and evaluate for a simulation: in this process at first, and in worker processes once that pays.

Forked workers share the memory of the examples and of the open model. A training function of the caller runs in fresh
processes, which get a copy of it. A forked process lacks the threads of its parent, so OpenMP, thread pools and CUDA
would wait for them without end. The other start methods of ``multiprocessing`` run the user's script again, and find no
function of a notebook.
"""

from __future__ import annotations

import contextlib
import gc
import logging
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
from fedbus.agents.runtime.machine import ONE_THREAD, available_cores
from fedbus.agents.tools.simulation.custom_training import TrainingFunctionError
from fedbus.agents.tools.simulation.learner import (
    RoundEnd,
    RoundInputs,
    Scores,
    SimulatedLearner,
    TrainedUpdate,
    Vector,
)
from fedbus.agents.tools.simulation.partial_sums import train_and_sum
from fedbus.agents.tools.simulation.processes import (
    FreshProcess,
    Mailbox,
    WorkerFailedError,
    allow_more_files,
    copy_of,
    messages_of,
    outcome_of,
)
from fedbus.agents.tools.simulation.time_shares import CpuSeconds, Stopwatch, TimeShares
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.garbage import keep_freed_memory

log = logging.getLogger(__name__)

ALONE_S = 0.05
"""Seconds of work in a round after which workers take over the rest. To start them and to hand them the tasks of a
short round would take longer than to train alone."""
FORK_S = 0.02
"""Seconds of all evaluations, for each worker, after which forked workers take over the evaluations."""
FRESH_AFTER_S = 2.0
"""Seconds of work in all rounds before workers take over a training function. They import its packages first."""
START_METHOD = "fork" if sys.platform == "linux" else "spawn"
"""How simulations and experiments start processes. Other systems cannot fork safely, so a process imports fedbus."""
JOBS_AHEAD = 2
"""Jobs that a worker has at a time, so that it never waits for the next one."""
JOB_BYTES = 1 << 24
"""Most bytes of updates in the result of a job, unless one call of the engine trains more users."""
SUMMED_USERS = 16
"""Users that a job may have with any model, if it returns their sum."""
END_S = 5.0
"""Seconds until a worker that does not end is killed."""
CHECK_S = 1.0
"""Seconds between checks whether the workers still run. A process that one has started can keep its connection open."""


class _NotCopiedError(Exception):
    """A fresh worker cannot get a copy of the learner."""


class Elastic:
    """Trains tasks and evaluates models: in this process at first, and in worker processes when there is much to do.

    A training function that does not work in workers stays in this process. Use it as a context manager, which ends the
    workers.

    Args:
        most: the largest number of workers. With 1, all work stays in this process.
    """

    def __init__(self, learner: SimulatedLearner, most: int) -> None:
        self._learner, self._most, self._cores = learner, most, min(most, available_cores())
        self._models = deque[_Evaluation]()
        """The models to evaluate in this process."""
        self._workers: _Workers | None = None
        self._was_long = False
        """Whether the last round in this process took so long that workers should train the next one."""
        self._forks = learner.forks
        self._total_s, self._has_scored = 0.0, False
        self._running = contextlib.ExitStack()
        self._jobs, self._scoring = Stopwatch(), Stopwatch()
        self._began_at, self._cpu_before_s = time.monotonic(), time.process_time()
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
        own = self._learner.cpu_seconds(self._jobs.seconds, time.process_time() - self._cpu_before_s)
        processes = [own, *(self._workers.cpu_seconds if self._workers else ())]
        return TimeShares.of(time.monotonic() - self._began_at, self._cores, processes)

    def train(self, tasks: Sequence[TaskAssigned], shared: RoundInputs) -> Iterator[TrainedUpdate]:
        """Begin to train the tasks. The result yields their updates in the same order, and waits for them."""
        at_once = self._jobs.timed(self._learner.at_once)(shared.spec)
        if self._forks and self._workers and self._workers.new_seconds() < ALONE_S / 2:
            # A pause of the garbage collector can make one of many short rounds long.
            self._was_long = False
        return self._anywhere(tasks, shared, at_once)

    def _anywhere(self, tasks: Sequence[TaskAssigned], shared: RoundInputs, at_once: int) -> Iterator[TrainedUpdate]:
        if self._was_long and (workers := self._employ()):
            return self._or_alone(workers.train(tasks, shared, at_once), tasks, shared)
        return self._alone(tasks, shared, at_once)

    def _alone(self, tasks: Sequence[TaskAssigned], shared: RoundInputs, at_once: int) -> Iterator[TrainedUpdate]:
        updates = self._learner.train(tasks, shared)
        # Other programs make a short round seem long. Only a training function may wait for something, such as a GPU.
        clock = time.process_time if self._forks else time.monotonic
        done, spent_s = 0, 0.0
        while done < len(tasks):
            started = clock()
            ready = self._jobs.timed(_next_updates)(updates, at_once)
            took_s = clock() - started
            done, spent_s, self._total_s = done + len(ready), spent_s + took_s, self._total_s + took_s
            pays = spent_s > ALONE_S and (self._forks or self._total_s > FRESH_AFTER_S + self._learner.start_s)
            self._was_long = self._most > 1 and (self._was_long or (pays and len(tasks) > 1))
            yield from ready
            if self._was_long and done < len(tasks):
                yield from self._anywhere(tasks[done:], shared, at_once)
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
        yield from self.train(tasks[done:], shared)

    def _stay_alone(self, reason: str) -> None:
        if self._most > 1:
            log.warning("training goes on in one process, as with workers=1: %s", reason)
        self._most, self._was_long = 1, False

    def evaluate(self, model: Vector, end: RoundEnd) -> None:
        """Begin to evaluate a model. A worker can do that beside a round that is too short to be split."""
        if self._forks and START_METHOD == "fork" and self._most > 1 and self._scoring.seconds > FORK_S * self._most:
            self._employ()
        if self._workers:
            self._workers.evaluate(model, end)
        else:
            self._models.append(_Evaluation(model, end))

    def scores(self) -> Scores:
        """Return the result of the oldest evaluation, and wait for it."""
        if self._workers:
            return self._workers.scores()
        evaluate = self._jobs.timed(self._learner.scores)
        # The first evaluation also opens the model, so it does not tell how long the others take.
        is_first, self._has_scored = not self._has_scored, True
        return (evaluate if is_first else self._scoring.timed(evaluate))(*self._models.popleft())

    def _employ(self) -> _Workers | None:
        """Return the workers, or None if they cannot start. New ones get the models that wait for their evaluation."""
        if self._workers is None:
            try:
                self._workers = self._running.enter_context(_Workers(self._learner, self._most, forks=self._forks))
            except _NotCopiedError as error:
                self._stay_alone(f"the function uses something that cannot be copied to a worker ({error})")
                return None
            while self._models:
                self._workers.evaluate(*self._models.popleft())
        return self._workers


def _next_updates(updates: Iterator[TrainedUpdate], at_once: int) -> list[TrainedUpdate]:
    """Return the updates of one call of the engine, or of several short ones.

    Training and server then take turns less often, and the code of each stays in the CPU's cache.
    """
    ready, end = [], time.monotonic() + ALONE_S / 10
    for update in updates:
        ready.append(update)
        if len(ready) % at_once == 0 and time.monotonic() >= end:
            break
    return ready


class _Training(NamedTuple):
    """The job to train some users of a round. ``shared`` is None if the worker has it from its last such job."""

    tasks: Sequence[TaskAssigned]
    shared: RoundInputs | None
    states: dict[str, bytes]


class _Evaluation(NamedTuple):
    """The job to evaluate the model of a round."""

    model: Vector
    end: RoundEnd


@dataclass
class _Worker:
    """A worker process. Jobs and their results pass through its mailboxes in turn, and the connection announces them.

    Attributes:
        held: the numbers of its unfinished jobs, each with its mailbox.
        shared: the inputs that it got last.
        evaluation: the number of its last evaluation.
    """

    process: BaseProcess | FreshProcess
    mailboxes: Iterator[Mailbox]
    held: deque[tuple[int, Mailbox]] = field(default_factory=deque)
    shared: RoundInputs | None = None
    evaluation: int = 0
    cpu_seconds: CpuSeconds = field(default_factory=CpuSeconds)

    @property
    def load(self) -> int:
        """The number of its jobs. An evaluation can take long, so no job should wait behind it."""
        return JOBS_AHEAD if self.held and self.held[-1][0] == self.evaluation else len(self.held)


class _Workers:
    """Worker processes that carry out jobs: the tasks of several users, or the evaluation of a model.

    Use it as a context manager, which ends the processes.

    Args:
        forks: whether the learner works in a forked process.

    Raises:
        _NotCopiedError: the learner cannot be pickled, or a fresh worker cannot load it.
    """

    def __init__(self, learner: SimulatedLearner, count: int, *, forks: bool) -> None:
        self._learner = learner
        self._waiting = deque[tuple[int, _Training | _Evaluation]]()
        self._workers: dict[Connection, _Worker] = {}
        self._mailboxes: list[Mailbox] = []
        self._results: dict[int, Any] = {}
        self._next_job, self._counted_s = 0, 0.0
        self._evaluations = deque[int]()
        # A worker needs its mailboxes, a connection and the two pipes of ``multiprocessing``, and more while it starts.
        allow_more_files((JOBS_AHEAD + 3) * (count + 4))
        try:
            if forks and START_METHOD == "fork":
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
            (here, there), mailboxes = context.Pipe(), self._new_mailboxes()
            arguments = (there, mailboxes, self._learner, (here, *self._workers))
            process = context.Process(target=_work, args=arguments, daemon=True)
            with there, warnings.catch_warnings():
                # Python warns of any thread. Those of numpy's matrix products survive a fork.
                warnings.simplefilter("ignore", DeprecationWarning)
                process.start()
            self._workers[here] = _Worker(process, cycle(mailboxes))

    def _start_fresh(self, count: int) -> None:
        try:
            copy = copy_of(self._learner)
        except Exception as error:
            raise _NotCopiedError(f"{type(error).__name__}: {error}") from None
        for _ in range(count):
            (here, there), mailboxes = multiprocessing.Pipe(), self._new_mailboxes()
            with there:
                self._workers[here] = _Worker(FreshProcess(work_on_copy, there, mailboxes), cycle(mailboxes))
        for connection in self._workers:
            with self._explained(connection):
                connection.send_bytes(copy)
        for connection in self._workers:
            with self._explained(connection):
                if problem := connection.recv():
                    raise _NotCopiedError(problem)

    def __enter__(self) -> _Workers:
        return self

    def __exit__(self, *_: object) -> None:
        for connection in self._workers:
            connection.close()
        for mailbox in self._mailboxes:
            mailbox.close()
        for worker in self._workers.values():
            worker.process.join(END_S)
            if worker.process.exitcode is None:
                worker.process.kill()
                worker.process.join()

    @property
    def cpu_seconds(self) -> list[CpuSeconds]:
        """The CPU time of each worker until its latest result."""
        return [worker.cpu_seconds for worker in self._workers.values()]

    def new_seconds(self) -> float:
        """Return the CPU time of the jobs that have ended since the last call."""
        before, self._counted_s = self._counted_s, sum(each.jobs for each in self.cpu_seconds)
        return self._counted_s - before

    def train(self, tasks: Sequence[TaskAssigned], shared: RoundInputs, at_once: int) -> Iterator[TrainedUpdate]:
        """Begin to train the tasks, ``at_once`` in a call. The result yields their updates in order, and waits."""
        most = max(JOB_BYTES // shared.base.nbytes, SUMMED_USERS if shared.summing else 0)
        parts = (tasks[part] for part in shrinking_parts(len(tasks), len(self._workers), at_once, most))
        jobs = [self._begin(_Training(part, shared, shared.states_of(part))) for part in parts]
        self._hand_out()
        return (update for job in jobs for update in self._result(job))

    def evaluate(self, model: Vector, end: RoundEnd) -> None:
        """Begin to evaluate a model."""
        self._evaluations.append(self._begin(_Evaluation(model, end)))
        self._hand_out()

    def scores(self) -> Scores:
        """Return the result of the oldest evaluation, and wait for it."""
        scores: Scores = self._result(self._evaluations.popleft())
        return scores

    def _begin(self, job: _Training | _Evaluation) -> int:
        self._next_job += 1
        self._waiting.append((self._next_job, job))
        return self._next_job

    def _hand_out(self) -> None:
        """Give waiting jobs to the workers with the fewest. The last jobs go to whichever worker is idle first."""
        while self._waiting:
            connection, worker = min(self._workers.items(), key=lambda item: item[1].load)
            if worker.load >= (JOBS_AHEAD if len(self._waiting) > len(self._workers) else 1):
                return
            number, job = self._waiting.popleft()
            if not isinstance(job, _Training):
                worker.evaluation = number
            elif job.shared is None or job.shared is worker.shared:
                job = job._replace(shared=None)
            else:
                worker.shared, job = job.shared, job._replace(shared=replace(job.shared, states={}))
            mailbox = next(worker.mailboxes)
            if problem := mailbox.put(job):
                raise WorkerFailedError(problem)
            worker.held.append((number, mailbox))
            with self._explained(connection):
                connection.send_bytes(b"")

    def _result(self, job: int) -> Any:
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
        """Explain why a worker cannot be reached."""
        try:
            yield
        except (EOFError, OSError):
            raise _ended(self._workers[connection].process) from None


def shrinking_parts(tasks: int, workers: int, at_once: int, most: int) -> Iterator[slice]:
    """Split the tasks of a round into jobs that get smaller, so that all workers end at about the same time.

    Args:
        at_once: the number of users in one call of the engine. A job has whole calls, unless a worker would get none.
        most: the largest number of tasks in a job with several calls.
    """
    start, unit = 0, min(at_once, -(-tasks // workers))
    while start < tasks:
        size = unit * max(1, min((tasks - start) // (JOBS_AHEAD * workers), most) // unit)
        yield slice(start, start + size)
        start += size


def _ended(process: BaseProcess | FreshProcess) -> WorkerFailedError:
    process.join(END_S)
    hint = "its memory was probably exhausted: use fewer workers" if process.exitcode == -signal.SIGKILL else ""
    return WorkerFailedError(f"a worker process ended with exit code {process.exitcode}", hint=hint)


def work_on_copy(descriptor: int, *mailboxes: int) -> None:
    """Receive a learner in a fresh process, answer why it cannot be loaded or with an empty text, and work."""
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
    """Carry out jobs until the simulation closes the connection."""
    # Ctrl-C reaches all processes of the terminal. The simulation ends its workers itself.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    for other in inherited:
        # As long as a copy of the other end is open, a worker does not notice that the simulation has ended.
        other.close()
    use_one_thread()
    # The garbage collector would copy the pages of all inherited objects.
    gc.freeze()
    shared, jobs, learner.arithmetic.seconds, learner.child_seconds = None, Stopwatch(), 0.0, 0.0

    @jobs.timed
    def result_of(job: _Training | _Evaluation) -> object:
        nonlocal shared
        if not isinstance(job, _Training):
            return learner.scores(*job)
        shared = job.shared or shared
        assert shared is not None
        return train_and_sum(learner, job.tasks, replace(shared, states=job.states))

    for _, mailbox in zip(messages_of(connection), cycle(mailboxes)):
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
    if (torch := sys.modules.get("torch")) is not None:
        torch.set_num_threads(1)
