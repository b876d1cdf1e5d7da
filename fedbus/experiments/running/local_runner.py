"""Simulate the runs of an experiment on this machine, as many at a time as cores and memory allow.

Each run has a process of its own, which sends its scores and its use of memory through a pipe, and writes the
recording. If there are more cores than runs, a run gets several workers.
"""

from __future__ import annotations

import multiprocessing
import resource
import signal
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from multiprocessing.connection import Connection, wait
from multiprocessing.process import BaseProcess
from pathlib import Path

from fedbus.bus.process.free_memory import available_memory
from fedbus.experiments.experiment_run import ExperimentRun
from fedbus.experiments.running.runner import STOP_CHECK_S, Ended, Step, record
from fedbus.experiments.running.subprocesses import start_child
from fedbus.simulation.simulate import SimulationOptions
from fedbus.simulation.workers.pool import use_one_thread
from fedbus.simulation.workers.processes import END_S, end_child

MEMORY_MARGIN = 1.25
"""Factor for the measured memory of a run, because its log grows with each round."""


@dataclass
class _Running:
    run: ExperimentRun
    process: BaseProcess
    workers: int


class LocalRunner:
    """A ``Runner`` with a process for each run. Use it as a context manager, which ends them."""

    def __init__(self, workers: int) -> None:
        self._workers = workers
        self._running: dict[Connection, _Running] = {}
        self._available = available_memory()
        self._largest = 0
        """The most memory that a run has used so far, in bytes."""

    def __enter__(self) -> LocalRunner:
        return self

    def __exit__(self, *_: object) -> None:
        for running in self._running.values():
            running.process.terminate()
        for running in self._running.values():
            end_child(running.process)

    def share(self, waiting: int) -> int:
        """Return the number of workers for the next of ``waiting`` runs, or 0 if it cannot begin yet.

        The first run shows how much memory the others need, so they wait for its first model.
        """
        if self._available is not None and self._running and not self._largest:
            return 0
        free = self._workers - sum(running.workers for running in self._running.values())
        fitting = runs_that_fit(self._available, self._largest)
        if fitting is not None:
            fitting -= len(self._running)
        return share_of(free, waiting, fitting)

    def start(self, run: ExperimentRun, path: Path, workers: int) -> None:
        """Start a run with this many workers."""
        receiver, sender = multiprocessing.Pipe(duplex=False)
        process = start_child(_run_in_process, sender, run, path, workers)
        sender.close()
        self._running[receiver] = _Running(run, process, workers)

    def steps(self) -> Iterator[tuple[ExperimentRun, Step | Ended]]:
        """Wait for the next messages of the processes, at most ``STOP_CHECK_S``, and yield each with its run."""
        for connection in wait(list(self._running), STOP_CHECK_S):
            assert isinstance(connection, Connection)
            running = self._running[connection]
            try:
                message = connection.recv()
            except EOFError:
                message = Ended(_reason(running.process))
            if isinstance(message, OSError):
                raise message
            if not isinstance(message, Ended):
                step, memory = message
                self._largest = max(self._largest, memory)
                yield running.run, step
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
    slots = min(free, waiting) if fitting is None else min(free, waiting, fitting)
    return free // slots if slots > 0 else 0


def _reason(process: BaseProcess) -> str:
    """Explain why a process has ended without a result."""
    process.join(END_S)
    if process.exitcode == -signal.SIGKILL:
        return "its process was killed, probably because the memory was exhausted: use fewer --workers"
    return f"its process ended with exit code {process.exitcode}"


def _run_in_process(connection: Connection, run: ExperimentRun, path: Path, workers: int) -> None:
    """Simulate a run. Send each ``Step`` with the peak bytes so far, and at last ``Ended`` or an OSError."""
    use_one_thread()
    options = SimulationOptions(workers)
    try:
        problem = record(run, path, options, lambda step: connection.send((step, _memory(workers))))
    except OSError as error:
        connection.send(error)
    else:
        connection.send(Ended(problem))


def _memory(workers: int) -> int:
    """Return the largest use of memory so far. Each worker process is counted like this one."""
    bytes_per_unit = 1 if sys.platform == "darwin" else 1024
    used = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * bytes_per_unit
    # A single worker is this process itself.
    processes = 1 + workers if workers > 1 else 1
    return used * processes


def runs_that_fit(available: int | None, largest: int) -> int | None:
    """Return how many runs fit into the memory, at least 1, or None if that is not known.

    Args:
        available: bytes before the first run started.
        largest: the most that a run has used so far, in bytes.
    """
    if available is None or not largest:
        return None
    return max(1, int(available / (largest * MEMORY_MARGIN)))
