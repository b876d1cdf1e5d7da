"""Simulate the runs of an experiment on a Dask cluster, each as one job.

The workers share no files with this machine. So a job carries the run's files (``Bundles``), its strategy and its
labels, and returns the recording, which this process then writes.
"""

from __future__ import annotations

import contextlib
import queue
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from dataclasses import replace
from functools import partial
from pathlib import Path

from fedbus.agents.core.schemas.results import Simulated
from fedbus.agents.core.strategies.registry import AnyStrategy, create_strategy, register_strategy
from fedbus.bus.errors import FedbusError
from fedbus.bus.memory.bus import MemoryBus
from fedbus.bus.memory.log import EventLog
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.process.blocking import run_to_end
from fedbus.bus.process.temporary_folders import temporary_folder
from fedbus.bus.recording.lines import RECORDINGS
from fedbus.bus.schemas.payload import Payload
from fedbus.experiments.experiment_run import ExperimentRun
from fedbus.experiments.running.recordings import run_name
from fedbus.experiments.running.runner import STOP_CHECK_S, Ended, Step, record
from fedbus.experiments.scores.user_scores import USER_SCORES, users_file
from fedbus.simulation.arrivals import InOrder
from fedbus.simulation.cluster.bundles import Bundles, ClusterError, pickled
from fedbus.simulation.cluster.connection import Cluster
from fedbus.simulation.fleets.by_name import with_files
from fedbus.simulation.simulate import SimulationOptions, start_and_label
from fedbus.simulation.workers.processes import WorkerFailedError

_Job = Future[dict[str, bytes]]
"""A run on a worker. Its result is the files that it has written, by name."""


class ClusterRunner:
    """A ``Runner`` that gives each run one slot of a cluster."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._paths: dict[str, Path] = {}
        """The file for the recording of each run that is on the cluster, by the run's digest."""
        self._reports = queue.SimpleQueue[tuple[ExperimentRun, Step | Ended | _Job]]()
        """What the cluster's thread leaves for ``steps``. A job arrives once it is done."""

    def share(self, waiting: int) -> int:
        """Return the number of workers for the next run: 1 if a slot is free, and 0 if the run has to wait."""
        return 1 if len(self._paths) < self._cluster.slots else 0

    def start(self, run: ExperimentRun, path: Path, workers: int) -> None:
        """Submit a run with its files, its strategy and its labels. ``steps`` writes its recording to ``path``."""
        bundles = Bundles()
        files: dict[str, Path] = {}

        def pack(name: str) -> str:
            """Add a file to the job, and note its path on the worker. Other names are ignored."""
            if Path(name).is_file():
                files[name] = bundles.file(Path(name))
            return name

        def report(news: Step | Ended | _Job) -> None:
            self._reports.put((run, news))

        # The description of the simulated devices can name files.
        with_files(run.devices, pack)
        remote_run = replace(run, sources=bundles.sources(run.sources))
        try:
            options = SimulationOptions(workers=1, labels=_labels_of(run), files=files)
        except FedbusError as error:
            report(Ended(error.with_hint))
            return
        strategy = type(create_strategy(run.config.strategy, run.config.strategy_settings))
        # If a function has defined the class, pydantic keeps that function's variables, which would be pickled too.
        strategy.__pydantic_parent_namespace__ = None
        self._paths[run.digest] = path
        job = pickled(partial(_simulate, remote_run, path.name, options, strategy), "the strategy")
        submitted = self._cluster.submit(job, bundles, run.speed.device, watch=lambda fields: report(Step(*fields)))
        submitted.add_done_callback(report)

    def steps(self) -> Iterator[tuple[ExperimentRun, Step | Ended]]:
        """Wait briefly, and yield a run with its next step or its end, if there is one."""
        with contextlib.suppress(queue.Empty):
            run, report = self._reports.get(timeout=STOP_CHECK_S)
            if isinstance(report, Future):
                yield run, Ended(_write(report, self._paths.pop(run.digest)))
            else:
                yield run, report


def _labels_of(run: ExperimentRun) -> list[Payload]:
    """Label a run's examples on this machine, and return the events that follow the run's start.

    A labeller needs this machine's files or API key, and the cache here ensures that each photo is paid for only once.
    """
    if run.config.labelling.provider == "truth":
        # The run uses the dataset's own labels, which the worker can read itself.
        return []
    bus = MemoryBus(EventLog(InOrder().clock), MemoryObjects())
    run_to_end(start_and_label(bus, run_name(run), run.config, run.sources, Simulated()))
    _start, *labelled = bus.log.without_envelopes()
    return [stored.event.data for stored in labelled]


def _simulate(
    run: ExperimentRun,
    name: str,
    options: SimulationOptions,
    strategy: type[AnyStrategy],
    report: Callable[[object], None],
) -> dict[str, bytes]:
    """Simulate a run on a worker, and return its files. Raise WorkerFailedError if it fails."""
    register_strategy(strategy, name=run.config.strategy)
    with temporary_folder("run") as folder:
        # Dask's events carry only plain tuples.
        if problem := record(run, folder / name, options, lambda step: report(tuple(step))):
            raise WorkerFailedError(problem)
        return {path.name: path.read_bytes() for path in folder.iterdir()}


def _write(ended: _Job, recording: Path) -> str:
    """Write the files of an ended job. Return why the run failed, or an empty text."""
    try:
        files = ended.result()
    except ClusterError:
        # A failure of the cluster ends the whole experiment, while any other one concerns only this run.
        raise
    except FedbusError as error:
        return error.with_hint
    # As in ``record``, an earlier recording of this run is of no use.
    recording.unlink(missing_ok=True)
    try:
        # The file with the users' accuracies comes first, so that a recording never exists without it.
        for output, path in ((USER_SCORES, users_file(recording)), (RECORDINGS, recording)):
            if path.name in files:
                output.write(path, files[path.name])
    except FedbusError as error:
        return error.with_hint
    return ""
