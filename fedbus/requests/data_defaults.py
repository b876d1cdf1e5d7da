"""Choose how a prepared dataset is divided among simulated users, as far as a run's settings leave that open."""

from __future__ import annotations

import math
from collections import Counter
from pathlib import Path
from typing import Any, NamedTuple

from fedbus.agents.core.schemas.setting_list import all_settings
from fedbus.bus.schemas.values import MAX_EXAMPLES_PER_USER, MAX_USERS
from fedbus.data.dataset import MANIFEST_NAME, DatasetManifest, read_manifest
from fedbus.data.wording import number_of
from fedbus.requests.sources import RunSources

PARTITION_PATHS = ("users", "images_per_user", "sources.partition")
"""The settings of a run that decide on its partition, in the order of the fields of ``PartitionChoice``."""
DEFAULT_USERS, DEFAULT_EXAMPLES = (all_settings()[path].default for path in PARTITION_PATHS[:2])
"""Number of users if the dataset is large enough, and their examples if a run does not use all."""
FEW_USERS = 10
"""Smallest number of users for a small dataset. With fewer, a run would hardly show how federated learning works."""
_TABLE_ROWS = 200
"""Rows of a table that a user gets if it has enough. With fewer, most users lack a rare class or take only a few steps.

AdamW's first steps have the same size for each user, so the average then follows the majority and misses that class."""
_MOST_LARGE_USERS = 20
"""Up to this many users with more than the default examples send class sums that give exactly the pooled head."""
_MANY_OWNERS = 1_000
"""Number of owners above which a user gets the examples of several. With one user each, a round would take minutes."""
BY_USER = "by-user"


class PartitionChoice(NamedTuple):
    """How a dataset is partitioned: number of users, examples of each, and scheme."""

    users: int
    examples: int
    partition: str

    def __str__(self) -> str:
        options = f"`users={self.users}` `examples_per_user={self.examples}` `sources.partition={self.partition}`"
        return f"{number_of(self.users, 'users', commas=False)} with up to {self.examples} examples each ({options})"

    def by_path(self) -> dict[str, Any]:
        """Return the three values by the paths of their settings."""
        return dict(zip(PARTITION_PATHS, self, strict=True))


def partition_for(
    dataset: DatasetManifest,
    *,
    users: int | None = None,
    examples: int | None = None,
    partition: str | None = None,
    has_labeller: bool = False,
) -> PartitionChoice:
    """Return a partition that uses all examples. Arguments that are not None are kept, and may leave some out.

    If the dataset names the owner of each example, users keep their own examples.

    Args:
        has_labeller: whether each label costs money or time. The run then has at most the default size.
    """
    total = len(dataset.entries)
    uses_all = examples is None and not has_labeller
    owned = Counter(entry.user for entry in dataset.entries)
    has_owners = None not in owned and len(owned) > 1
    if has_owners and partition in (None, BY_USER):
        if uses_all and not (users or partition) and len(owned) > _MANY_OWNERS:
            return _grouped_owners(owned)
        # With ``by-user``, the number of examples is an upper limit, so it is chosen to fit the largest owner.
        largest = min(max(owned.values()), MAX_EXAMPLES_PER_USER)
        most_users = MAX_USERS if uses_all else DEFAULT_USERS
        return PartitionChoice(users or min(len(owned), most_users), examples or largest, BY_USER)
    # For a small dataset, the number of users shrinks first, down to ``FEW_USERS``, and then the examples of each.
    usual_examples = examples or min(DEFAULT_EXAMPLES, max(1, total // (users or FEW_USERS)))
    usual_users = min(DEFAULT_USERS, max(1, total // usual_examples))
    scheme = partition or RunSources.partition
    if not uses_all:
        return PartitionChoice(users or usual_users, usual_examples, scheme)
    if dataset.table is not None:
        usual_users = min(usual_users, max(FEW_USERS, total // _TABLE_ROWS))
    users = users or max(usual_users, math.ceil(total / MAX_EXAMPLES_PER_USER))
    # In the other schemes with owners, the number of examples is an upper limit too.
    needed = total if scheme.startswith("by-") else math.ceil(total / users)
    return PartitionChoice(users, min(max(1, needed), MAX_EXAMPLES_PER_USER), scheme)


def _grouped_owners(owned: Counter[str | None]) -> PartitionChoice:
    """Return a partition that gives each user the examples of several owners. ``owned`` has the number of each."""
    sizes = [owned[name] for name in sorted(owned, key=str)]
    fitting = max(1, MAX_EXAMPLES_PER_USER // max(sizes))
    per_user = min(math.ceil(len(sizes) / DEFAULT_USERS), fitting)
    groups = [sum(sizes[first : first + per_user]) for first in range(0, len(sizes), per_user)]
    return PartitionChoice(len(groups), min(max(groups), MAX_EXAMPLES_PER_USER), f"{BY_USER}:{per_user}")


def partition_of_all(
    dataset: DatasetManifest, partition: str | None = None, *, users: int | None = None, examples: int | None = None
) -> PartitionChoice:
    """Return a partition of all examples. Only ``users`` and ``examples`` together, or owners, can leave some out.

    By default, there are few large users, as class sums need for an exact head. ``examples`` is an upper limit.
    """
    usual = partition_for(dataset, users=users, examples=examples, partition=partition)
    if users or usual.partition.startswith(BY_USER):
        return usual
    total = len(dataset.entries)
    if examples:
        users = min(math.ceil(total / examples), MAX_USERS)
        return PartitionChoice(users, min(examples, math.ceil(total / users)), usual.partition)
    large_users = total // (DEFAULT_EXAMPLES + 1)
    users = min(max(large_users, FEW_USERS), _MOST_LARGE_USERS, total)
    return partition_for(dataset, users=users, partition=partition)


def users_in(dataset: DatasetManifest) -> set[str]:
    """Return the owners that a dataset names."""
    return {entry.user for entry in dataset.entries if entry.user is not None}


def without_held_out(users: int, dataset: DatasetManifest, data: Path) -> int:
    """Reduce the requested number of ``users`` if it counts owners who were held out for the evaluation.

    Somebody with data of 10 owners may ask for 10 users, although the preparation has moved 2 owners to the held-out
    dataset next to the folder ``data``. The result is then 8, the number of owners in ``dataset``. A request for more
    than all 10 is returned unchanged.
    """
    owners = users_in(dataset)
    held_out_manifest = RunSources(users=data).evaluated_on / MANIFEST_NAME
    needs_more_owners = 0 < len(owners) < users
    if not needs_more_owners or not held_out_manifest.is_file():
        return users
    all_owners = owners | users_in(read_manifest(held_out_manifest))
    return len(owners) if users <= len(all_owners) else users
