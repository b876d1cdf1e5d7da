"""Simulate a run from its settings and sources to its end, in one process and without a disk.

This module checks the options, starts and labels the run on a bus in memory, and chooses the learner, the executor and
the arrivals of its ``SimulatedRun``.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

from fedbus.agents.core.learning.task_type import DecodedDataset
from fedbus.agents.core.rounds.run_protection import protection_of
from fedbus.agents.core.schemas.events import RunFinished, RunStarted, UserPayload
from fedbus.agents.core.schemas.results import Simulated
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.labeller.service import Labeller
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.agents.runtime.machine import available_cores
from fedbus.artifacts.code_manifest import parse_manifest
from fedbus.bus.errors import FedbusError
from fedbus.bus.memory.bus import MemoryBus
from fedbus.bus.memory.log import EventLog
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.process.blocking import run_to_end
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.values import MAX_SHORT_TEXT
from fedbus.data.wording import Note
from fedbus.own_code.simulated import OwnCode
from fedbus.preparing.code_settings import check_function_settings
from fedbus.preparing.update_size import check_update_size
from fedbus.requests.sources import AnySources, RunSources
from fedbus.simulation.arrivals import Arrivals, InOrder, VirtualTime
from fedbus.simulation.cluster.bundles import Bundles
from fedbus.simulation.cluster.connection import connect
from fedbus.simulation.cluster.executor import ClusterExecutor
from fedbus.simulation.copied_sources import CopiedSources
from fedbus.simulation.dataless_users import start_population
from fedbus.simulation.engine_choice import named_device, torch_device
from fedbus.simulation.executors import ScoringExecutor
from fedbus.simulation.fleets.by_name import open_fleet, with_files
from fedbus.simulation.fleets.drawn import SimulatedFleet
from fedbus.simulation.fleets.fleet import Fleet
from fedbus.simulation.held_out_evaluations import HeldOutEvaluations
from fedbus.simulation.learners.fits import SimulatedContributors
from fedbus.simulation.learners.labelled_rows import GroupedRows, grouped_rows
from fedbus.simulation.learners.learner import EngineLearner, RunData, SimulatedLearner
from fedbus.simulation.learners.many_users import ManyUsersLearner
from fedbus.simulation.learners.with_code import SimulatedCodeLearner
from fedbus.simulation.learners.with_function import CustomLearner, TrainUser
from fedbus.simulation.run import Restart, SimulatedRun
from fedbus.simulation.time_shares import TimeShares
from fedbus.simulation.workers.elastic import Elastic
from fedbus.starting.begin import begin_run

PHONES = "phones,dropout=0"
"""Devices of a run that needs virtual time, if none are given. They decide which updates count."""


class SimulationRefusedError(FedbusError):
    """The run cannot be simulated with these settings. The message says which one is in the way."""

    code = "simulation_refused"


@dataclass(frozen=True)
class SimulationOptions:
    """How to simulate a run. None of it changes the model, except for ``devices`` and how users are trained.

    With ``together``, the number of workers changes how many users a call trains, and so the rounding.

    Attributes:
        workers: the largest number of worker processes. Default: one for each core that this process may use.
        devices: the users' devices, or their name or file (``open_fleet``). Without them, no update is late or lost.
            If the run's settings need virtual time, such as a lower quorum, the default is phones that never drop out.
        starts_at: virtual time at which a run with devices starts. Default: now.
        keeps_updates: whether to keep the updates, so that the recording can be replayed.
        together: whether to train many users in one call, which is faster and rounds differently.
        engine: ``onnxruntime`` or ``torch``, which trains users together and in one process. Default: torch only if
            there is a device.
        device: the processor on which torch trains, such as ``cuda``. Default: ``cpu``.
        predictions: False skips the prediction of the users' examples, unless the run needs it
            (``reason_for_predictions``).
        train: a function that trains the users instead of the model's engine.
        own_data: whether ``train`` has its own data. Users then have no examples, and the log has no
            events about single users.
        pooled: for a central baseline, all examples and labels, on which a single user trains. Their labels may not
            fit into an event, so they bypass the dataset, and the log has no events about this user.
        grouped: for the central baseline of a linear fit, the same rows by site.
        restarts: agents that crash and start again during the run, for tests. They need the updates.
        watch: called with each event.
        cluster: the Dask cluster whose workers train and evaluate, as ``connect`` takes it.
        labels: the labeller's events, if another machine has labelled the run.
        files: where this machine has the files that ``devices`` names.
        note: gets the notes on these files in place of the log.
    """

    workers: int | None = None
    devices: str | Fleet | None = None
    starts_at: datetime | None = None
    keeps_updates: bool = False
    together: bool = False
    engine: str | None = None
    device: str | None = None
    predictions: bool = True
    train: TrainUser | None = None
    own_data: bool = False
    pooled: DecodedDataset | None = None
    grouped: GroupedRows | None = None
    restarts: Sequence[Restart] = ()
    watch: Callable[[Stored], object] | None = None
    cluster: object = None
    labels: Sequence[Payload] = ()
    files: Mapping[str, Path] = field(default_factory=dict)
    note: Note | None = None


@dataclass(frozen=True)
class SimulatedBus:
    """The events and objects of a simulated run, and how the CPU cores have spent their time."""

    started: RunStarted
    finished: RunFinished
    bus: MemoryBus
    time_shares: TimeShares


def simulate(
    run: str,
    config: RunConfig,
    sources: AnySources,
    options: SimulationOptions,
    copies: CopiedSources | None = None,
) -> SimulatedBus:
    """Simulate a run.

    Args:
        sources: local files with data and model, or references to stored objects.
        copies: needed if ``sources`` are not local files. It has the objects, the model's folder and any own code.

    Raises:
        DataMismatchError: data and model do not match.
        SimulationRefusedError: the run cannot be labelled.
        TrainingFunctionError: the run has a setting that the function ``options.train`` would not follow.
        FedbusError: artifacts or data are missing or damaged, or a setting is unknown.
    """
    check_workers(options.workers)
    # ``torch_device`` opens the processor, which on a cluster only the workers can do.
    resolve_device = named_device if options.cluster else torch_device
    device = resolve_device(options.engine, options.device, options.devices)
    code = copies.code if copies else _files(sources).code
    _check_options(config, sources, options, device, code)
    with ExitStack() as stack:
        if code:
            stack.callback(code.close)
        cluster = stack.enter_context(connect(options.cluster, options.workers)) if options.cluster else None

        def executor_for(data: RunData) -> ScoringExecutor:
            """Return the executor. ``_carry_out`` calls this once the run has started and its data are stored."""
            learner = partial(_learner, config, options.train, device, options.together)
            if cluster is not None:
                bundles = Bundles()
                remote_data = bundles.data(data)
                remote_code = bundles.code(code) if code else None
                return ClusterExecutor(cluster, partial(learner, remote_data, remote_code), bundles, device)
            workers = options.workers or available_cores()
            if device:
                # Neither CUDA nor the threads of torch survive a fork.
                workers = 1
            return stack.enter_context(Elastic(learner(data, code), workers))

        return _carry_out(run, config, sources, options, copies, executor_for)


def _check_options(
    config: RunConfig, sources: AnySources, options: SimulationOptions, device: str | None, code: OwnCode | None
) -> None:
    """Refuse choices that exclude each other, such as two ways to train the users."""
    if code and (device or options.together or options.train):
        raise SimulationRefusedError("own code replaces the engine", hint="omit together, engine, device and train")
    if config.fit and options.train:
        raise SimulationRefusedError(f"the {config.fit} model comes from sums", hint="omit train, or the model")
    if config.has_class_sums and (options.train or device):
        raise SimulationRefusedError(
            "class sums train nothing", hint="omit train, engine and device, or add `strategy=fedavg`"
        )
    # Sites have their own copies of the code. Any other run with the digest of own code needs its file here.
    if config.code_digest and not (code or config.sites):
        raise SimulationRefusedError("the settings have the digest of own code, but no file", hint="add `sources.code`")
    if device and options.train is not None:
        raise SimulationRefusedError("a training function replaces the engine", hint="omit engine and device, or train")
    if options.own_data and options.train is None:
        raise SimulationRefusedError("users without examples need a function that trains them", hint="pass train=…")
    if options.train is not None:
        check_function_settings(config)


def _learner(
    config: RunConfig, train: TrainUser | None, device: str | None, together: bool, data: RunData, code: OwnCode | None
) -> SimulatedLearner:
    """Return the learner for the run's way of training. On a cluster, each worker calls this."""
    if config.table_fit:
        return SimulatedContributors(data, config.table_fit)
    if code:
        return SimulatedCodeLearner(data, code, config)
    if train is not None:
        # In an asynchronous run, a user's next task can begin before the last one counts, so no state is kept.
        return CustomLearner(data, train, keeps_states=config.asynchronous is None)
    # Open the processor in this process. The engine can be None, because a device implies torch.
    if opened := torch_device(None, device):
        # Imported here, because torch is optional and loads slowly.
        from fedbus.simulation.learners.with_torch import TorchLearner

        return TorchLearner(data, opened)
    return ManyUsersLearner(data) if together else EngineLearner(data)


def _carry_out(
    run: str,
    config: RunConfig,
    sources: AnySources,
    options: SimulationOptions,
    copies: CopiedSources | None,
    executor_for: Callable[[RunData], ScoringExecutor],
) -> SimulatedBus:
    """Start the run on a bus in memory, assemble its ``SimulatedRun``, and run all rounds."""
    folder = copies.artifacts if copies else _files(sources).artifacts
    devices = options.devices or ""
    if not devices and _needs_time(config):
        devices = PHONES
    arrivals = _arrivals(config, devices, options)
    simulated = _description(config, options, devices)
    log = EventLog(arrivals.clock)
    objects = copies.objects if copies else MemoryObjects()
    # This is true if the run's dataset has each user's examples, which is the usual case.
    has_data = not options.own_data and options.pooled is None
    if not has_data:
        # Drop the events about single users, which would be too many (``own_data``) or too large (``pooled``).
        log.keeps = lambda data: not isinstance(data, UserPayload)
    bus = MemoryBus(log, objects)
    started = run_to_end(_start(bus, run, config, sources, options, simulated))
    dataset = RunDataset.model_validate_json(objects.read(started.dataset))
    manifest = parse_manifest(config.kind, objects.read(started.artifacts), config.fit)
    check_update_size(config, manifest.trainable_count)
    grouped = grouped_rows(started, log, objects) if has_data else options.grouped
    executor = executor_for(RunData(config.kind, dataset, manifest, objects.contents, folder, options.pooled, grouped))
    simulation = SimulatedRun(
        log,
        objects,
        dataset,
        arrivals,
        executor,
        HeldOutEvaluations(started, dataset.classes, objects, executor, keeps_models=options.keeps_updates),
        keeps_updates=options.keeps_updates,
        watch=options.watch,
        has_data=has_data,
        restarts=options.restarts,
    )
    return SimulatedBus(started, simulation.finish(), bus, executor.time_shares())


def _description(config: RunConfig, options: SimulationOptions, devices: str | Fleet) -> Simulated:
    """Return what the run's first event states about the simulation, so that displays expect the right metrics."""
    # Own code and statistical models never predict the users' examples before they train.
    uses_engine = not (config.code_digest or config.fit)
    wants_predictions = options.predictions and uses_engine
    # With masked updates, clients can add *reports* of their accuracy to the sum. Custom training measures none.
    has_own_training = options.train or config.learning.has_own_training
    lacks_reports = has_own_training and protection_of(config).has_reports
    return Simulated(
        devices=devices[:MAX_SHORT_TEXT] if isinstance(devices, str) else type(devices).__name__,
        has_reports=not lacks_reports,
        has_predictions=wants_predictions or bool(reason_for_predictions(config)),
    )


async def _start(
    bus: MemoryBus, run: str, config: RunConfig, sources: AnySources, options: SimulationOptions, simulated: Simulated
) -> RunStarted:
    """Publish the start of the run, and the labels of its examples if the users' datasets have any examples."""
    if options.own_data:
        # The users have no examples here, because the training function brings its own.
        return await start_population(bus, run, config, _files(sources), simulated)
    # The sources name no dataset if own code loads the users' files itself.
    code_reads_data = isinstance(sources, RunSources) and not sources.datasets
    if options.pooled is not None or code_reads_data:
        # There is nothing to label: a central baseline brings its labels, and own code reads them with its data.
        return await begin_run(bus, run, config, sources, awaits_labeller=False, simulated=simulated)
    return await start_and_label(bus, run, config, sources, simulated, options.labels)


def check_workers(workers: int | None) -> None:
    """Check the largest number of worker processes that a program gives.

    Raises:
        SimulationRefusedError: it is not a whole number from 1.
    """
    if workers is not None and (not isinstance(workers, int) or workers < 1):
        raise SimulationRefusedError(
            f"workers is a whole number from 1, not {workers!r}", hint="leave it out for one worker on each core"
        )


def reason_for_predictions(config: RunConfig) -> str:
    """Return why a run cannot skip the prediction of its users' examples, or an empty text if it can."""
    if config.steps.select != "all":
        return "the run trains on misclassified examples, and not on all (--train-on)"
    return "with secure aggregation, clients report their accuracy" if protection_of(config).has_reports else ""


def _needs_time(config: RunConfig) -> bool:
    """Return whether the run needs virtual time, because the devices' speed decides which updates or examples count."""
    return not _waits_for_all(config) or config.training.time_limit_s is not None


def _waits_for_all(config: RunConfig) -> bool:
    return config.asynchronous is None and config.quorum.fraction == 1


def _arrivals(config: RunConfig, devices: str | Fleet, options: SimulationOptions) -> Arrivals:
    """Return what decides when updates arrive: the order of the tasks, or the virtual time of these devices."""
    if not devices:
        return InOrder()
    if isinstance(devices, str):
        # The description can name files. On a cluster's worker, those lie at other paths.
        with_local_paths = with_files(devices, lambda name: str(options.files.get(name, name)))
        fleet: Fleet = open_fleet(with_local_paths, config.seed, options.note)
    else:
        fleet = devices
    if isinstance(fleet, SimulatedFleet) and fleet.spec.dropout and _waits_for_all(config):
        raise SimulationRefusedError(
            f"devices drop out of {fleet.spec.dropout:.0%} of their tasks, and the rounds wait for all updates",
            hint="use a lower quorum, such as 0.8, or devices with dropout=0",
        )
    return VirtualTime(fleet, options.starts_at or datetime.now(UTC).replace(microsecond=0))


def _files(sources: AnySources) -> RunSources:
    """Return the sources if they are local files. Raise SimulationRefusedError otherwise."""
    if not isinstance(sources, RunSources):
        raise SimulationRefusedError(
            "the settings name data and model on a bus, and not in files", hint="replace [objects] by [sources]"
        )
    return sources


async def start_and_label(
    bus: MemoryBus,
    run: str,
    config: RunConfig,
    sources: AnySources,
    simulated: Simulated,
    labels: Sequence[Payload] = (),
) -> RunStarted:
    """Start the run, and label its examples unless ``labels`` has the labeller's events."""
    # No labeller agent runs beside a simulation, so ``begin_run`` must not wait for one.
    started = await begin_run(bus, run, config, sources, awaits_labeller=False, simulated=simulated)
    (start_event,) = bus.log
    for labelled in labels:
        bus.log.append(labelled, cause=start_event)
    if not labels:
        await Labeller(bus, LabellerSettings()).handle(start_event)
    # A labeller that fails ends the run with an event, instead of raising an error.
    for event in bus.log.without_envelopes():
        if isinstance(event.event.data, RunFinished):
            raise SimulationRefusedError(event.event.data.reason)
    return started
