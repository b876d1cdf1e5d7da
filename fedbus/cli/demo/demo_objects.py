"""Store a demo's data and model, without the copies that are needless on one machine."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from fedbus.agents.client.objects import default_cache, object_path
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.runtime.engines import choose
from fedbus.artifacts.manifest import load_manifest
from fedbus.bus.client import Bus
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.private import private_folder
from fedbus.preparing.models.pretrained import all_pretrained
from fedbus.requests.sources import RunSources, StoredSources
from fedbus.starting.stored_sources import put_artifacts, put_sources, store_sources
from fedbus.system.client_mix import ClientMix

_FOR_EXPORTS = ("exact_weights",)
"""This file is two thirds of a pretrained model. Only exports read it, and these find it in the cache of models."""


async def store_for_demo(bus: Bus, config: RunConfig, sources: RunSources, mix: ClientMix) -> StoredSources:
    """Do what ``store_sources`` does."""
    if sources.artifacts not in all_pretrained():
        return await store_sources(bus, config, sources)
    stored = await put_sources(bus, config, sources, without_roles=_FOR_EXPORTS)
    if mix.native:
        # Without the links, the clients download the files.
        with suppress(OSError, FedbusError):
            _link_for_clients(sources.artifacts)
    return stored


async def store_whole_model(bus: Bus, artifacts: Path) -> None:
    """Store what ``store_for_demo`` has left out."""
    if artifacts in all_pretrained():
        await put_artifacts(bus, load_manifest(artifacts, verify=False), artifacts)


def _link_for_clients(artifacts: Path) -> None:
    """Enter the files of a verified model in the native clients' cache."""
    manifest = load_manifest(artifacts, verify=False)
    cache = default_cache()
    private_folder(cache)
    for file in choose(offered=manifest.engines).files(manifest).values():
        with suppress(FileExistsError):
            object_path(cache, file.ref).hardlink_to(artifacts / file.path)
