"""Simulate a population: users for whom fedbus stores nothing, because the training function has its own data.

The run's dataset names a single user without examples, who stands for all. So a population can be much larger than any
dataset. A central baseline also uses ``populate``: no event could list the labels of its only user.
"""

from __future__ import annotations

from fedbus.agents.core.rounds.protection_notices import check_protected_start
from fedbus.agents.core.rounds.run_state import RunState
from fedbus.agents.core.rounds.settings import check_workable
from fedbus.agents.core.schemas.events import ImagesLabelled, RunStarted
from fedbus.agents.core.schemas.results import Simulated
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.run_dataset import RunDataset, UserShard
from fedbus.artifacts.manifest import TRAINABLE, load_manifest
from fedbus.bus.interface import put_document
from fedbus.bus.memory.bus import MemoryBus
from fedbus.data.dataset import load_dataset
from fedbus.data.user_dataset import MEDIA_TYPE, encode_examples
from fedbus.preparing.checks.run_data import user_name
from fedbus.requests.sources import RunSources, StoredSources
from fedbus.starting.begin import publish_start
from fedbus.starting.stored_sources import put_artifacts


class _EqualUsers(dict[str, ImagesLabelled]):
    """Replaces the dispatcher's dict of labels by user. It returns the same event for any user, and stores no keys."""

    def __init__(self, labelled: ImagesLabelled) -> None:
        super().__init__()
        self._labelled = labelled

    def __contains__(self, user: object) -> bool:
        """Return True: every user has examples."""
        return True

    def __missing__(self, user: str) -> ImagesLabelled:
        return self._labelled


def populate(state: RunState, dataset: RunDataset) -> None:
    """Fill the dispatcher's state as if the labeller had labelled ``images_per_user`` examples for each user."""
    config = state.started.config
    state.users = tuple(user_name(index, config.users) for index in range(config.users))
    # Only the number of labels matters, because the training function has the real ones.
    labels = (0,) * config.images_per_user
    only = dataset.users[0]
    state.labelled = _EqualUsers(
        ImagesLabelled(run=state.run, user=only.user, shard=only.examples, labels=labels, provider="truth")
    )


async def start_population(
    bus: MemoryBus, run: str, config: RunConfig, sources: RunSources, simulated: Simulated
) -> RunStarted:
    """Publish the start of a run whose users have no examples. The held-out examples are those of ``sources``."""
    check_workable(config)
    manifest = load_manifest(sources.artifacts)
    check_protected_start(config, manifest.trainable_count)
    held_out = load_dataset(sources.evaluated_on)
    nothing = await bus.objects.put(b"")
    dataset = RunDataset(
        classes=tuple(held_out.classes),
        users=(UserShard(user=user_name(0, config.users), shard=nothing),),
        held_out=await bus.objects.put(encode_examples(held_out.examples, held_out.labels), media_type=MEDIA_TYPE),
    )
    stored = StoredSources(
        dataset=await put_document(bus.objects, dataset),
        artifacts=await put_artifacts(bus, manifest, sources.artifacts),
        base_model=manifest.files[TRAINABLE].ref,
        partition=None,
    )
    return await publish_start(bus, run, config, stored, simulated)
