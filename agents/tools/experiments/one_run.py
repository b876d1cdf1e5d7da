"""Simulate one run of an experiment in a process of its own, and write its recording."""

from __future__ import annotations

import os
import signal
import sys
import threading
import time
import traceback
from dataclasses import dataclass
from multiprocessing.connection import Connection
from pathlib import Path

from fedbus.agents.core.schemas.events import ModelEvaluated
from fedbus.agents.runtime.run_control.data_models import with_setting_names
from fedbus.agents.tools.analysis.summary_recording import record_run
from fedbus.agents.tools.experiments.planned_run import STARTS_AT, PlannedRun
from fedbus.agents.tools.experiments.user_accuracies import write_users
from fedbus.agents.tools.simulation.simulate import SimulationOptions, complete, simulate
from fedbus.agents.tools.simulation.workers import use_one_thread
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.envelope import Stored

PARENT_CHECK_S = 1.0
"""Seconds between checks whether the parent process still runs. After it has ended, the result has no use."""


@dataclass(frozen=True)
class RoundScored:
    """A round has a model with this accuracy or R². ``memory`` is the largest use of memory so far, in bytes."""

    round: int
    score: float
    memory: int


@dataclass(frozen=True)
class RunEnded:
    """The run has ended, and its recording is written, unless ``problem`` says why not."""

    problem: str = ""


def run_in_process(connection: Connection, run: PlannedRun, name: str, path: Path, workers: int, parent: int) -> None:
    """Simulate a run, write its summary to ``path``, and send each step through the connection.

    Args:
        name: the run's name in the recording.
        workers: the largest number of processes that train.
        parent: id of the process that reads the connection.
    """
    # Ctrl-C reaches all processes of the terminal. The parent ends this one itself.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    end_with(parent)
    use_one_thread()

    def watch(stored: Stored) -> None:
        if isinstance(data := stored.event.data, ModelEvaluated):
            connection.send(RoundScored(data.round, data.updated.value, _memory(workers)))

    options = SimulationOptions(workers, run.devices or None, STARTS_AT, watch=watch)
    try:
        simulated = simulate(name, run.config, run.sources, options)
        problem = "" if simulated.finished.status == "completed" else simulated.finished.reason or "it failed"
        if not problem:
            if run.config.held_back:
                # First, so that a recording of such a run always has this file.
                write_users(simulated, path, workers)
            complete(record_run(simulated.bus, name, path, include="summary"))
    except FedbusError as error:
        problem = with_setting_names(f"{error.message} ({error.hint})" if error.hint else error.message)
    except Exception:
        problem = traceback.format_exc()
    connection.send(RunEnded(problem))


def end_with(parent: int) -> None:
    """End this process when its parent process ends, however that happens."""

    def check() -> None:
        while os.getppid() == parent:
            time.sleep(PARENT_CHECK_S)
        os._exit(1)

    threading.Thread(target=check, daemon=True).start()


def _memory(workers: int) -> int:
    """Return the largest use of memory so far. Each worker process is counted like this one."""
    if sys.platform == "win32":
        return 0
    import resource

    used = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * (1 if sys.platform == "darwin" else 1024)
    return used * (1 + workers if workers > 1 else 1)
