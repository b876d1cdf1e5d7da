"""Export a run's last and best model at a site, with the code of ``fedbus model export``."""

from __future__ import annotations

import asyncio
import logging
from dataclasses import replace
from pathlib import Path

from fedbus.agents.runtime.run_control.run_lookup import find_models
from fedbus.agents.tools.analysis.fit_tables import result_in
from fedbus.agents.tools.analysis.model_export import check_folder, fetched_model, possible_formats, write_model
from fedbus.agents.tools.analysis.report.write import recorded_to_view, write_site_report
from fedbus.agents.tools.sites.learner import Vector
from fedbus.agents.tools.sites.participant import Participant
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.artifacts.weights import whole_model_roles
from fedbus.bus.memory.bus import MemoryBus
from fedbus.bus.memory.log import EventLog
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.process.files import replacing
from fedbus.data.tables.schema import SchemaFile

log = logging.getLogger(__name__)
STATE_FILE = "state.bin"
"""The last state of a site's own code. It can reveal data, so it stays outside of the folders that people pass on."""
_STATE_WARNING = (
    "The code kept a state at this site, and the scores may depend on it. This folder does not contain the state. "
    f"The one after the last round is in {STATE_FILE}, beside this folder."
)


def export_models(events: EventLog, participant: Participant) -> dict[int, Path]:
    """Write a run's last model into ``model``, and a better one of an earlier round into ``best``.

    Call it outside of an event loop. It returns the folders by round, which stand beside ``run.folder``.

    Raises:
        ExportFolderError: a folder has other files than an earlier export.
    """
    run = participant.run
    started, manifest, folder = run.started, run.manifest, run.folder.parent
    own = SchemaFile.model_validate_json(run.own_schema.read_bytes()) if run.own_schema.exists() else None
    findings = run.own_findings.read_text("utf-8").splitlines() if run.own_findings.exists() else []
    findings += [run.own_values.read_text("utf-8")] if run.own_values.exists() else []
    doubts = [f"At this site, {line}." for line in findings]
    roles = whole_model_roles(manifest) if isinstance(manifest, ArtifactManifest) else ()
    shared = (started.artifacts, started.dataset, *(manifest.files[role].ref for role in roles))
    if result := result_in(events):
        shared += (result,)
    elif started.config.fit:
        # The steps of a fit that has not converged are no models to use.
        return {}
    found = asyncio.run(find_models(MemoryBus(events, MemoryObjects()), started))
    last = found.pick(None)
    outs = {last: folder / "model"}
    if found.best and found.best.round and not result:
        outs.setdefault(found.best.round, folder / "best")
    # A state can be a part of the model, like the batch norms of FedBN. The site deletes ``run.folder`` after this.
    state = participant.state_after(last) if started.config.code_digest else None
    if state:
        with replacing(folder / STATE_FILE, mode=0o600) as file:
            file.write(state)
        log.info("%s: the state of round %d is in %s", started.run, last, folder / STATE_FILE)
        doubts.append(_STATE_WARNING)

    async def write(number: int, out: Path) -> Vector:
        contents = {ref.sha256: run.file_of(ref).read_bytes() for ref in (*shared, found.models[number])}
        async with fetched_model(MemoryBus(events, MemoryObjects(contents)), started, number) as model:
            local = replace(model, table=own.table, scaling=own.scaling) if own else model
            write_model(replace(local, doubts=(*local.doubts, *doubts)), out, possible_formats(model)[0])
            return model.trained

    for number, out in outs.items():
        check_folder(out)
        participant.learner.save(asyncio.run(write(number, out)), out)
    if result:
        contents = {ref.sha256: run.file_of(ref).read_bytes() for ref in shared}
        recording = asyncio.run(recorded_to_view(MemoryBus(events, MemoryObjects(contents)), list(events)))
        write_site_report(started.run, run.site, recording, outs[last])
    return outs
