"""Train and evaluate in worker processes, one for each core.

Forked workers share the memory of the examples and of the open model. Fresh ones get a copy (``fresh_process.py``).
"""

from __future__ import annotations

import contextlib
import multiprocessing
import os
import pickle
import queue
import signal
import sys
import threading
import traceback
import warnings
from collections import deque
from collections.abc import Iterator, Sequence
from multiprocessing.connection import Connection, wait
from multiprocessing.process import BaseProcess
from typing import Any

from fedbus.agents.core.learning.scores import ModelScores
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.tools.simulation.fresh_process import ONE_THREAD, FreshProcess, copy_of
from fedbus.agents.tools.simulation.learner import Learner, RoundInputs, TrainedUpdate, Vector
from fedbus.bus.errors import FedbusError

START_METHOD = "fork" if sys.platform == "linux" else "spawn"
"""How simulations and experiments start processes. Other systems cannot fork safely, so a process imports fedbus."""
JOBS_AHEAD = 2
"""Jobs that a worker has at a time, so that it never waits for the next one."""
JOBS_PER_WORKER = 4
"""Jobs into which the tasks of a round are split for each worker, so that all end at about the same time."""
END_S = 5.0
"""Seconds until a worker that does not end is killed."""
CHECK_S = 1.0
"""Seconds between checks whether the workers still run. A process that one has started can keep its connection open."""


class WorkerFailedError(FedbusError):
    """A worker process ended, or raised an error that fedbus does not expect."""

    code = "worker_failed"


class NotCopiedError(Exception):
    """A fresh worker cannot get a copy of the learner."""


class Workers:
    """Worker processes that carry out jobs: the tasks of several users, or the evaluation of a model.

    Use it as a context manager, which ends the processes.

    Args:
        forks: whether the learner works in a forked process.

    Raises:
        NotCopiedError: the learner cannot be pickled, or a fresh worker cannot load it.
    """

    def __init__(self, learner: Learner, count: int, *, forks: bool) -> None:
        self._learner = learner
        self._waiting = deque[tuple[int, Any]]()
        self._held: dict[Connection, int] = {}
        self._processes: dict[Connection, BaseProcess | FreshProcess] = {}
        self._results: dict[int, Any] = {}
        self._next_job = 0
        self._evaluations = deque[int]()
        try:
            if forks and START_METHOD == "fork":
                self._fork(count)
            else:
                self._start_fresh(count)
        except BaseException:
            self.__exit__()
            raise

    def _fork(self, count: int) -> None:
        context = multiprocessing.get_context("fork")
        for _ in range(count):
            here, there = context.Pipe()
            process = context.Process(target=_work, args=(there, self._learner, (here, *self._processes)), daemon=True)
            with there, warnings.catch_warnings():
                # Python warns of any thread. Those of numpy's matrix products survive a fork.
                warnings.simplefilter("ignore", DeprecationWarning)
                process.start()
            self._processes[here], self._held[here] = process, 0

    def _start_fresh(self, count: int) -> None:
        try:
            copy = copy_of(self._learner)
        except Exception as error:
            raise NotCopiedError(f"{type(error).__name__}: {error}") from None
        for _ in range(count):
            here, there = multiprocessing.Pipe()
            with there:
                self._processes[here], self._held[here] = FreshProcess(there), 0
        for connection in self._processes:
            with self._explained(connection):
                connection.send_bytes(copy)
        for connection in self._processes:
            with self._explained(connection):
                if problem := connection.recv():
                    raise NotCopiedError(problem)

    def __enter__(self) -> Workers:
        return self

    def __exit__(self, *_: object) -> None:
        for connection in self._processes:
            connection.close()
        for process in self._processes.values():
            process.join(END_S)
            if process.exitcode is None:
                process.kill()
                process.join()

    @property
    def engine(self) -> str:
        """Name of the software that trains, as events contain it."""
        return self._learner.engine

    def train(self, tasks: Sequence[TaskAssigned], shared: RoundInputs) -> Iterator[TrainedUpdate]:
        """Begin to train the tasks. The result yields their updates in the same order, and waits for them."""
        workers = len(self._processes)
        share, all_of_one = -(-len(tasks) // (JOBS_PER_WORKER * workers)), -(-len(tasks) // workers)
        size = max(1, share, min(self._learner.at_once(shared.spec), all_of_one))
        parts = [tasks[start : start + size] for start in range(0, len(tasks), size)]
        jobs = [self._begin((part, shared.for_tasks(part))) for part in parts]
        self._hand_out()
        return (update for job in jobs for update in self._result(job))

    def evaluate(self, model: Vector) -> None:
        """Begin to evaluate a model."""
        self._evaluations.append(self._begin(model))
        self._hand_out()

    def scores(self) -> ModelScores:
        """Return the result of the oldest evaluation, and wait for it."""
        scores: ModelScores = self._result(self._evaluations.popleft())
        return scores

    def _begin(self, job: Any) -> int:
        self._next_job += 1
        self._waiting.append((self._next_job, job))
        return self._next_job

    def _hand_out(self) -> None:
        """Give waiting jobs to the workers with the fewest."""
        while self._waiting:
            connection = min(self._held, key=self._held.__getitem__)
            if self._held[connection] >= JOBS_AHEAD:
                return
            self._held[connection] += 1
            with self._explained(connection):
                connection.send(self._waiting.popleft())

    def _result(self, job: int) -> Any:
        while job not in self._results:
            ready = wait(list(self._held), CHECK_S)
            for connection, process in self._processes.items():
                if connection in ready:
                    with self._explained(connection):
                        number, result = connection.recv()
                    self._held[connection] -= 1
                    self._results[number] = result
                elif not ready and process.exitcode is not None:
                    raise _ended(process)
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
            raise _ended(self._processes[connection]) from None


def _ended(process: BaseProcess | FreshProcess) -> WorkerFailedError:
    process.join(END_S)
    hint = "its memory was probably exhausted: use fewer workers" if process.exitcode == -signal.SIGKILL else ""
    return WorkerFailedError(f"a worker process ended with exit code {process.exitcode}", hint=hint)


def work_on_copy(descriptor: int) -> None:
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
        _work(connection, learner)


def _work(connection: Connection, learner: Learner, inherited: Sequence[Connection] = ()) -> None:
    """Carry out jobs until the simulation closes the connection."""
    # Ctrl-C reaches all processes of the terminal. The simulation ends its workers itself.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    for other in inherited:
        # As long as a copy of the other end is open, a worker does not notice that the simulation has ended.
        other.close()
    use_one_thread()
    jobs = queue.SimpleQueue[tuple[int, Any]]()
    threading.Thread(target=_receive, args=(connection, jobs), daemon=True).start()
    while True:
        number, job = jobs.get()
        result: Any
        try:
            result = list(learner.train(*job)) if isinstance(job, tuple) else learner.scores(job)
        except FedbusError as error:
            result = error
        except Exception:
            result = WorkerFailedError(f"a worker process failed:\n{traceback.format_exc()}")
        connection.send((number, result))


def _receive(connection: Connection, jobs: queue.SimpleQueue[tuple[int, Any]]) -> None:
    """Receive jobs while the worker is busy, and end the process when the simulation has ended.

    Otherwise, simulation and worker could both wait for the other to read a large message.
    """
    try:
        while True:
            jobs.put(connection.recv())
    except (EOFError, OSError):
        if os.getpgrp() == os.getpid():
            # A fresh worker also ends the processes that a training function has started.
            os.killpg(0, signal.SIGTERM)
        os._exit(0)


def use_one_thread() -> None:
    """Let a forked process use one core.

    The threads of OpenMP do not survive a fork, and torch would wait for them without end.
    """
    os.environ.update(ONE_THREAD)
    if (torch := sys.modules.get("torch")) is not None:
        torch.set_num_threads(1)
