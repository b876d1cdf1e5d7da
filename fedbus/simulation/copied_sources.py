"""Copy the data and the model of an earlier run into memory, so that a simulation can start from them.

The earlier run is on a broker or in a recording.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.bus.errors import ObjectMissingError
from fedbus.bus.interface import EventBus
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.recording.documents import read_document
from fedbus.bus.schemas.values import Ref
from fedbus.own_code.simulated import OwnCode
from fedbus.requests.sources import DataForModel, RunObjects


@dataclass(frozen=True)
class CopiedSources:
    """The objects that a run needs to start, the folder with its model's files, and any custom training code."""

    objects: MemoryObjects
    artifacts: Path
    code: OwnCode | None = None


async def copy_sources(bus: EventBus, sources: RunObjects | DataForModel, folder: Path) -> CopiedSources:
    """Copy what these sources refer to from ``bus``. The model's files are written into ``folder``.

    Raises:
        ObjectMissingError: the bus or recording does not have an object.
        FedbusError: an object is damaged.
    """
    copies = MemoryObjects()

    async def copy(refs: Iterable[Ref | None]) -> None:
        for ref in refs:
            if ref is not None:
                await copies.put(await bus.objects.get(ref), media_type=ref.media_type)

    if isinstance(sources, DataForModel):
        # The new data are later checked against this document. Its examples are not needed.
        dataset = sources.trained_on
        artifacts = sources.artifacts
        base_model = sources.base_model
    else:
        dataset = await _reference(bus, sources.dataset)
        artifacts = await _reference(bus, sources.artifacts)
        base_model = await _reference(bus, sources.base_model)
    await copy((dataset, artifacts, base_model))
    if not isinstance(sources, DataForModel):
        document = await read_document(bus, dataset, RunDataset)
        await copy((document.held_out, document.truth))
        # If a simulated attack has changed a user's examples, `clean` has the originals.
        await copy(user.clean or user.shard for user in document.users)
        await copy(user.photos for user in document.users)
        await copy(user.state for user in document.users)
        if sources.forked_from is not None:
            # A fork continues the earlier run, so it also needs the strategy's state.
            await copy((sources.forked_from.server_state,))
    manifest = await read_document(bus, artifacts, ArtifactManifest)
    # Recordings and exports of the new run need the files too.
    await copy(file.ref for file in manifest.files.values())
    for file in manifest.files.values():
        target = folder / file.path
        target.parent.mkdir(parents=True, exist_ok=True)
        await copies.fetch_to(file.ref, target)
    return CopiedSources(copies, folder)


async def _reference(bus: EventBus, name: str) -> Ref:
    ref = await bus.objects.info(name)
    if ref is None:
        raise ObjectMissingError(
            f"object {name} is missing", hint="a recording has the examples only with --include all"
        )
    return ref
