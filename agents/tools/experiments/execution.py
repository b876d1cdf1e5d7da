"""Simulate the runs of an experiment in parallel, as cores and memory allow."""

from __future__ import annotations

import multiprocessing
import signal
import time
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from multiprocessing.connection import Connection, wait
from multiprocessing.process import BaseProcess

from fedbus.agents.runtime.cores import available_cores
from fedbus.agents.tools.experiments.child_processes import END_S, end_child, start_child
from fedbus.agents.tools.experiments.memory import available_memory, runs_that_fit
from fedbus.agents.tools.experiments.one_run import RoundScored, RunEnded, run_in_process
from fedbus.agents.tools.experiments.planned_run import PlannedRun
from fedbus.agents.tools.experiments.recordings import Claims, RunRecordings
from fedbus.agents.tools.experiments.scores import RunScores
from fedbus.agents.tools.simulation.simulate import check_workers

STOP_CHECK_S = 0.2
"""Seconds between checks whether to stop, so that Ctrl-C seems immediate."""


@dataclass(frozen=True)
class RunBegan:
    """A run begins."""

    run: PlannedRun


@dataclass(frozen=True)
class RunAdvanced:
    """A round of a run has a model with this accuracy or R². Round 0 is the base model."""

    run: PlannedRun
    round: int
    score: float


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


Step = RunBegan | RunAdvanced | RunDone | RunElsewhere


@dataclass
class _Running:
    run: PlannedRun
    process: BaseProcess
    workers: int
    began: float


def simulate_runs(
    runs: Sequence[PlannedRun],
    recordings: RunRecordings,
    workers: int | None = None,
    *,
    stop: Callable[[], bool] = lambda: False,
) -> Iterator[Step]:
    """Simulate the runs that have no recording yet, and yield each step.

    Runs with the same digest are simulated once, also by experiments that use the folder at the same time. If the
    caller stops early, the runs that have ended keep their recordings, and the others are ended.

    Args:
        workers: the largest number of processes that train at the same time. Default: one for each core.
        stop: returns whether to stop early. It is called several times a second.

    Raises:
        SimulationRefusedError: ``workers`` is not a whole number from 1.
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
    with Claims(recordings.folder) as claims, _Processes(recordings, workers or available_cores()) as processes:
        while (waiting or processes.are_running) and not stop():
            taken = []
            while waiting and (share := processes.share(len(waiting))):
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
                    yield RunBegan(processes.start(run, share))
            if taken and not is_shared:
                is_shared = True
                yield RunElsewhere(taken[0])
            waiting.extend(taken)
            for step in processes.steps():
                if isinstance(step, RunDone):
                    claims.release(step.run)
                yield step


class _Processes:
    """The processes that simulate, one for each run. Use it as a context manager, which ends them."""

    def __init__(self, recordings: RunRecordings, workers: int) -> None:
        self._recordings, self._workers = recordings, workers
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

    @property
    def are_running(self) -> bool:
        """Whether a run has not ended."""
        return bool(self._running)

    def share(self, waiting: int) -> int:
        """Return the number of workers for the next run, or 0 if it has to wait.

        The first run shows how much memory the others need, so they wait for its first model.
        """
        if self._available is not None and self._running and not self._largest:
            return 0
        free = self._workers - sum(running.workers for running in self._running.values())
        fitting = runs_that_fit(self._available, self._largest)
        return share_of(free, waiting, None if fitting is None else fitting - len(self._running))

    def start(self, run: PlannedRun, workers: int) -> PlannedRun:
        """Start a run with so many workers."""
        here, there = multiprocessing.Pipe(duplex=False)
        process = start_child(run_in_process, there, run, self._recordings.path_of(run), workers)
        there.close()
        self._running[here] = _Running(run, process, workers, time.monotonic())
        return run

    def steps(self) -> Iterator[Step]:
        """Wait for the next messages of the processes, at most ``STOP_CHECK_S``, and yield what they report."""
        for connection in wait(list(self._running), STOP_CHECK_S):
            assert isinstance(connection, Connection)
            running = self._running[connection]
            try:
                message = connection.recv()
            except EOFError:
                message = RunEnded(_reason(running.process))
            if isinstance(message, RoundScored):
                self._largest = max(self._largest, message.memory)
                yield RunAdvanced(running.run, message.round, message.score)
            else:
                del self._running[connection]
                connection.close()
                end_child(running.process)
                yield self._done(running, message)

    def _done(self, running: _Running, ended: RunEnded) -> RunDone:
        if not ended.problem:
            self._recordings.add(running.run)
        scores = None if ended.problem else self._recordings.scores(running.run)
        problem = ended.problem or ("" if scores else "its recording cannot be read")
        return RunDone(running.run, scores, problem, time.monotonic() - running.began)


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
