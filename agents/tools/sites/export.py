"""Export a run's last model at a site, with the code of ``fedbus model export``."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path

import numpy as np

from fedbus.agents.core.schemas.events import ModelPublished, RunStarted
from fedbus.agents.tools.analysis.model_export import check_folder, fetched_model, possible_formats, write_model
from fedbus.agents.tools.sites.learner import Learner
from fedbus.artifacts.code_manifest import parse_manifest
from fedbus.bus.memory.bus import MemoryBus
from fedbus.bus.memory.log import EventLog
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.schemas.values import Ref


def export_model(events: EventLog, file_of: Callable[[Ref], Path], learner: Learner, out: Path) -> None:
    """Write the newest model of a run with these events into ``out``. Call it outside of an event loop.

    Raises:
        ExportFolderError: ``out`` has other files than an earlier export.
    """
    payloads = [stored.event.data for stored in events]
    started = next(data for data in payloads if isinstance(data, RunStarted))
    last = [data.model for data in payloads if isinstance(data, ModelPublished)][-1]
    manifest = parse_manifest(started.config.kind, file_of(started.artifacts).read_bytes())
    refs = (started.artifacts, started.dataset, last, *(file.ref for file in manifest.files.values()))
    contents = {ref.sha256: file_of(ref).read_bytes() for ref in refs}

    async def write() -> None:
        async with fetched_model(MemoryBus(events, MemoryObjects(contents)), started, None) as model:
            write_model(model, out, possible_formats(model)[0])

    check_folder(out)
    asyncio.run(write())
    learner.save(np.frombuffer(contents[last.sha256], "<f4"), out)
