"""Store a demo's data and model without the copies that are needless on one machine, and check the room for them."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from fedbus.agents.client.objects import default_cache, object_path
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.runtime.engines import choose
from fedbus.artifacts.manifest import load_manifest
from fedbus.bus.broker.full_disk import USABLE_SHARE
from fedbus.bus.client import Bus
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.large_files import folder_for_large_files
from fedbus.bus.process.private import private_folder
from fedbus.data.dataset import MANIFEST_NAME
from fedbus.data.size_limits import Need, bytes_below, check_room
from fedbus.preparing.checks.run_data import ReadSources
from fedbus.preparing.models.pretrained import all_pretrained
from fedbus.requests.manifest_cache import manifest_in
from fedbus.requests.sources import RunSources, StoredSources
from fedbus.starting.stored_sources import put_artifacts, put_sources
from fedbus.system.client_mix import ClientMix

_FOR_EXPORTS = ("exact_weights",)
"""This file is two thirds of a pretrained model. Only exports read it, and these find it in the cache of models."""


async def store_for_demo(bus: Bus, data: ReadSources, sources: RunSources, mix: ClientMix) -> StoredSources:
    """Store the data and the model. Raise ArtifactIntegrityError if a file of the model is damaged."""
    # Hashing the model's large files has waited until now, when the other processes are starting.
    load_manifest(sources.artifacts, verify=True)
    # A dataset keeps the examples that it has read. These copies free them after the start.
    data = replace(data, users=replace(data.users), held_out=replace(data.held_out))
    if sources.artifacts not in all_pretrained():
        return await put_sources(bus, data, sources)
    stored = await put_sources(bus, data, sources, without_roles=_FOR_EXPORTS)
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


def check_demo_room(config: RunConfig, sources: RunSources, mix: ClientMix, store: Path) -> None:
    """Raise PreparationError if a disk is too small, because a broker in ``store`` would wait for room without end."""
    if not all((folder / MANIFEST_NAME).is_file() for folder in (sources.users, sources.evaluated_on)):
        # Reading the data explains what is missing.
        return
    users = manifest_in(sources.users)
    used = min(len(users.entries), config.users * config.images_per_user)
    of_users = used * users.form.nbytes
    of_tests = len(manifest_in(sources.evaluated_on).entries) * users.form.nbytes
    # An earlier run may have left the same examples in the broker's folder, or in the cache.
    in_broker = of_users + of_tests - bytes_below(store)
    needs = [Need(store, int(in_broker / USABLE_SHARE)), Need(folder_for_large_files(), of_tests)]
    if mix.native:
        # An account without a home has no cache folder.
        with suppress(RuntimeError):
            needs.append(Need(default_cache(), of_users - bytes_below(default_cache())))
    check_room("the demo", needs)
