"""Direct the main job on one machine: read the request, prepare, start, follow, report.

Each step takes the result of the one before it, and relies on its checks.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import ExitStack, asynccontextmanager, contextmanager, nullcontext, suppress
from dataclasses import dataclass, replace
from pathlib import Path

from fedbus.agents.core.rounds.early_start import starts_early
from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.events import RoundStarted, RunStarted
from fedbus.agents.core.schemas.run_config import LabellingSpec, RunConfig
from fedbus.agents.labeller.image_encoder import close_encoder
from fedbus.agents.runtime.connection import shared_connection
from fedbus.bus.client import Bus
from fedbus.bus.errors import ConflictingEventError
from fedbus.bus.schemas.subjects import events_of_type
from fedbus.data.errors import PreparationError
from fedbus.demo.cached_labels import EarlierLabels, ReusedLabels
from fedbus.demo.folder import DemoFolder, demo_folder, remove_earlier_logs
from fedbus.demo.listener import DemoListener
from fedbus.demo.outputs import Outputs, write_outputs
from fedbus.demo.overlaps import has_one_pass, label_ahead, passing_photos
from fedbus.demo.preparation import REMOTE_LABELLER, DemoOptions, Job, build_and_label, fit_to_machine
from fedbus.demo.storage import store_for_demo
from fedbus.preparing.checks.run_data import ReadSources, read_run_data
from fedbus.preparing.preparer import with_kind
from fedbus.preparing.server_request import checked_request
from fedbus.requests.request import RunRequest
from fedbus.requests.resolving import PreparedRun, with_absolute_model
from fedbus.runs.lookup import CONNECT_S
from fedbus.runs.views.run import RunView
from fedbus.starting.begin import publish_start
from fedbus.system.local_system import check_start, running_system


def run_demo(request: RunRequest, options: DemoOptions, listener: DemoListener) -> Results:
    """Carry out a run on this machine, and write its results. After an interruption, the same call continues it."""
    job = read_request(request, options, listener)
    with prepare(job, listener) as prepared:

        async def live() -> Results:
            async with start(prepared, listener) as started:
                ended = await follow(started, listener)
                return await report(ended, listener)

        return listener.run_live(live(), prepared.folder.run, prepared.folder.logs)


def read_request(request: RunRequest, options: DemoOptions, listener: DemoListener) -> Job:
    """Step 1: complete and check the request. This changes nothing, and needs neither torch nor a model."""
    checked = checked_request(replace(request, is_live=True))
    request = checked.request
    data = request.source(fields.DATA)
    if data is not None and not data.exists():
        raise PreparationError(f"{data} does not exist", hint="name a folder of photos, or a file with data")
    # This refuses a fit or a plan, which the demo's clients cannot compute.
    with_kind(request, listener.note)
    labelling = LabellingSpec.model_validate(request.draft.table(fields.LABELLING))
    return Job(checked, options, labelling, request.pretrained_model, has_one_pass(request, labelling))


@dataclass(frozen=True)
class Prepared:
    """A job in its locked folder, with a model and with data that suit it. ``stop_ahead`` ends the early labeller."""

    job: Job
    folder: DemoFolder
    run: PreparedRun
    data: ReadSources
    earlier_labels: EarlierLabels
    stop_ahead: Callable[[], None]


@contextmanager
def prepare(job: Job, listener: DemoListener) -> Iterator[Prepared]:
    """Step 2: check this machine, claim a folder for the block, and make data, model and held-out labels."""
    job = fit_to_machine(job, listener)
    request = job.checked.request
    with demo_folder(job.options.out, request.draft.as_tables(), listener) as folder, ExitStack() as until_start:
        check_start(folder.state, gateway_port=job.options.port)
        earlier_labels = EarlierLabels(with_absolute_model(job.labelling, request.folder))
        ahead = until_start.enter_context(
            label_ahead(job.checked, job.labelling, listener, is_one_pass=job.is_one_pass)
        )
        run = build_and_label(job, folder, ahead, earlier_labels, listener)
        data = read_run_data(run.config, run.files, verify_model=False)
        if not folder.keep_or_restart(run.files):
            remove_earlier_logs(folder.out)
        yield Prepared(job, folder, run, data, earlier_labels, until_start.close)


@dataclass(frozen=True)
class Started:
    """A run whose first round has been requested, and the connection to its broker."""

    prepared: Prepared
    bus: Bus


@asynccontextmanager
async def start(prepared: Prepared, listener: DemoListener) -> AsyncIterator[Started]:
    """Step 3: run broker, agents and clients during the block, and start the run unless it is being continued."""
    job, folder, config = prepared.job, prepared.folder, prepared.run.config
    listener.note(f"{folder.run}: starting broker and agents; their logs are in {folder.logs}")
    # The folder keeps the logins and tokens, so that a tab that stayed open during an interruption can continue.
    saved_connection = shared_connection(folder.state)
    async with (
        passing_photos(prepared.data, job.labelling, listener) if job.is_one_pass else nullcontext() as finish_passes,
        running_system(folder.state, folder.logs, gateway_port=job.options.port, agreed=saved_connection) as system,
    ):
        listener.clients_start(job.mix, system.connection.page(f"runs/{folder.run}"), folder.logs)
        system.start_clients(job.mix, threads=job.options.threads)
        async with Bus.connect(system.connection.settings(), name="demo", wait_s=CONNECT_S) as bus:
            if await bus.find(events_of_type(RunStarted.TYPE, folder.run)) is None:
                with listener.busy("storing data and model"):
                    stored = await store_for_demo(bus, prepared.data, prepared.run.files, job.mix)
                if finish_passes:
                    # The run's labeller would begin with the same photos.
                    await finish_passes()
                close_encoder()
                await publish_start(bus, folder.run, config, stored, simulated=None)
            await _request_first_round(bus, folder.run, config, listener)
            folder.note_start()
            prepared.stop_ahead()
            yield Started(prepared, bus)


async def _request_first_round(bus: Bus, run: str, config: RunConfig, listener: DemoListener) -> None:
    request = RoundStarted(run=run, round=1, while_labelling=config.labelling.provider == REMOTE_LABELLER)
    if starts_early(config, request):
        listener.note("the demo trains the first users while the others are being labelled")
    else:
        request = RoundStarted(run=run, round=1)
    # A continued demo may have requested the round already. The first request counts.
    with suppress(ConflictingEventError):
        await bus.publish(request)


@dataclass(frozen=True)
class Ended:
    """A run that has ended, well or badly. Its broker still runs."""

    prepared: Prepared
    bus: Bus
    view: RunView


async def follow(started: Started, listener: DemoListener) -> Ended:
    """Step 4: wait for the end of the run, which the agents carry out."""
    folder = started.prepared.folder
    view = await listener.follow(started.bus, folder.run, folder.logs)
    return Ended(started.prepared, started.bus, view)


@dataclass(frozen=True)
class Results:
    """A run's final status, its files in the folder ``out``, and the labels that it took from earlier commands."""

    status: str
    out: Path
    outputs: Outputs
    reused_labels: ReusedLabels | None


async def report(ended: Ended, listener: DemoListener) -> Results:
    """Step 5: write the recording, the report and the model, in place of those of an earlier run."""
    prepared, view = ended.prepared, ended.view
    job, folder = prepared.job, prepared.folder
    folder.note_results()
    outputs = await write_outputs(
        ended.bus, view, prepared.run.files, job.mix, folder.out, listener, is_pretrained=bool(job.model)
    )
    reused = None
    if view.status == "completed":
        reused = await asyncio.to_thread(prepared.earlier_labels.reused_for, prepared.data)
    return Results(view.status, folder.out, outputs, reused)
