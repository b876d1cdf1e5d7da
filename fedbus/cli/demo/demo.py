"""``fedbus demo``: a complete federated run on this machine, from starting the broker to the report.

The demo can first turn photos, a table or texts into a dataset, and build a model for them. If it is interrupted, its
folder keeps the broker's data, and the same command continues the run.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from contextlib import AbstractAsyncContextManager, AbstractContextManager, ExitStack, nullcontext, suppress
from dataclasses import replace
from pathlib import Path
from subprocess import Popen
from typing import Annotated, Any

import typer

from fedbus.agents.core.rounds.early_start import starts_early
from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.events import RoundStarted, RunStarted
from fedbus.agents.core.schemas.run_config import LabellingSpec, RunConfig
from fedbus.agents.labeller.image_encoder import close_encoder
from fedbus.agents.labeller.known_models import traits_of
from fedbus.agents.labeller.providers import check_provider
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.agents.runtime.connection import shared_connection
from fedbus.agents.runtime.driver import without_waiting
from fedbus.agents.runtime.machine import available_cores
from fedbus.bus.client import Bus
from fedbus.bus.errors import ConflictingEventError, FedbusError
from fedbus.bus.process.garbage import keep_freed_memory
from fedbus.bus.process.logs import configure
from fedbus.bus.process.tasks import background
from fedbus.bus.schemas.subjects import events_of_type
from fedbus.cli.demo.summary import closing_lines
from fedbus.cli.server.clients_option import given_clients
from fedbus.cli.server.started_clients import StartedClients
from fedbus.cli.shared.console import console, errors, print_notice, print_warnings
from fedbus.cli.shared.interruption import INTERRUPTED, until_interrupted
from fedbus.cli.shared.options import with_settings
from fedbus.cli.shared.progress_bar import busy_with
from fedbus.cli.shared.run_options import check_labeller, print_defaults, print_notices, request_of
from fedbus.cli.shared.shared_options import Threads
from fedbus.cli.shared.terminal_listener import TerminalListener
from fedbus.cli.watching.watch import follow_to_the_end, run_display
from fedbus.data.class_descriptions import DescribedClasses
from fedbus.data.errors import PreparationError
from fedbus.demo.cached_labels import EarlierLabels, users_photos
from fedbus.demo.expected_time import expected_time
from fedbus.demo.folder import LOG_FOLDER, STATE_FOLDER, DemoFolder, demo_folder, remove_earlier_logs
from fedbus.demo.labeller_ahead import LabellingAhead, labelling_ahead
from fedbus.demo.outputs import write_results
from fedbus.demo.overlaps import Wait, computing_features, has_one_pass, opening_encoder, passing_photos
from fedbus.demo.storage import check_demo_room, store_for_demo
from fedbus.preparing.checks.run_data import read_sources
from fedbus.preparing.labels.photo_labels import download_labeller
from fedbus.preparing.models.pretrained import has_backbone
from fedbus.preparing.models.recommended import ENCODING
from fedbus.preparing.notices.start_notices import start_notices
from fedbus.preparing.own_classes import own_classes, with_teacher_and_student
from fedbus.preparing.preparer import RunPreparer
from fedbus.preparing.raw_sources import is_raw
from fedbus.preparing.server_run import check_sources
from fedbus.requests.request import RunRequest
from fedbus.requests.resolving import PreparedRun, with_absolute_model
from fedbus.requests.sources import RunSources
from fedbus.runs.lookup import CONNECT_S, DATA_FOLDER
from fedbus.starting.begin import start_run
from fedbus.system.chromium import check_page, find_chromium
from fedbus.system.client_mix import ClientMix
from fedbus.system.local_system import check_start, running_system

NO_CLIENT = "no client is connected; open the dashboard at the address above and let the tab train"
"""This message names no command, because other commands do not find the gateway of a demo."""
_REMOTE_LABELLER = "openai"
"""The labeller that leaves this machine's cores free for other work."""


# ``default_text`` only changes how --help describes a default, because the demo chooses its defaults to suit the model.
@with_settings(
    strategy={"default_text": "fedavg, or one that forgets less for a head that knows ImageNet"},
    encoding={"default_text": f"float32, or {ENCODING} in rows of a head that knows ImageNet"},
    corrections={"default_text": "exact, or fastest for a ViT that knows ImageNet"},
)
def demo(
    clients: Annotated[
        str,
        typer.Option(
            "--clients",
            help="Clients to start, such as native:2 or browser:1,native:1. Default: browser:2 if Chromium is "
            "installed (browser:1 with --model), else native:2. Also native:2 with --classes, if the labeller "
            "is the model.",
        ),
    ] = "",
    out: Annotated[
        Path | None,
        typer.Option("--out", help="Folder for the report, the recording and the model. Default: runs/RUN."),
    ] = None,
    threads: Threads = None,
    port: Annotated[
        int, typer.Option("--port", min=0, max=65_535, help="Port of the dashboard. 0: any free port.")
    ] = 0,
    **options: Any,
) -> None:
    """Train once on this machine, and write a report. Exit with 0 if the run completed.

    This starts broker, agents and clients, and stops them when the run has ended. If you interrupt it, or an error
    does, the same command continues.
    """
    request, labelling = checked_request(options)
    data = options["data"]
    model = request.pretrained_model
    is_one_pass = has_one_pass(request, labelling)
    if clients:
        mix = given_clients(clients)
    elif is_one_pass:
        # Native clients find the labeller's features in the cache. A tab would compute them again.
        mix = ClientMix(native=2)
    else:
        # Each tab would hold a copy of a pretrained model, so a single tab trains, with all cores.
        mix = default_clients(browsers=1 if model else 2)
    if model and mix == ClientMix(browser=1):
        threads = threads or available_cores()
    if mix.browser:
        # Both raise an error if something is missing: the browser, or the built dashboard.
        find_chromium()
        check_page()
    configure("demo")
    # Building and storing a model allocates many arrays of some megabytes.
    keep_freed_memory()
    check_provider(labelling.provider, LabellerSettings(), model=labelling.model)
    with demo_folder(out, request.draft.as_tables()) as folder, ExitStack() as until_start:
        out = folder.out
        check_start(out / STATE_FOLDER, gateway_port=port)
        # A labeller must also label the held-out examples of data that are not prepared yet, which adds to the expected
        # time.
        labels_held_out = is_raw(data) and labelling.provider != "truth"

        def announce(prepared: PreparedRun) -> None:
            print_defaults(prepared)
            print_notices(without_waiting(start_notices(prepared)))
            # An earlier run has left its labels and features in the caches, of which the estimate knows nothing.
            follows_review = any(true.is_reviewed for true in prepared.files.true_labels)
            # With one pass, other names of classes need no new pass either.
            has_features = is_one_pass and not mix.browser and earlier_labels.knows_most_of(prepared.files.users)
            if folder.continues or follows_review or has_features:
                return
            if expected := expected_time(
                prepared.config, prepared.files, mix, labels_held_out=labels_held_out, is_one_pass=is_one_pass
            ):
                _print(expected)

        def before_labels(prepared: PreparedRun) -> None:
            check_demo_room(prepared.config, prepared.files, mix, out / STATE_FOLDER)
            announce(prepared)
            if ahead and is_one_pass:
                # Otherwise this process would embed the same class names.
                with busy_with("reading the names of the classes"):
                    ahead.wait()
                    during_build.close()
            if model and labelling.provider == _REMOTE_LABELLER:
                during_labels.enter_context(computing_features(prepared.files))

        earlier_labels = EarlierLabels(with_absolute_model(labelling, request.folder))
        ahead = until_start.enter_context(_labelling_ahead(request, labelling))
        with ExitStack() as during_build, ExitStack() as during_labels:
            if ahead and is_one_pass:
                during_build.enter_context(opening_encoder(labelling.model))
            prepared = RunPreparer(TerminalListener(), out / DATA_FOLDER).prepare(request, before_labels)
        config = prepared.config
        sources = prepared.files
        # Find errors in the data before anything is started. ``start_run`` hashes the model's large files.
        read = read_sources(config, sources, verify_model=False)
        passes = passing_photos(read, labelling) if is_one_pass else nullcontext()
        del read
        if not folder.keep_or_restart(sources):
            remove_earlier_logs(out)
        work = _demo(
            folder,
            config,
            sources,
            mix,
            threads=threads,
            port=port,
            is_pretrained=bool(model),
            passes=passes,
            on_started=until_start.close,
        )
        status = asyncio.run(until_interrupted(work))
        if status is None:
            # The demo was interrupted. Exiting inside this block makes ``demo_folder`` keep the broker's data.
            errors.print(
                f"{folder.run}: stopped. Its logs are in {out / LOG_FOLDER}. Type the same command to continue.",
                soft_wrap=True,
            )
            raise typer.Exit(INTERRUPTED)
        if status == "completed" and (reused := earlier_labels.in_words(users_photos(config, sources))):
            _print(reused)
    if status != "completed":
        raise typer.Exit(1)


def checked_request(options: Mapping[str, Any]) -> tuple[RunRequest, LabellingSpec]:
    """Return the request in the demo's options, and its labelling. These checks need neither torch nor a model."""
    request = with_teacher_and_student(replace(request_of(options), is_live=True))
    check_sources(request)
    data = options["data"]
    if data is not None and not data.exists():
        raise PreparationError(f"{data} does not exist", hint="name a folder of photos, or a file with data")
    return request, check_labeller(request.draft)


def _labelling_ahead(request: RunRequest, labelling: LabellingSpec) -> AbstractContextManager[Popen[bytes] | None]:
    """Label photos during a block, if the request needs a build, and has a labeller that starts quickly."""
    photos = request.source(fields.DATA)
    model = request.pretrained_model
    if photos is None or model is None or labelling.provider != "model" or traits_of(labelling.model).needs_torch:
        return nullcontext()
    if has_backbone(model):
        return nullcontext()
    download_labeller(labelling, TerminalListener())
    classes = own_classes(request) or DescribedClasses(())
    job = LabellingAhead(
        # A labeller with the model's own encoder would have to wait for the build.
        photos=None if has_one_pass(request, labelling) else photos,
        model=model,
        labelling=labelling,
        classes=classes.names,
        descriptions=dict(classes.descriptions),
    )
    return labelling_ahead(job)


def default_clients(browsers: int = 2) -> ClientMix:
    """Return browser clients. Without Chromium or the dashboard, print why and return two native clients."""
    try:
        find_chromium()
        check_page()
    except FedbusError as error:
        console.print(f"{error.message}: two native clients train instead; {error.hint}", soft_wrap=True)
        return ClientMix(native=2)
    return ClientMix(browser=browsers)


async def _demo(
    folder: DemoFolder,
    config: RunConfig,
    sources: RunSources,
    mix: ClientMix,
    *,
    threads: int | None,
    port: int,
    is_pretrained: bool,
    passes: AbstractAsyncContextManager[Wait | None],
    on_started: Callable[[], None],
) -> str:
    """Run the demo and return the run's final status."""
    run, out = folder.run, folder.out
    logs = out / LOG_FOLDER
    _print(f"{run}: starting broker and agents; their logs are in {logs}")
    # The folder keeps the logins and tokens, so that a tab that stayed open during an interruption can continue.
    saved_connection = shared_connection(out / STATE_FOLDER)
    async with (
        passes as finish_passes,
        running_system(out / STATE_FOLDER, logs, gateway_port=port, agreed=saved_connection) as system,
    ):
        console.print(f"clients {mix}; dashboard: {system.connection.page(f'runs/{run}')}", soft_wrap=True)
        system.start_clients(mix, threads=threads)
        started_clients = StartedClients(mix, logs, none_started=NO_CLIENT)
        async with Bus.connect(system.connection.settings(), name="demo", wait_s=CONNECT_S) as bus:
            await _start_once(bus, run, config, sources, mix, finish_passes)
            folder.note_start()
            on_started()
            # Erase the live display at the end, so that the summary stands out.
            with run_display(run, stays=False) as display:
                async with background(started_clients.report_failures(print_notice)):
                    await follow_to_the_end(bus, display, started_clients.none_joined, logs)
            folder.note_results()
            saved, models, about_labels = await write_results(
                bus, display.view, sources, mix, out, is_pretrained=is_pretrained
            )
    console.print()
    print_warnings(saved.report.warnings)
    console.print(*closing_lines(saved, out, models), sep="\n", soft_wrap=True)
    for line in about_labels:
        _print(f"  {line}")
    return display.view.status


async def _start_once(
    bus: Bus, run: str, config: RunConfig, sources: RunSources, mix: ClientMix, finish_passes: Wait | None
) -> None:
    """Start the run and its first round, unless that happened before an interruption."""
    if await bus.find(events_of_type(RunStarted.TYPE, run)) is None:
        with busy_with("storing data and model"):
            objects = await store_for_demo(bus, config, sources, mix)
        if finish_passes:
            # The run's labeller would begin with the same photos.
            await finish_passes()
        close_encoder()
        await start_run(bus, run, config, objects)
    request = RoundStarted(run=run, round=1, while_labelling=config.labelling.provider == _REMOTE_LABELLER)
    if starts_early(config, request):
        _print("the demo trains the first users while the others are being labelled")
    else:
        request = RoundStarted(run=run, round=1)
    # A continued demo may have requested the round already. The first request counts.
    with suppress(ConflictingEventError):
        await bus.publish(request)


def _print(line: str) -> None:
    console.print(line, soft_wrap=True)
