"""Give the users of a forked run the states that they had in the original run."""

from __future__ import annotations

from collections.abc import Mapping

from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.bus.interface import Objects
from fedbus.bus.schemas.values import Ref


async def with_states(
    objects: Objects, ref: Ref, dataset: RunDataset, states: Mapping[str, Ref]
) -> tuple[Ref, RunDataset]:
    """Return the dataset in which users begin with these states, and others without any, and its reference.

    It is stored if it is new.

    Args:
        ref: the reference to ``dataset``.
        states: the state of each user who has one.
    """
    if all(user.state == states.get(user.user) for user in dataset.users):
        return ref, dataset
    users = tuple(user.model_copy(update={"state": states.get(user.user)}) for user in dataset.users)
    changed = dataset.model_copy(update={"users": users})
    return await objects.put(changed.model_dump_json().encode(), media_type="application/json"), changed
