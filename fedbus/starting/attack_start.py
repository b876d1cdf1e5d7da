"""Set up the attack of an experiment (``--attack``) when its run starts.

This selects the hostile users. For a *backdoor*, some of their images also get a patch of pixels, which the attackers
want the model to associate with a target class. The dataset keeps a reference to the clean images, so that a later run
can reuse it without the attack.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import numpy as np

from fedbus.agents.core.rounds.attacks.backdoor_patch import patched_examples, with_patch
from fedbus.agents.core.rounds.attacks.hostile_users import AttackError, select_hostile
from fedbus.agents.core.schemas.attacks import AttackSpec
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.run_dataset import RunDataset, UserShard
from fedbus.bus.interface import EventBus, put_document
from fedbus.bus.schemas.values import Ref
from fedbus.data.user_dataset import MEDIA_TYPE, decode_examples, encode_examples
from fedbus.preparing.checks.run_data import user_name
from fedbus.starting.parallel_writes import in_parallel


async def prepare_attack(bus: EventBus, config: RunConfig, dataset: Ref) -> dict[str, Any]:
    """Return the fields of ``run.started`` that depend on the run's attack: the dataset, and the hostile users.

    Args:
        dataset: the run's dataset in the object store.

    Raises:
        AttackError: the attack is impossible with these users or classes.
    """
    if (spec := config.attack) is None:
        return {"dataset": dataset}
    stored = RunDataset.model_validate_json(await bus.objects.get(dataset))
    users = [user.user for user in stored.users]
    if len(users) != config.users:
        # This is a simulation of users without examples, whose dataset lists only one of them. An attack on updates is
        # still possible, and needs the names of all users.
        if not spec.changes_updates:
            raise AttackError(
                f"{spec.kind} changes the users' examples, and these users have none",
                hint="choose another attack: sign-flip",
            )
        users = [user_name(index, config.users) for index in range(config.users)]
    attackers = select_hostile(spec, users)
    if spec.kind == "label-flip":
        # The flipped labels depend on the number of classes.
        return {"dataset": dataset, "attackers": attackers, "classes": len(stored.classes)}
    if spec.kind == "backdoor":
        dataset = await put_document(bus.objects, await _with_backdoor(bus, config, spec, stored, attackers))
    return {"dataset": dataset, "attackers": attackers}


def check_attack(config: RunConfig, classes: int) -> None:
    """Raise AttackError if the run's attack is impossible with its number of users, or with this many classes."""
    if (spec := config.attack) is None:
        return
    select_hostile(spec, [user_name(index, config.users) for index in range(config.users)])
    if spec.kind == "backdoor":
        _check_target(spec, classes)


def _check_target(spec: AttackSpec, classes: int) -> None:
    if spec.target >= classes:
        raise AttackError(
            f"the backdoor has the target {spec.target}, and the data only {classes} classes",
            hint=f"use target=0 to target={classes - 1}",
        )


async def without_backdoor(bus: EventBus, ref: Ref, dataset: RunDataset) -> Ref:
    """Return a reference to ``dataset``, which is stored as ``ref``, without the patches of an earlier run."""
    if dataset.backdoor is None:
        return ref
    users = tuple(user.model_copy(update={"shard": user.clean or user.shard, "clean": None}) for user in dataset.users)
    return await put_document(bus.objects, dataset.model_copy(update={"users": users, "backdoor": None}))


async def _with_backdoor(
    bus: EventBus, config: RunConfig, spec: AttackSpec, dataset: RunDataset, attackers: Sequence[str]
) -> RunDataset:
    """Return the dataset with patched images as each attacker's ``shard``, and the original ones as ``clean``."""
    _check_target(spec, len(dataset.classes))
    users = {user.user: user for user in dataset.users}

    async def patch(name: str) -> UserShard:
        clean = users[name].examples
        clean_images, _ = decode_examples(await bus.objects.get(clean))
        images = clean_images.copy()
        chosen = np.array(sorted(patched_examples(config, spec, name, len(images))))
        images[chosen] = with_patch(images[chosen])
        patched = await bus.objects.put(encode_examples(images), media_type=MEDIA_TYPE)
        return users[name].model_copy(update={"shard": patched, "clean": clean})

    users |= {patched.user: patched for patched in await in_parallel(patch, attackers)}
    return dataset.model_copy(update={"users": tuple(users.values()), "backdoor": spec.target})
