"""``fedbus simulate``: carry out a whole run in one process.

Two options sound alike: ``--device`` is the processor on which torch trains, and ``--devices`` describes the users'
simulated phones.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from statistics import median
from typing import Annotated, Any, cast, get_args

import typer

from fedbus.agents.core.schemas.events import ModelEvaluated, RoundPlanned, RunStarted, TaskAssigned, UpdateSubmitted
from fedbus.agents.core.views.contents import BEFORE_START, contents_of
from fedbus.agents.runtime.driver import without_waiting
from fedbus.agents.runtime.machine import available_cores
from fedbus.artifacts.progress import repeating
from fedbus.bus.errors import ObjectMissingError
from fedbus.bus.process.outputs import together
from fedbus.bus.process.temporary_folders import temporary_folder
from fedbus.bus.recording.files import check_recording_name
from fedbus.bus.recording.lines import RECORDINGS
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import valid_token
from fedbus.cli.results.report import print_report
from fedbus.cli.shared.command_groups import claims
from fedbus.cli.shared.console import console, errors
from fedbus.cli.shared.from_options import FromRound, FromRun, round_to_start_from, successor_of_options
from fedbus.cli.shared.options import with_settings
from fedbus.cli.shared.progress_bar import progress_bar
from fedbus.cli.shared.run_options import ConfigFile, RunName, prepare_in_terminal, print_notices, request_of
from fedbus.cli.shared.run_source import opened_run, recording_path
from fedbus.cli.shared.shared_options import ClusterAddress, Device, Engine, Together, Workers
from fedbus.models.description import describe_result
from fedbus.models.export import remove_export, write_model
from fedbus.models.run_model import fetched_model
from fedbus.preparing.notices.start_notices import start_notices
from fedbus.replays.summary_recording import RecordedObjects, record_run
from fedbus.reports.run_outputs import check_run_outputs
from fedbus.reports.saved_report import save_report
from fedbus.requests.request import new_run_name
from fedbus.requests.resolving import PreparedRun
from fedbus.requests.sources import DataForModel, RunSources, SiteSources
from fedbus.runs.lookup import RECORDING
from fedbus.runs.models import RoundChoice
from fedbus.runs.views.user_results import NoUserResultsError
from fedbus.runs.views.user_statistics import UserResults
from fedbus.simulation.copied_sources import CopiedSources, copy_sources
from fedbus.simulation.engine_choice import named_device, torch_device
from fedbus.simulation.fleets.drawn import FLEETS
from fedbus.simulation.simulate import SimulatedBus, SimulationOptions, reason_for_predictions, simulate
from fedbus.simulation.user_accuracy import measure_users
from fedbus.starting.from_run import check_on_server
from fedbus.statistics.fit_tables import COEFFICIENTS

Devices = Annotated[
    str | None,
    typer.Option(
        "--devices",
        metavar="NAME,SETTING=VALUE…",
        help=f"Devices of the users, which decide in virtual time which updates are late or lost: "
        f"{', '.join(FLEETS)}, or a file. Default: no update is late or lost.",
    ),
]
RecordingFile = Annotated[
    Path | None,
    typer.Option("--record", metavar="FILE", help="Recording to write: NAME.jsonl, or NAME.jsonl.gz."),
]
OutFolder = Annotated[
    Path | None, typer.Option("-o", "--out", help="Folder for the report, a recording and the best model.")
]
IncludedObjects = Annotated[
    str,
    typer.Option(
        "--include",
        help="Objects in the recording: summary (no updates), replay (those that fedbus replay needs) or all (also "
        "examples and artifacts).",
    ),
]


@claims("out")
@with_settings(has_code=True)
def simulate_command(
    workers: Workers = None,
    cluster: ClusterAddress = None,
    devices: Devices = None,
    together: Together = False,
    engine: Engine = None,
    device: Device = None,
    no_predictions: Annotated[
        bool,
        typer.Option(
            "--no-predictions",
            help="With --train-on all, do not predict the users' examples before their training. That is faster and "
            "gives the same model, but no accuracy on these examples.",
        ),
    ] = False,
    recording: RecordingFile = None,
    out: OutFolder = None,
    include: IncludedObjects = "summary",
    name: RunName = "",
    config_file: ConfigFile = None,
    from_run: FromRun = "",
    from_round: FromRound = None,
    **options: Any,
) -> None:
    """Simulate a run in one process: no broker, no clients, and no files unless you ask for them.

    The model is the same as that of a live run with the same settings. Exit with 0 if the run completed.
    """
    outputs = Outputs.checked(out, recording, include, source=from_run)
    # Refuse a wrong device before the slow work. For a cluster, only its name is checked, because the workers open it.
    # Both functions get ``devices`` to notice if the two options were confused.
    if cluster:
        named_device(engine, device, devices)
    else:
        torch_device(engine, device, devices)
    simulation_options = SimulationOptions(
        workers,
        devices,
        together=together,
        engine=engine,
        device=device,
        predictions=not no_predictions,
        cluster=cluster,
    )
    run = valid_token(name or new_run_name("simulation"))
    choice = round_to_start_from(from_run, from_round, config_file)
    with temporary_folder("simulate") as folder:
        if from_run:
            prepared, copies = asyncio.run(_from_run(options, from_run, choice, folder))
        else:
            uses_torch = bool(device) or engine == "torch"
            prepared = prepare_in_terminal(replace(request_of(options, config_file), needs_training=uses_torch))
            copies = None
        simulate_and_write(run, prepared, simulation_options, copies, outputs)


@dataclass(frozen=True)
class Outputs:
    """What to write after a simulation: a folder with the report, and a recording with these objects."""

    out: Path | None
    recording: Path | None
    include: RecordedObjects

    @classmethod
    def checked(cls, out: Path | None, recording: Path | None, include: str, *, source: str | None) -> Outputs:
        """Return the outputs, after a check that they can be written. ``source`` is the run that this one continues.

        Raises:
            typer.BadParameter: ``include`` has another value, nothing is recorded, or ``source`` would be replaced.
            FedbusError: a foreign or an edited file is in the way.
        """
        if include not in get_args(RecordedObjects):
            raise typer.BadParameter(f"--include is {', '.join(get_args(RecordedObjects))}")
        if include != "summary" and out is None and recording is None:
            raise typer.BadParameter("--include needs --record or --out, where the recording is written")
        if recording is not None:
            check_recording_name(recording)
            RECORDINGS.check(recording)
        if out is not None:
            check_run_outputs(out)
        in_folder = out / RECORDING if out else None
        written = [path.resolve() for path in (recording, in_folder) if path]
        read = recording_path(source) if source else None
        if read and read.resolve() in written:
            raise typer.BadParameter(f"the results would replace {read}, from which this run starts; write elsewhere")
        return cls(out, recording, cast(RecordedObjects, include))


def simulate_and_write(
    run: str, prepared: PreparedRun, options: SimulationOptions, copies: CopiedSources | None, outputs: Outputs
) -> None:
    """Simulate a run with a progress bar, print its summary, and write the outputs. Exit with 1 if it failed.

    Args:
        copies: the data and the model of an earlier run, if this one starts from them.
    """
    stored_objects = copies.objects if copies else None
    # All objects are in memory, so the coroutine needs no event loop.
    print_notices(without_waiting(start_notices(prepared, stored_objects, is_simulated=True)))
    if not options.predictions and (reason := reason_for_predictions(prepared.config)):
        errors.print(f"--no-predictions has no effect: {reason}", soft_wrap=True)
    first_status = "evaluating the base model, and training round 1"
    if options.cluster:
        first_status = "waiting for the cluster's results"
    with _progress(prepared.config.planned_rounds, first_status) as watch:
        chosen = replace(options, keeps_updates=outputs.include != "summary", watch=watch)
        simulated = simulate(run, prepared.config, prepared.sources, chosen, copies)
    # The workers that measure the users' accuracies are forked, which neither CUDA nor the threads of torch survive.
    uses_torch = options.device or options.engine == "torch"
    asyncio.run(_write(simulated, outputs, workers=1 if uses_torch else available_cores()))
    if simulated.finished.status != "completed":
        errors.print(f"{run} {simulated.finished.status}: {simulated.finished.reason}", soft_wrap=True)
        if simulated.started.simulated and simulated.started.simulated.devices:
            errors.print("Devices that are offline or drop out never answer: use a lower --quorum.")
        raise typer.Exit(1)


async def _from_run(
    options: dict[str, Any], run: str, choice: RoundChoice, folder: Path
) -> tuple[PreparedRun, CopiedSources]:
    """Return the settings of a run that starts from a model of another one, and copy what it needs."""
    async with opened_run(run, command="simulate") as source:
        # Refuse a run whose examples or training code the server does not have.
        check_on_server(source.started)
        # The rounds of a fit are only the steps of a solver.
        if fit := source.started.config.fit:
            raise typer.BadParameter(f"a fit has nothing to continue; use --data and --model {fit} instead of --from")
        successor = await successor_of_options(source.bus, source.started, choice, options)
        if successor.warning:
            errors.print(successor.warning, soft_wrap=True)
        console.print(f"the simulation starts from {successor}", soft_wrap=True)
        prepared = successor.prepared
        # The model of a continued run is in the object store, and not in local files.
        assert not isinstance(prepared.sources, RunSources | SiteSources)
        try:
            return prepared, await copy_sources(source.bus, prepared.sources, folder)
        except ObjectMissingError as error:
            if isinstance(prepared.sources, DataForModel):
                raise
            hint = "name them again with --data; a recording has them only with --include all"
            raise ObjectMissingError(f"{run} lacks the examples: {error.message}", hint=hint) from None


async def _write(simulated: SimulatedBus, outputs: Outputs, workers: int) -> None:
    """Write what was asked for, and print the run's summary.

    Printing comes last, because it fails if the output is piped to a program that has ended, such as ``head``.
    """
    bus = simulated.bus
    run = simulated.started.run
    out = outputs.out
    paths = []
    if outputs.recording is not None:
        paths.append(outputs.recording)
    if out is not None:
        paths.append(out / RECORDING)
    exported = ""
    # A failed training still exports its result. A fit has a usable model only if it has completed.
    has_learned = simulated.finished.rounds > 0 and not simulated.finished.has_learned_nothing
    has_models = has_learned and not simulated.started.config.learning.converges
    users = await _held_back_results(simulated, workers)
    with together(out) if out else nullcontext():
        for path in paths:
            await record_run(bus, run, path, include=outputs.include)
        if out is not None and (has_models or simulated.finished.status == "completed"):
            async with fetched_model(bus, simulated.started, None) as model:
                paths += await asyncio.to_thread(write_model, model, out, (model.main_format,))
                exported = describe_result(model)
        elif out is not None:
            remove_export(out)
        saved = await save_report(bus, run, out, users=users, recording=out)
    await print_report(bus, saved)
    if norms := _norms_to_clip(simulated):
        console.print(f"median L2 norm of the updates: {median(norms):.3g}, a good start for --max-update-norm")
    console.print(f"simulated in {simulated.time_shares}", soft_wrap=True)
    for path in paths:
        # ``print_report`` has printed the path of a fit's coefficients already.
        if path.name != COEFFICIENTS:
            console.print(str(path), soft_wrap=True)
    if exported:
        console.print(f"exported: {exported}", soft_wrap=True)


def _norms_to_clip(simulated: SimulatedBus) -> list[float]:
    """Return the L2 norms of all updates if they have equal weights, and else none.

    A run with differential privacy weighs all updates equally and clips them. Operators try it out with equal weights
    alone, and choose the clipping norm from these norms.
    """
    if not simulated.started.config.equal_weights:
        return []
    events = (stored.event.data for stored in simulated.bus.log.without_envelopes())
    updates = (event for event in events if isinstance(event, UpdateSubmitted))
    return [update.norm for update in updates if update.norm]


async def _held_back_results(simulated: SimulatedBus, workers: int) -> UserResults | None:
    """Measure the run's result on the examples that each user has kept out of training, or return None.

    Clients predict only before they train, and a round may select only some of the users.
    """
    if not simulated.started.config.held_back:
        return None
    with suppress(NoUserResultsError, ObjectMissingError):
        events = list(simulated.bus.log)
        return await measure_users(simulated.bus, events, alone=False, workers=workers)
    return None


@contextmanager
def _progress(rounds: int | None, first: str) -> Iterator[Any]:
    """Show how far a run is, or ``first`` until a model has scores. Yield a function that takes its events."""
    done = 0
    has = BEFORE_START
    # This counts the events of the present round by their type.
    counts = Counter[type]()

    def with_updates(text: str) -> str:
        arrived = counts[UpdateSubmitted]
        tasks = counts[TaskAssigned]
        if 0 < arrived < tasks:
            return f"{text}, {arrived:,} of {tasks:,} updates"
        return text

    # ``begin`` sets the bar's text. A thread shows it again and again, so the number of updates stays current.
    with progress_bar("rounds", rounds) as show, repeating(lambda text: show(done, text=with_updates(text))) as begin:
        begin(first)

        def watch(stored: Stored) -> None:
            nonlocal done, has
            data = stored.event.data
            counts[type(data)] += 1
            if isinstance(data, RunStarted):
                has = contents_of(data)
            elif isinstance(data, RoundPlanned):
                counts.clear()
            elif isinstance(data, ModelEvaluated):
                metric = has.worded(data.updated.metric)
                done = data.round
                begin(f"round {data.round}: {metric.name} {metric.text(data.updated.value)}")

        yield watch
