"""Export a run's last and best model at a site, with the code of ``fedbus model export``."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path

from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.runtime.run_control.run_lookup import find_models
from fedbus.agents.tools.analysis.model_export import check_folder, fetched_model, possible_formats, write_model
from fedbus.agents.tools.sites.learner import Learner, Vector
from fedbus.artifacts.code_manifest import parse_manifest
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.artifacts.weights import whole_model_roles
from fedbus.bus.memory.bus import MemoryBus
from fedbus.bus.memory.log import EventLog
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.schemas.values import Ref


def export_models(events: EventLog, file_of: Callable[[Ref], Path], learner: Learner, folder: Path) -> dict[int, Path]:
    """Write a run's last model into ``model``, and a better one of an earlier round into ``best``.

    Call it outside of an event loop. It returns the folders by round.

    Raises:
        ExportFolderError: a folder has other files than an earlier export.
    """
    started = next(stored.event.data for stored in events if isinstance(stored.event.data, RunStarted))
    manifest = parse_manifest(started.config.kind, file_of(started.artifacts).read_bytes())
    roles = whole_model_roles(manifest) if isinstance(manifest, ArtifactManifest) else ()
    shared = (started.artifacts, started.dataset, *(manifest.files[role].ref for role in roles))
    found = asyncio.run(find_models(MemoryBus(events, MemoryObjects()), started))
    outs = {found.pick(None): folder / "model"}
    if found.best and found.best.round:
        outs.setdefault(found.best.round, folder / "best")

    async def write(number: int, out: Path) -> Vector:
        contents = {ref.sha256: file_of(ref).read_bytes() for ref in (*shared, found.models[number])}
        async with fetched_model(MemoryBus(events, MemoryObjects(contents)), started, number) as model:
            write_model(model, out, possible_formats(model)[0])
            return model.trained

    for number, out in outs.items():
        check_folder(out)
        learner.save(asyncio.run(write(number, out)), out)
    return outs
