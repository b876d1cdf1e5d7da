"""Train and evaluate for a simulation: in this process at first, and in worker processes once that pays.

Forked workers share the memory of the examples and of the open model. A training function of the caller runs in fresh
processes, which get a copy of it. A forked process lacks the threads of its parent, so OpenMP, thread pools and CUDA
would wait for them without end. The other start methods of ``multiprocessing`` run the user's script again, and find no
function of a notebook.
"""

from __future__ import annotations

import contextlib
import logging
import multiprocessing
import os
import pickle
import queue
import signal
import subprocess
import sys
import threading
import time
import traceback
import warnings
from collections import deque
from collections.abc import Iterator, Sequence
from multiprocessing.connection import Connection, wait
from multiprocessing.process import BaseProcess
from pathlib import Path
from types import ModuleType
from typing import Any

import cloudpickle

from fedbus.agents.core.learning.scores import ModelScores
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.tools.simulation.custom_training import CustomLearner, TrainingFunctionError
from fedbus.agents.tools.simulation.learner import EngineLearner, RoundInputs, TrainedUpdate, Vector
from fedbus.bus.errors import FedbusError

log = logging.getLogger(__name__)

ALONE_S = 0.05
"""Seconds of work in a round after which workers take over the rest. To start them and to hand them the tasks of a
short round would take longer than to train alone."""
FRESH_AFTER_S = 2.0
"""Seconds of work in all rounds before workers take over a training function. They import its packages first."""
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
_ONE_THREAD = dict.fromkeys(("OMP_NUM_THREADS", "OPENBLAS_NUM_THREADS", "MKL_NUM_THREADS"), "1")
"""Environment in which numerical libraries use one core, because each core has its own worker."""
_PROGRAM = """import sys
descriptor, sys.path[:], sys.argv[1:] = int(sys.argv[1]), sys.argv[2:], []
from fedbus.agents.tools.simulation.workers import work_on_copy
work_on_copy(descriptor)"""
"""The program of a fresh worker. It takes over its parent's module path before it imports fedbus."""


class WorkerFailedError(FedbusError):
    """A worker process of a simulation ended, or an error occurred in it, which the message contains.

    After exit code -9, its memory was probably exhausted: use fewer workers.
    """

    code = "worker_failed"


class _NotCopiedError(Exception):
    """A fresh worker cannot get a copy of the learner."""


class Elastic:
    """Trains tasks and evaluates models: in this process at first, and in worker processes when there is much to do.

    A training function that does not work in workers stays in this process. Use it as a context manager, which ends the
    workers.

    Args:
        most: the largest number of workers. With 1, all work stays in this process.
    """

    def __init__(self, learner: EngineLearner, most: int) -> None:
        self._learner, self._most = learner, most
        self._models = deque[Vector]()
        """The models to evaluate in this process."""
        self._workers: _Workers | None = None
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

    def _employ(self) -> _Workers | None:
        """Return the workers, or None if they cannot start. New ones get the models that wait for their evaluation."""
        if self._workers is None:
            try:
                self._workers = self._running.enter_context(_Workers(self._learner, self._most, forks=self._forks))
            except _NotCopiedError as error:
                self._stay_alone(f"the function uses something that cannot be copied to a worker ({error})")
                return None
            while self._models:
                self._workers.evaluate(self._models.popleft())
        return self._workers


class _Workers:
    """Worker processes that carry out jobs: the tasks of several users, or the evaluation of a model.

    Use it as a context manager, which ends the processes.

    Args:
        forks: whether the learner works in a forked process.

    Raises:
        _NotCopiedError: the learner cannot be pickled, or a fresh worker cannot load it.
    """

    def __init__(self, learner: EngineLearner, count: int, *, forks: bool) -> None:
        self._learner = learner
        self._waiting = deque[tuple[int, Any]]()
        self._held: dict[Connection, int] = {}
        self._processes: dict[Connection, BaseProcess | _FreshProcess] = {}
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
            raise _NotCopiedError(f"{type(error).__name__}: {error}") from None
        for _ in range(count):
            here, there = multiprocessing.Pipe()
            with there:
                self._processes[here], self._held[here] = _FreshProcess(there), 0
        for connection in self._processes:
            with self._explained(connection):
                connection.send_bytes(copy)
        for connection in self._processes:
            with self._explained(connection):
                if problem := connection.recv():
                    raise _NotCopiedError(problem)

    def __enter__(self) -> _Workers:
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


def _ended(process: BaseProcess | _FreshProcess) -> WorkerFailedError:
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


def _work(connection: Connection, learner: EngineLearner, inherited: Sequence[Connection] = ()) -> None:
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
    os.environ.update(_ONE_THREAD)
    if (torch := sys.modules.get("torch")) is not None:
        torch.set_num_threads(1)


class _FreshProcess:
    """A worker in a new Python process, with the methods of a process of ``multiprocessing``.

    It starts a new session, so Ctrl-C does not reach it. Its child processes end with it.
    """

    def __init__(self, connection: Connection) -> None:
        self._process = subprocess.Popen(
            [sys.executable, "-u", "-c", _PROGRAM, str(connection.fileno()), *map(str, sys.path)],
            pass_fds=[connection.fileno()],
            stdin=subprocess.DEVNULL,
            env=os.environ | _ONE_THREAD,
            start_new_session=True,
        )

    @property
    def exitcode(self) -> int | None:
        """The exit code, or None while the process runs."""
        return self._process.poll()

    def join(self, timeout: float | None = None) -> None:
        """Wait at most so many seconds for the end of the process, and then end those that it has started."""
        with contextlib.suppress(subprocess.TimeoutExpired):
            self._process.wait(timeout)
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.killpg(self._process.pid, signal.SIGTERM)

    def kill(self) -> None:
        """Kill the process."""
        self._process.kill()


def copy_of(value: object) -> bytes:
    """Pickle a value, with the functions of the user's own modules and the global variables that they use.

    A worker that imported these modules would miss what the program has changed in them, such as a learning rate.
    """
    own = [module for module in _own_modules() if module.__name__ not in cloudpickle.list_registry_pickle_by_value()]
    for module in own:
        cloudpickle.register_pickle_by_value(module)
    try:
        return bytes(cloudpickle.dumps(value))
    finally:
        for module in own:
            cloudpickle.unregister_pickle_by_value(module)


def _own_modules() -> Iterator[ModuleType]:
    """Yield the modules below the working folder or the script's folder that are not installed packages."""
    own, installed = (Path.cwd(), Path(sys.path[0]).absolute()), (Path(sys.prefix), Path(sys.base_prefix))
    for name, module in list(sys.modules.items()):
        # Libraries of cffi pass `isinstance`, but are not modules.
        if not issubclass(type(module), ModuleType):
            continue
        # Other ways to read the attribute would make lazy modules import their content.
        spec = object.__getattribute__(module, "__dict__").get("__spec__")
        if spec is None or spec.name != name or name.partition(".")[0] == "fedbus":
            continue
        path = Path(spec.origin or "")
        if path.suffix != ".py" or {"site-packages", "dist-packages"} & set(path.parts):
            continue
        # An environment can be in the working folder, and the working folder can be below /usr.
        folder = next((parent for parent in path.parents if parent in (*installed, *own)), None)
        if folder is not None and folder not in installed:
            yield module
