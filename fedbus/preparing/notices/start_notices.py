"""Collect the notices that an operator reads before a run starts: about its data, its storage and its protection."""

from __future__ import annotations

import contextlib

from pydantic import ValidationError

from fedbus.agents.core.learning.encodings import encoded_size
from fedbus.agents.core.rounds.protected_settings import check_protection
from fedbus.agents.core.rounds.protection_notices import Notice, check_protected_start, protection_notices
from fedbus.agents.core.rounds.run_protection import protection_of
from fedbus.agents.core.rounds.running_statistics import batch_norms_of
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.strategies.registry import built_in, create_strategy
from fedbus.agents.runtime.connection import DEFAULT_STORE, read_connection
from fedbus.artifacts.manifest import ArtifactManifest, load_manifest
from fedbus.bus.broker.full_disk import USABLE_SHARE
from fedbus.bus.errors import FedbusError
from fedbus.bus.interface import Objects
from fedbus.bus.objects.store import ObjectStore
from fedbus.bus.process.disks import free_bytes
from fedbus.data.wording import size_text
from fedbus.own_code.source import read_source
from fedbus.preparing.notices.code_notices import code_notices
from fedbus.preparing.notices.data_notices import DataNotice, data_notices
from fedbus.requests.resolving import PreparedRun
from fedbus.requests.sources import AnySources, DataForModel, RunObjects, RunSources, SiteSources

NOTABLE_BYTES = 10**9
"""Storage from which a run states its estimate, even if the disk has room or its size is unknown."""


async def start_notices(
    run: PreparedRun, objects: Objects | None = None, *, is_simulated: bool = False, max_upload: int = 0
) -> list[Notice]:
    """Return the lines that the operator reads before a run starts. A plain run on the sample has none.

    If the run's objects cannot be read, there are no lines, and the start fails with the reason.

    Args:
        run: the run's settings, and the sources of its data and model.
        objects: the object store. Without it, this coroutine never suspends, and so needs no event loop.
        max_upload: the gateway's limit for an update in bytes, or 0 if it is unknown.

    Raises:
        ProtectionConflictError, NoiseTooStrongError: the start would be refused.
    """
    config = run.config
    sources = run.sources
    # Statistical fits and the models of the user's own code have no ONNX graph, and no manifest of one.
    manifest = await _manifest_of(sources, objects) if config.has_graph else None
    notices: list[Notice] = []
    if isinstance(sources, RunObjects):
        model = await objects.info(sources.base_model) if objects is not None else None
        if model is None:
            return []
        parameters = model.size // 4  # A parameter is a float32.
    elif isinstance(sources, SiteSources):
        # The examples stay at sites or with the visitors of a website, so there are no data to inspect.
        parameters = sources.manifest.trainable_count
        if sources.code:
            notices += [DataNotice(text, is_warning=True) for text in code_notices(config, read_source(sources.code))]
    else:
        files = sources.data if isinstance(sources, DataForModel) else sources
        notices = data_notices(config, files)
        parameters = manifest.trainable_count if manifest else 0
    if config.protection is not None:
        # A run file is checked only when it starts, and the notices need valid terms.
        check_protection(config, create_strategy(config.strategy, config.strategy_settings))
    check_protected_start(config, parameters, max_upload=max_upload)
    if manifest:
        notices += [DataNotice(text, is_warning=True) for text in statistics_warnings(config, manifest)]
    if not is_simulated:
        notices += storage_notices(config, parameters, objects)
    return notices + protection_notices(config, is_simulated=is_simulated, earlier=run.earlier)


async def _manifest_of(sources: AnySources, objects: Objects | None) -> ArtifactManifest | None:
    """Return the manifest of the run's model, or None if it cannot be read. The start then reports why."""
    with contextlib.suppress(FedbusError, OSError, ValidationError):
        if isinstance(sources, RunSources | SiteSources):
            return load_manifest(sources.artifacts, verify=False)
        name = sources.artifacts if isinstance(sources, RunObjects) else sources.artifacts.name
        if objects is None:
            return None
        if ref := await objects.info(name):
            return ArtifactManifest.model_validate_json(await objects.get(ref))
    return None


def statistics_warnings(config: RunConfig, manifest: ArtifactManifest) -> list[str]:
    """Return a sentence if the run's settings cannot give the model's batch norms the right statistics."""
    strategy = built_in().get(config.strategy)
    # The running statistics travel in the updates, so whatever distorts an update distorts them too.
    if config.clip_norm is not None:
        why = protection_of(config).why_statistics_are_clipped
    elif config.encoding.startswith("topk"):
        why = f"`training.encoding={config.encoding}` sends only some of them, in place of weights"
    elif config.asynchronous is not None and strategy and strategy.AVERAGES_STATISTICS:
        why = f"`strategy={config.strategy}` mixes those of models of different ages"
    else:
        return []
    text = f"The batch norms will have inexact running statistics: {why}. A model with GroupNorm needs none."
    return [text] if batch_norms_of(manifest) else []


def stored_bytes(config: RunConfig, parameters: int) -> int:
    """Return the bytes of all updates and models of a run. The run must have a fixed number of rounds.

    This includes the state that some methods store with each update, and the sum of masks that each helper of secure
    aggregation sends in a round. Events and the vectors that some strategies keep come on top.
    """
    # Parameters are float32.
    model = 4 * parameters
    update = encoded_size(config.encoding, parameters)
    state = model if config.keeps_user_state else 0
    sums = update * len(protection_of(config).helpers)
    return config.rounds * (config.round_updates * (update + state) + sums + model)


def storage_notices(config: RunConfig, parameters: int, objects: Objects | None) -> list[Notice]:
    """Return a line with the run's storage if that is large, and a warning if the broker's disk has less room."""
    # An endless run has no total size, and only an ObjectStore is a direct connection to a broker's storage.
    if config.is_endless or not isinstance(objects, ObjectStore):
        return []
    needed = stored_bytes(config, parameters)
    estimate = f"The run keeps the updates and the model of every round: about {size_text(needed)}"
    room = _room_of_local_broker(objects)
    if room is not None and needed > room:
        warning = (
            f"{estimate}, but the broker's disk has room for {size_text(room)}. The run waits when the disk is full. "
            "Free some space, or choose fewer `rounds` or a smaller `training.encoding`."
        )
        return [DataNotice(warning, is_warning=True)]
    return [DataNotice(f"{estimate} on the broker's disk.")] if needed >= NOTABLE_BYTES else []


def _room_of_local_broker(objects: ObjectStore) -> int | None:
    """Return the bytes that the broker can still store.

    Return None unless the broker was started in the current folder, because the disk of any other one is unknown.
    """
    local = read_connection()
    if local is None or local.nats_url != objects.bucket.connection.settings.url:
        return None
    # Each broker of a local cluster keeps a copy on the same disk.
    copies = len(local.nats_url.split(","))
    return int(USABLE_SHARE * free_bytes(DEFAULT_STORE) / copies)
