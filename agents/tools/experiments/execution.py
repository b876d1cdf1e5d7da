"""Simulate the runs of an experiment in parallel, as cores and memory allow, and follow their progress.

On this machine, each run has a process of its own, which sends its scores through a pipe and writes the recording.
"""

from __future__ import annotations

import contextlib
import gc
import multiprocessing
import os
import re
import resource
import signal
import sys
import threading
import time
import warnings
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from multiprocessing.connection import Connection, wait
from multiprocessing.process import BaseProcess
from pathlib import Path
from typing import Any

from fedbus.agents.runtime.machine import available_cores
from fedbus.agents.tools.analysis.report.text import duration
from fedbus.agents.tools.experiments.cluster_runner import ClusterRunner
from fedbus.agents.tools.experiments.measures import FINAL
from fedbus.agents.tools.experiments.planned_run import PlannedRun
from fedbus.agents.tools.experiments.recordings import Claims, RunRecordings
from fedbus.agents.tools.experiments.runner import STOP_CHECK_S, Runner, Step, record
from fedbus.agents.tools.experiments.scores import RunScores
from fedbus.agents.tools.experiments.shown import deciding_measure
from fedbus.agents.tools.simulation.cluster.connection import connect
from fedbus.agents.tools.simulation.simulate import SimulationOptions, check_workers
from fedbus.agents.tools.simulation.workers import START_METHOD, use_one_thread

MEMORY_MARGIN = 1.25
"""Factor for the measured memory of a run, because its log grows with each round."""
_AVAILABLE = re.compile(r"^MemAvailable:\s+(\d+) kB$", re.MULTILINE)
_FILE_CACHE = re.compile(r"^(?:in)?active_file (\d+)$", re.MULTILINE)
END_S = 5.0
"""Seconds until a process that does not end is killed."""
PARENT_CHECK_S = 1.0
"""Seconds between checks whether the parent process still runs. After it has ended, the result has no use."""


@dataclass(frozen=True)
class RunBegan:
    """A run begins."""

    run: PlannedRun


@dataclass(frozen=True)
class RunAdvanced:
    """The latest model of a run, with its accuracy or R². Round 0 is the base model, which has no score at first."""

    run: PlannedRun
    round: int = 0
    score: float | None = None


@dataclass(frozen=True)
class RunDone:
    """A run has ended.

    Attributes:
        scores: its scores, or None if it failed.
        problem: why it failed.
        seconds: how long it took; 0 if an earlier experiment had simulated it.
    """

    run: PlannedRun
    scores: RunScores | None
    problem: str = ""
    seconds: float = 0.0


@dataclass(frozen=True)
class RunElsewhere:
    """Another experiment in the same folder simulates this run. Only the first such run is reported."""

    run: PlannedRun


RunProgress = RunBegan | RunAdvanced | RunDone | RunElsewhere


@dataclass
class _Running:
    run: PlannedRun
    process: BaseProcess
    workers: int


def simulate_runs(
    runs: Sequence[PlannedRun],
    recordings: RunRecordings,
    workers: int | None = None,
    *,
    stop: Callable[[], bool] = lambda: False,
    cluster: object = None,
) -> Iterator[RunProgress]:
    """Simulate the runs that have no recording yet, and yield each step.

    Runs with the same digest are simulated once, also by experiments that use the folder at the same time. If the
    caller stops early, the runs that have ended keep their recordings, and the others are ended.

    Args:
        workers: the largest number of processes that train at the same time. Default: one for each core.
        stop: returns whether to stop early. It is called several times a second.
        cluster: the Dask cluster that simulates in place of this machine, as ``connect`` takes it.

    Raises:
        SimulationRefusedError: ``workers`` is not a whole number from 1.
        ClusterError: the cluster cannot be used.
    """
    check_workers(workers)
    waiting = deque[PlannedRun]()
    different: dict[str, PlannedRun] = {}
    for run in runs:
        different.setdefault(run.digest, run)
    for run in different.values():
        if stop():
            return
        if scores := recordings.scores(run):
            yield RunDone(run, scores)
        else:
            waiting.append(run)
    if not waiting:
        return
    is_shared = False
    began: dict[str, float] = {}
    with Claims(recordings.folder) as claims, contextlib.ExitStack() as stack:
        if cluster:
            runner: Runner = ClusterRunner(stack.enter_context(connect(cluster, workers)))
        else:
            runner = stack.enter_context(_Processes(workers or available_cores()))
        while (waiting or began) and not stop():
            taken = []
            while waiting and (share := runner.share(len(waiting))):
                run = waiting.popleft()
                if not claims.take(run):
                    # It is tried again, because the other experiment can fail or be stopped.
                    taken.append(run)
                    continue
                recordings.add(run)
                if scores := recordings.scores(run):
                    claims.release(run)
                    yield RunDone(run, scores)
                else:
                    runner.start(run, recordings.path_of(run), share)
                    began[run.digest] = time.monotonic()
                    yield RunBegan(run)
            if taken and not is_shared:
                is_shared = True
                yield RunElsewhere(taken[0])
            waiting.extend(taken)
            for run, step in runner.steps():
                if isinstance(step, str):
                    done = _done(run, recordings, step, time.monotonic() - began.pop(run.digest))
                    claims.release(run)
                    yield done
                elif run.digest in began:
                    yield RunAdvanced(run, *step)


def _done(run: PlannedRun, recordings: RunRecordings, problem: str, seconds: float) -> RunDone:
    scores = None
    if not problem:
        recordings.add(run)
        if (scores := recordings.scores(run)) is None:
            problem = "its recording cannot be read"
    return RunDone(run, scores, problem, seconds)


class _Processes:
    """A ``Runner`` with a process for each run. Use it as a context manager, which ends them."""

    def __init__(self, workers: int) -> None:
        self._workers = workers
        self._running: dict[Connection, _Running] = {}
        self._available = available_memory()
        self._largest = 0
        """The most memory that a run has used so far, in bytes."""

    def __enter__(self) -> _Processes:
        return self

    def __exit__(self, *_: object) -> None:
        for running in self._running.values():
            running.process.terminate()
        for running in self._running.values():
            end_child(running.process)

    def share(self, waiting: int) -> int:
        """Return the number of workers for the next run, or 0 if it has to wait.

        The first run shows how much memory the others need, so they wait for its first model.
        """
        if self._available is not None and self._running and not self._largest:
            return 0
        free = self._workers - sum(running.workers for running in self._running.values())
        fitting = runs_that_fit(self._available, self._largest)
        return share_of(free, waiting, None if fitting is None else fitting - len(self._running))

    def start(self, run: PlannedRun, path: Path, workers: int) -> None:
        """Start a run with so many workers."""
        here, there = multiprocessing.Pipe(duplex=False)
        process = start_child(_run_in_process, there, run, path, workers)
        there.close()
        self._running[here] = _Running(run, process, workers)

    def steps(self) -> Iterator[tuple[PlannedRun, Step | str]]:
        """Wait for the next messages of the processes, at most ``STOP_CHECK_S``, and yield what they report."""
        for connection in wait(list(self._running), STOP_CHECK_S):
            assert isinstance(connection, Connection)
            running = self._running[connection]
            try:
                message = connection.recv()
            except EOFError:
                message = _reason(running.process)
            if not isinstance(message, str):
                number, score, memory = message
                self._largest = max(self._largest, memory)
                yield running.run, (number, score)
            else:
                del self._running[connection]
                connection.close()
                end_child(running.process)
                yield running.run, message


def share_of(free: int, waiting: int, fitting: int | None) -> int:
    """Divide the free workers between the runs that can begin now, and return the share of one, or 0 if none can.

    Args:
        waiting: the number of runs that have not begun, at least 1.
        fitting: how many further runs fit into the memory, or None if that is not known.
    """
    places = min(free, waiting) if fitting is None else min(free, waiting, fitting)
    return free // places if places > 0 else 0


def _reason(process: BaseProcess) -> str:
    """Explain why a process has ended without a result."""
    process.join(END_S)
    if process.exitcode == -signal.SIGKILL:
        return "its process was killed, probably because the memory was exhausted: use fewer --workers"
    return f"its process ended with exit code {process.exitcode}"


def _run_in_process(connection: Connection, run: PlannedRun, path: Path, workers: int) -> None:
    """Simulate a run. Send each step with the largest use of memory in bytes, and then the result of ``record``."""
    use_one_thread()
    options = SimulationOptions(workers)
    connection.send(record(run, path, options, lambda step: connection.send((*step, _memory(workers)))))


def _memory(workers: int) -> int:
    """Return the largest use of memory so far. Each worker process is counted like this one."""
    used = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * (1 if sys.platform == "darwin" else 1024)
    return used * (1 + workers if workers > 1 else 1)


def available_memory(proc: Path = Path("/proc/meminfo"), group: Path = Path("/sys/fs/cgroup")) -> int | None:
    """Return the bytes that this process and its children may still use, or None if the system does not tell.

    Args:
        proc: Linux's file with the machine's memory.
        group: folder with the limit of this container, if it has one.
    """
    found = []
    with contextlib.suppress(OSError):
        if match := _AVAILABLE.search(proc.read_text()):
            found.append(int(match[1]) * 1024)
    # Without a limit, memory.max has the text "max". The system frees cached files when needed.
    with contextlib.suppress(OSError, ValueError):
        limit, used, parts = ((group / name).read_text() for name in ("memory.max", "memory.current", "memory.stat"))
        found.append(int(limit) - int(used) + sum(map(int, _FILE_CACHE.findall(parts))))
    return min(found, default=None)


def runs_that_fit(available: int | None, largest: int) -> int | None:
    """Return how many runs fit into the memory, at least 1, or None if that is not known.

    Args:
        available: bytes before the first run started.
        largest: the most that a run has used so far, in bytes.
    """
    return None if available is None or not largest else max(1, int(available / (largest * MEMORY_MARGIN)))


@dataclass
class ExperimentProgress:
    """How far all runs are.

    Attributes:
        runs: all runs. Those with the same digest are simulated once.
        scores: the scores of the finished runs, by digest.
        problems: why runs failed, by digest.
    """

    runs: Sequence[PlannedRun]
    running: dict[str, RunAdvanced] = field(default_factory=dict)
    scores: dict[str, RunScores] = field(default_factory=dict)
    problems: dict[str, str] = field(default_factory=dict)
    _done: float = 0.0
    """Work that this experiment has done in runs that ended."""
    _left: float = 0.0

    def __post_init__(self) -> None:
        self._left = sum(map(_work_of, {run.digest: run for run in self.runs}.values()))

    @property
    def total(self) -> int:
        """The number of different runs."""
        return len({run.digest for run in self.runs})

    @property
    def ended(self) -> int:
        """The number of different runs that have ended."""
        return len(self.scores) + len(self.problems)

    @property
    def problems_by_name(self) -> dict[str, str]:
        """Why runs failed, by their names."""
        names = {run.digest: run.name for run in self.runs}
        return {names[digest]: why for digest, why in self.problems.items()}

    def apply(self, step: RunProgress) -> None:
        """Apply a step of the execution."""
        digest = step.run.digest
        match step:
            case RunBegan():
                self.running[digest] = RunAdvanced(step.run)
            case RunAdvanced():
                self.running[digest] = step
            case RunDone():
                work = _work_of(step.run)
                self._left -= work
                # A run that never began is from an earlier experiment, and took no time in this one.
                if self.running.pop(digest, None) is not None:
                    self._done += work
                if step.scores is None:
                    self.problems[digest] = step.problem
                else:
                    self.scores[digest] = step.scores
            case _:
                pass

    def remaining_s(self, elapsed_s: float) -> float | None:
        """Return the estimated seconds until the end, or None if no round has ended yet.

        Args:
            elapsed_s: seconds since the first run began.
        """
        partly = sum(
            _work_of(each.run) * min(1.0, each.round / each.run.config.rounds) for each in self.running.values()
        )
        done = self._done + partly
        return elapsed_s * max(0.0, self._left - partly) / done if done > 0 else None

    def line(self, done: RunDone) -> str:
        """Return a line about a run that has just ended, such as "3/8 FedProx, seed 2: accuracy 76.4% (12.1 s)"."""
        if done.scores is None:
            result = f"failed: {done.problem}"
        elif done.scores.of(FINAL) is None:
            loss = deciding_measure([done.scores])
            result = f"loss {loss.text(done.scores.of(loss), done.scores.metric)}"
        else:
            metric, users = done.scores.metric, done.scores.users
            result = metric.named(done.scores.final) + ("" if users is None else f", users' {metric.named(users)}")
            if (rare := deciding_measure([done.scores])) != FINAL:
                result += f", {rare.name(metric).removeprefix('final ')} {rare.text(done.scores.of(rare), metric)}"
        if done.scores is not None:
            result += f" ({duration(done.seconds)})" if done.seconds else " (simulated before)"
        return f"{self.ended}/{self.total} {done.run.name}: {result}"


def _work_of(run: PlannedRun) -> float:
    """Return how much a run trains: examples, over all rounds and epochs."""
    config = run.config
    return config.rounds * config.users * config.fraction * config.images_per_user * config.training.epochs


def start_child(function: Callable[..., None], *arguments: object, daemon: bool | None = None) -> BaseProcess:
    """Call a function in a new process that ignores Ctrl-C, and ends when this process ends, however that happens."""
    context: Any = multiprocessing.get_context(START_METHOD)
    process: BaseProcess = context.Process(target=_run_child, args=(os.getpid(), function, *arguments), daemon=daemon)
    with warnings.catch_warnings():
        # Python warns of any thread. A progress display has one, which the new process does not need.
        warnings.simplefilter("ignore", DeprecationWarning)
        process.start()
    return process


def end_child(process: BaseProcess) -> None:
    """Wait until a process has ended, and kill it after ``END_S`` seconds."""
    process.join(END_S)
    if process.is_alive():
        process.kill()
        process.join()


def _run_child(parent: int, function: Callable[..., None], *arguments: object) -> None:
    def end_with_parent() -> None:
        while os.getppid() == parent:
            time.sleep(PARENT_CHECK_S)
        os._exit(1)

    # The parent's garbage may have native objects with threads. A fork lacks these, and can crash if it frees them.
    gc.freeze()
    # Ctrl-C reaches all processes of the terminal. The parent ends this one itself.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    threading.Thread(target=end_with_parent, daemon=True).start()
    function(*arguments)
