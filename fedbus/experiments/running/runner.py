"""Define how the runs of an experiment are simulated, wherever that happens."""

from __future__ import annotations

import traceback
from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple, Protocol

from fedbus.agents.core.schemas.events import ModelEvaluated
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.blocking import run_to_end
from fedbus.bus.process.failed_writes import failed_write
from fedbus.bus.schemas.envelope import Stored
from fedbus.experiments.central import simulate_central
from fedbus.experiments.experiment_run import STARTS_AT, ExperimentRun
from fedbus.experiments.running.recordings import run_name
from fedbus.experiments.scores.user_scores import write_users
from fedbus.replays.summary_recording import record_run
from fedbus.simulation.simulate import SimulationOptions, simulate

STOP_CHECK_S = 0.2
"""Seconds between checks whether to stop, so that Ctrl-C seems immediate."""


class Step(NamedTuple):
    """A run has evaluated the model of a round."""

    round: int
    score: float | None


class Ended(NamedTuple):
    """A run has ended. ``problem`` says why it failed, and is empty on success."""

    problem: str


class Runner(Protocol):
    """Simulates several runs at a time, each by calling ``record``.

    An experiment asks ``share`` whether the next run can begin, calls ``start`` if so, and reads ``steps`` in between.
    """

    def share(self, waiting: int) -> int:
        """Return how many workers the next run gets while ``waiting`` runs are left to start, or 0 if none is free."""

    def start(self, run: ExperimentRun, path: Path, workers: int) -> None:
        """Start a run that writes its recording to ``path``."""

    def steps(self) -> Iterator[tuple[ExperimentRun, Step | Ended]]:
        """Wait at most ``STOP_CHECK_S``, and yield runs with their new steps, or with their end."""


def record(run: ExperimentRun, path: Path, options: SimulationOptions, report: Callable[[Step], object]) -> str:
    """Simulate a run, and write its recording without the updates to ``path``. Return why it failed, or an empty text.

    ``report`` gets a step after each evaluation. A full disk or a limit on file sizes raises OSError, because the
    other runs would fail too.
    """
    name = run_name(run)

    def watch(stored: Stored) -> None:
        data = stored.event.data
        if isinstance(data, ModelEvaluated):
            report(Step(data.round, data.updated.value))

    # Predictions cost time. They are needed for held-back examples, because the dashboard computes the accuracy on
    # these from them.
    choices = {"predictions": run.config.held_back > 0, **run.speed.given()}
    options = replace(options, devices=run.devices or None, starts_at=STARTS_AT, watch=watch, **choices)
    # ``notices_of`` has the notes on the files of devices, once for all runs.
    options = replace(options, note=lambda line: None)
    try:
        events: Iterable[Stored]
        if run.is_central:
            simulated, events = simulate_central(name, run, options)
        else:
            simulated = simulate(name, run.config, run.sources, options)
            events = simulated.bus.log
        if simulated.finished.status != "completed":
            return simulated.finished.reason or "it failed"
        if run.config.held_back:
            workers = options.workers or 1
            if run.speed.engine:
                # The run has used the torch engine, whose threads do not survive the fork of a worker.
                workers = 1
            # The users' accuracies are written first, so that no recording of such a run is ever without them.
            write_users(simulated.bus, list(events), path, workers)
        # A file with this run's digest in its name is damaged or incomplete, or the run would not have been simulated.
        path.unlink(missing_ok=True)
        # A sweep would store the same training graphs with each of its runs.
        run_to_end(record_run(simulated.bus, name, path, include="summary", can_continue=False))
    except FedbusError as error:
        return error.with_hint
    except Exception as error:
        if failure := failed_write(error):
            raise failure from None
        return traceback.format_exc()
    return ""
