"""Prepare the attack of a new run: select its hostile users, and give some of their images a patch for a backdoor."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

import numpy as np

from fedbus.agents.core.rounds.attacks.hostile_users import AttackError, patched_examples, select_hostile, with_patch
from fedbus.agents.core.schemas.attacks import AttackSpec
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.run_dataset import RunDataset, UserShard
from fedbus.bus.interface import EventBus
from fedbus.bus.process.tasks import gather_or_cancel
from fedbus.bus.schemas.values import Ref
from fedbus.data.user_dataset import MEDIA_TYPE, decode_examples, encode_examples

PARALLEL = 16
"""Users whose images get the patch at the same time. More would need much memory."""


async def prepare_attack(
    bus: EventBus, config: RunConfig, dataset: Ref, name_of: Callable[[int, int], str]
) -> dict[str, Any]:
    """Return the fields of ``run.started`` that depend on the run's attack: the dataset, and the hostile users.

    Args:
        dataset: the run's dataset in the object store.
        name_of: returns the name of a user by index and number of users, for simulations whose dataset has no users.

    Raises:
        AttackError: the attack is impossible with these users or classes.
    """
    if (spec := config.attack) is None:
        return {"dataset": dataset}
    stored = RunDataset.model_validate_json(await bus.objects.get(dataset))
    users = [user.user for user in stored.users]
    if len(users) != config.users:
        # The users of such a simulation have no examples, and only one of them is in the dataset.
        if not spec.changes_updates:
            raise AttackError(
                f"{spec.kind} changes the users' examples, and these users have none",
                hint="choose another attack: sign-flip",
            )
        users = [name_of(index, config.users) for index in range(config.users)]
    attackers = select_hostile(spec, users)
    if spec.kind == "label-flip":
        return {"dataset": dataset, "attackers": attackers, "classes": len(stored.classes)}
    if spec.kind == "backdoor":
        dataset = await _put(bus, await _with_backdoor(bus, config, spec, stored, attackers))
    return {"dataset": dataset, "attackers": attackers}


async def without_backdoor(bus: EventBus, ref: Ref, dataset: RunDataset) -> Ref:
    """Return the dataset without the patches that an earlier run has added to images."""
    if dataset.backdoor is None:
        return ref
    users = tuple(user.model_copy(update={"shard": user.clean or user.shard, "clean": None}) for user in dataset.users)
    return await _put(bus, dataset.model_copy(update={"users": users, "backdoor": None}))


async def _with_backdoor(
    bus: EventBus, config: RunConfig, spec: AttackSpec, dataset: RunDataset, attackers: Sequence[str]
) -> RunDataset:
    """Add the patch to images of the hostile users."""
    if spec.target >= len(dataset.classes):
        raise AttackError(
            f"the backdoor has the target {spec.target}, and the data only {len(dataset.classes)} classes",
            hint=f"use target=0 to target={len(dataset.classes) - 1}",
        )
    users = {user.user: user for user in dataset.users}
    if at_site := next((name for name in attackers if users[name].shard.site), None):
        raise AttackError(
            f"the images of {at_site} do not leave their edge site, so they cannot get a patch",
            hint="choose another attack, or other hostile users with seed=1",
        )

    async def patch(name: str) -> UserShard:
        clean = users[name].shard
        images = decode_examples(await bus.objects.get(clean))[0].copy()
        chosen = np.array(sorted(patched_examples(config, spec, name, len(images))))
        images[chosen] = with_patch(images[chosen])
        patched = await bus.objects.put(encode_examples(images), media_type=MEDIA_TYPE)
        return users[name].model_copy(update={"shard": patched, "clean": clean})

    for start in range(0, len(attackers), PARALLEL):
        for patched in await gather_or_cancel(map(patch, attackers[start : start + PARALLEL])):
            users[patched.user] = patched
    return dataset.model_copy(update={"users": tuple(users.values()), "backdoor": spec.target})


async def _put(bus: EventBus, dataset: RunDataset) -> Ref:
    return await bus.objects.put(dataset.model_dump_json().encode(), media_type="application/json")
