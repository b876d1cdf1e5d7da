"""Simulate one run of an experiment in a process of its own, and write its recording."""

from __future__ import annotations

import sys
import traceback
from dataclasses import dataclass
from multiprocessing.connection import Connection
from pathlib import Path

from fedbus.agents.core.schemas.events import ModelEvaluated
from fedbus.agents.runtime.run_control.data_models import with_setting_names
from fedbus.agents.tools.analysis.summary_recording import record_run
from fedbus.agents.tools.experiments.planned_run import STARTS_AT, PlannedRun
from fedbus.agents.tools.experiments.recordings import run_name
from fedbus.agents.tools.experiments.user_accuracies import write_users
from fedbus.agents.tools.simulation.simulate import SimulationOptions, complete, simulate
from fedbus.agents.tools.simulation.workers import use_one_thread
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.envelope import Stored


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


def run_in_process(connection: Connection, run: PlannedRun, path: Path, workers: int) -> None:
    """Simulate a run, write its summary to ``path``, and send each step through the connection.

    Args:
        workers: the largest number of processes that train.
    """
    use_one_thread()
    name = run_name(run)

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


def _memory(workers: int) -> int:
    """Return the largest use of memory so far. Each worker process is counted like this one."""
    if sys.platform == "win32":
        return 0
    import resource

    used = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * (1 if sys.platform == "darwin" else 1024)
    return used * (1 + workers if workers > 1 else 1)
