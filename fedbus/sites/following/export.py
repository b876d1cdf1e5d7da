"""Export a finished run's result at a site, with the code of ``fedbus model export``.

That code reads from a bus, and a site has no access to the coordinator's. So it gets a bus in memory, with the events
that the site has followed and the objects that it has downloaded.

The site deletes ``run.folder`` after the export. The exported models are therefore written beside that folder.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.artifacts.model_input import as_trained
from fedbus.artifacts.weights import whole_model_roles
from fedbus.bus.memory.bus import MemoryBus
from fedbus.bus.memory.log import EventLog
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.process.files import write_atomically
from fedbus.bus.process.outputs import Output
from fedbus.bus.schemas.values import Ref
from fedbus.data.image_format import GreyRange
from fedbus.data.tables.schema import SchemaFile
from fedbus.models.export import possible_formats, replacing_export, write_model_files
from fedbus.models.run_model import RunModel, fetched_model
from fedbus.reports.embedded_recording import recorded_to_view
from fedbus.reports.paper_files import paper_files
from fedbus.reports.write import html_file, replace_report
from fedbus.runs.fit_result import result_in
from fedbus.runs.models import find_models
from fedbus.sites.learner import SiteRun
from fedbus.sites.participant import Participant
from fedbus.statistics.paper.document import Paper
from fedbus.statistics.studies.results import StudyResult

log = logging.getLogger(__name__)
STATE_FILE = "state.bin"
"""The last state of a site's own code. It can reveal data, so it stays outside of the folders that people pass on."""
_STATES = Output("state of own code")
_STATE_WARNING = (
    "The code kept a state at this site, and the scores may depend on it. This folder does not contain the state. "
    f"The one after the last round is in {STATE_FILE}, beside this folder."
)


def export_models(events: EventLog, participant: Participant) -> dict[int, Path]:
    """Write a run's result into ``model``, and into ``last`` a later model that belongs to the state of own code.

    Call it outside of an event loop. It returns the folders by round. A study has only its paper, in ``report``.

    Args:
        participant: this site in the run, with its files and the learner that has trained for it.

    Raises:
        OutputTakenError: the export would replace a foreign or an edited file.
    """
    run = participant.run
    started = run.started
    folder = run.folder.parent
    if started.config.is_study:
        return _export_paper(events, run, folder / "report")
    own_schema = SchemaFile.model_validate_json(run.own_schema.read_bytes()) if run.own_schema.exists() else None
    doubts = _doubts(run)
    shared = _shared_objects(run)
    fit_result = result_in(events)
    if fit_result:
        shared.append(fit_result)
    elif started.config.learning.converges:
        # The steps of a fit that has not converged are no models to use.
        return {}

    # Listing the models needs only the events, so this bus gets no objects.
    found = asyncio.run(find_models(bus_with(events, run, []), started))
    last = found.newest
    folders = {found.result_round: folder / "model"}
    # What the site's own code keeps between rounds can be a part of the model, like the batch norms of FedBN. Copy that
    # state before ``run.folder`` is deleted.
    state = participant.state_after(last) if started.config.learning.has_own_training else None
    if state:
        with _STATES.writing(folder / STATE_FILE, mode=0o600) as file:
            file.write(state)
        log.info("%s: the state of round %d is in %s", started.run, last, folder / STATE_FILE)
        doubts.append(_STATE_WARNING)
        # The site has dropped the states of earlier rounds, so only the last model fits this one.
        folders.setdefault(last, folder / "last")

    async def write(number: int, out: Path) -> None:
        bus = bus_with(events, run, [*shared, found.models[number]])
        async with fetched_model(bus, started, number) as model:
            local = replace(with_own_grey_range(model, run), doubts=(*model.doubts, *doubts))
            if own_schema:
                local = replace(local, table=own_schema.table, scaling=own_schema.scaling)
            # The second result would explain why a default format is missing.
            formats, _ = possible_formats(model)
            write_model_files(local, out, formats)

    report = {}
    if fit_result:
        # A fit also gets report.html, which embeds the run's events.
        recording = asyncio.run(recorded_to_view(bus_with(events, run, shared), list(events)))
        report = html_file(started.run, [recording], site=run.site)
    for number, out in folders.items():
        with replacing_export(out, found.models[number].sha256) as staged:
            asyncio.run(write(number, staged))
            # The site's own code can add files in its own format.
            participant.learner.save(participant.read(found.models[number]), staged)
            for name, content in report.items():
                write_atomically(staged / name, content)
    return folders


def with_own_grey_range(model: RunModel, run: SiteRun) -> RunModel:
    """Return the model that reads images of more than 8 bits as the site has done, if it has any."""
    if not (run.own_grey_range.exists() and isinstance(model.manifest, ArtifactManifest)):
        return model
    grey_range = GreyRange.model_validate_json(run.own_grey_range.read_bytes())
    return replace(model, manifest=as_trained(model.manifest, None, grey_range))


def _export_paper(events: EventLog, run: SiteRun, folder: Path) -> dict[int, Path]:
    ref = result_in(events)
    if ref is None:
        return {}
    study = StudyResult.model_validate_json(run.file_of(ref).read_bytes())
    replace_report(folder, paper_files(Paper(study, run.started.run)))
    return {study.rounds: folder}


def _doubts(run: SiteRun) -> list[str]:
    """Return warnings for the exported model's README, from two files that the site wrote when it read its data."""
    findings = []
    if run.own_findings.exists():
        findings += run.own_findings.read_text("utf-8").splitlines()
    if run.own_values.exists():
        findings.append(run.own_values.read_text("utf-8"))
    return [f"At this site, {finding}." for finding in findings]


def _shared_objects(run: SiteRun) -> list[Ref]:
    """Return the objects that the export of every round needs."""
    refs = [run.started.artifacts, run.started.dataset]
    if isinstance(run.manifest, ArtifactManifest):
        # The model has ONNX files, unlike a fit or a model of own code. Add those with its graph and frozen layers.
        refs += [run.manifest.files[role].ref for role in whole_model_roles(run.manifest)]
    return refs


def bus_with(events: EventLog, run: SiteRun, refs: Sequence[Ref]) -> MemoryBus:
    """Return a bus with these events and objects of a run."""
    contents = {ref.sha256: run.file_of(ref).read_bytes() for ref in refs}
    return MemoryBus(events, MemoryObjects(contents))
