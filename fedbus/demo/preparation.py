"""Do the parts of a demo's second step: choose its clients, and make its data, its model and its held-out labels."""

from __future__ import annotations

from contextlib import ExitStack, nullcontext
from dataclasses import dataclass, replace
from pathlib import Path
from subprocess import Popen

from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.run_config import LabellingSpec
from fedbus.agents.labeller.providers import check_provider
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.agents.runtime.driver import without_waiting
from fedbus.agents.runtime.machine import available_cores
from fedbus.bus.errors import FedbusError
from fedbus.demo.cached_labels import EarlierLabels
from fedbus.demo.expected_time import expected_time
from fedbus.demo.folder import DemoFolder
from fedbus.demo.listener import DemoListener
from fedbus.demo.overlaps import computing_features, opening_encoder
from fedbus.demo.storage import check_demo_room
from fedbus.preparing.notices.start_notices import start_notices
from fedbus.preparing.raw_sources import is_raw
from fedbus.preparing.server_request import CheckedRequest
from fedbus.preparing.server_run import RunOnServer
from fedbus.preparing.workspace import Workspace
from fedbus.requests.resolving import PreparedRun
from fedbus.runs.lookup import DATA_FOLDER
from fedbus.system.chromium import check_page, find_chromium
from fedbus.system.client_mix import ClientMix

REMOTE_LABELLER = "openai"
"""The labeller that leaves this machine's cores free for other work."""


@dataclass(frozen=True)
class DemoOptions:
    """How a demo uses this machine. None leaves the choice to the demo, and the port 0 is any free one."""

    clients: ClientMix | None = None
    threads: int | None = None
    out: Path | None = None
    port: int = 0


@dataclass(frozen=True)
class Job:
    """A request without the mistakes that show at once, with its teacher and its student (``model``), if it has any."""

    checked: CheckedRequest
    options: DemoOptions
    labelling: LabellingSpec
    model: str | None
    is_one_pass: bool

    @property
    def mix(self) -> ClientMix:
        """The clients, which ``fit_to_machine`` has settled."""
        assert self.options.clients is not None
        return self.options.clients


def fit_to_machine(job: Job, listener: DemoListener) -> Job:
    """Return the job with its clients and threads. Raise FedbusError if this machine lacks its browser or labeller."""
    mix = _usable_clients(job, listener)
    threads = job.options.threads
    if job.model and mix == ClientMix(browser=1):
        threads = threads or available_cores()
    check_provider(job.labelling.provider, LabellerSettings(), model=job.labelling.model)
    checked = replace(job.checked, has_usable_labeller=True)
    return replace(job, checked=checked, options=replace(job.options, clients=mix, threads=threads))


def _usable_clients(job: Job, listener: DemoListener) -> ClientMix:
    chosen = job.options.clients
    if chosen is None and job.is_one_pass:
        # Native clients find the labeller's features in the cache. A tab would compute them again.
        return ClientMix(native=2)
    # Each tab would hold a copy of a pretrained model, so a single tab trains, with all cores.
    mix = chosen or ClientMix(browser=1 if job.model else 2)
    if not mix.browser:
        return mix
    try:
        find_chromium()
        check_page()
    except FedbusError as error:
        if chosen:
            raise
        listener.note(f"{error.message}: two native clients train instead; {error.hint}")
        return ClientMix(native=2)
    return mix


def build_and_label(
    job: Job, folder: DemoFolder, ahead: Popen[bytes] | None, earlier_labels: EarlierLabels, listener: DemoListener
) -> PreparedRun:
    """Make the datasets and the model, announce the run, and label the held-out examples.

    ``ahead`` is the process that labels meanwhile, if there is one.
    """
    labels_held_out = is_raw(job.checked.request.source(fields.DATA)) and job.labelling.provider != "truth"
    server = RunOnServer(Workspace(listener, folder.out / DATA_FOLDER))
    with ExitStack() as encoder:
        if ahead and job.is_one_pass:
            encoder.enter_context(opening_encoder(job.labelling.model))
        run = server.prepare(job.checked)
        check_demo_room(run.config, run.files, job.mix, folder.state)
        listener.resolved(run)
        listener.notices(without_waiting(start_notices(run)))
        if not (folder.continues or _has_warm_caches(job, run, earlier_labels)):
            seconds = expected_time(
                run.config, run.files, job.mix, labels_held_out=labels_held_out, is_one_pass=job.is_one_pass
            )
            if seconds:
                listener.expects(seconds, run.config, job.mix)
        if ahead and job.is_one_pass:
            # Otherwise this process would embed the same class names.
            with listener.busy("reading the names of the classes"):
                ahead.wait()
                encoder.close()
    has_idle_cores = job.model and job.labelling.provider == REMOTE_LABELLER
    with computing_features(run.files) if has_idle_cores else nullcontext():
        server.label(run)
    return run


def _has_warm_caches(job: Job, run: PreparedRun, earlier_labels: EarlierLabels) -> bool:
    """Return whether an earlier run has left its labels and features, of which the expected time knows nothing."""
    if any(true.is_reviewed for true in run.files.true_labels):
        return True
    # With one pass, other names of classes need no new pass either.
    return job.is_one_pass and not job.mix.browser and earlier_labels.knows_most_of(run.files.users)
