"""Users without examples, for training functions that have their own data.

Nothing is stored for a user, so a population can be much larger than a dataset.
"""

from __future__ import annotations

from fedbus.agents.core.rounds.plan import RunState
from fedbus.agents.core.schemas.events import ImagesLabelled, RunStarted, Simulated, UserPayload
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.run_dataset import RunDataset, UserShard
from fedbus.agents.runtime.run_control.run_setup import (
    RunSources,
    StoredSources,
    publish_start,
    put_artifacts,
    user_name,
)
from fedbus.artifacts.manifest import TRAINABLE, load_manifest
from fedbus.bus.memory.bus import MemoryBus
from fedbus.bus.schemas.payload import Payload
from fedbus.data.dataset import load_dataset
from fedbus.data.user_dataset import MEDIA_TYPE, encode_examples

FIRST_CLASS = 0
"""Class index that stands for the label of each example, which only the training function knows."""


class EqualUsers(dict[str, ImagesLabelled]):
    """The labels of all users, which are the same for each of them."""

    def __init__(self, labelled: ImagesLabelled) -> None:
        super().__init__()
        self._labelled = labelled

    def __contains__(self, user: object) -> bool:
        """Return True: every user has examples."""
        return True

    def __missing__(self, user: str) -> ImagesLabelled:
        return self._labelled


async def start_population(
    bus: MemoryBus, run: str, config: RunConfig, sources: RunSources, simulated: Simulated
) -> RunStarted:
    """Publish the start of a run whose users have no examples. The held-out examples are those of ``sources``."""
    manifest = load_manifest(sources.artifacts)
    held_out = load_dataset(sources.evaluated_on)
    nothing = await bus.objects.put(b"")
    dataset = RunDataset(
        classes=tuple(held_out.classes),
        users=(UserShard(user=user_name(0, config.users), shard=nothing),),
        held_out=await bus.objects.put(encode_examples(held_out.examples, held_out.labels), media_type=MEDIA_TYPE),
    )
    stored = StoredSources(
        dataset=await bus.objects.put(dataset.model_dump_json().encode(), media_type="application/json"),
        artifacts=await put_artifacts(bus, manifest, sources.artifacts),
        base_model=manifest.files[TRAINABLE].ref,
        partition=None,
    )
    return await publish_start(bus, run, config, stored, simulated)


def populate(state: RunState, dataset: RunDataset) -> None:
    """Tell the dispatcher's rules the names and the number of examples of all users."""
    config = state.started.config
    state.users = tuple(user_name(index, config.users) for index in range(config.users))
    labels = (FIRST_CLASS,) * config.images_per_user
    only = dataset.users[0]
    state.labelled = EqualUsers(
        ImagesLabelled(run=state.run, user=only.user, shard=only.shard, labels=labels, provider="truth")
    )


def is_about_rounds(data: Payload) -> bool:
    """Return whether an event is not about a single user. Only such events are kept."""
    return not isinstance(data, UserPayload)
