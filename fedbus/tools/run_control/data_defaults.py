"""Choose how a prepared dataset is divided among simulated users, as far as a run's settings leave that open."""

from __future__ import annotations

from collections import Counter
from pathlib import Path
from typing import Any, NamedTuple

from fedbus.agents.core.schemas.setting_list import all_settings
from fedbus.bus.schemas.values import MAX_EXAMPLES_PER_USER, MAX_USERS
from fedbus.data.dataset import MANIFEST_NAME, DatasetManifest, read_manifest
from fedbus.data.wording import number_of
from fedbus.tools.run_control.run_sources import RunSources

PARTITION_PATHS = ("users", "images_per_user", "sources.partition")
"""The settings of a run that decide on its partition, in the order of the fields of ``PartitionChoice``."""
DEFAULT_USERS, DEFAULT_EXAMPLES = (all_settings()[path].default for path in PARTITION_PATHS[:2])
"""Number of users and examples per user if the dataset is large enough."""
FEW_USERS = 10
"""Smallest number of users for a small dataset. With fewer, a run would hardly show how federated learning works."""
_MOST_LARGE_USERS = 20
"""Up to so many users with more than the default examples send class sums that give exactly the pooled head."""
BY_USER = "by-user"


class PartitionChoice(NamedTuple):
    """How a dataset is partitioned: number of users, examples of each, and scheme."""

    users: int
    examples: int
    partition: str

    def __str__(self) -> str:
        count = f"up to {self.examples}" if self.partition == BY_USER else f"{self.examples}"
        options = f"`users={self.users}` `examples_per_user={self.examples}` `sources.partition={self.partition}`"
        return f"{number_of(self.users, 'users', commas=False)} with {count} examples each ({options})"

    def by_path(self) -> dict[str, Any]:
        """Return the three values by the paths of their settings."""
        return dict(zip(PARTITION_PATHS, self, strict=True))


def partition_for(
    dataset: DatasetManifest, *, users: int | None = None, examples: int | None = None, partition: str | None = None
) -> PartitionChoice:
    """Return a partition that the dataset has enough examples for. Arguments that are not None are kept.

    If the dataset names the owner of each example, users keep their own examples. Otherwise, the defaults are used,
    with fewer users for a small dataset.
    """
    total = len(dataset.entries)
    owned = Counter(entry.user for entry in dataset.entries)
    has_owners = None not in owned and len(owned) > 1
    if has_owners and partition in (None, BY_USER):
        # With ``by-user``, the number of examples is an upper limit, so it is chosen to fit the largest owner.
        largest = min(max(owned.values()), MAX_EXAMPLES_PER_USER)
        return PartitionChoice(users or min(len(owned), DEFAULT_USERS), examples or largest, BY_USER)
    # For a small dataset, the number of users shrinks first, down to ``FEW_USERS``, and then the examples of each.
    examples = examples or min(DEFAULT_EXAMPLES, max(1, total // (users or FEW_USERS)))
    users = users or min(DEFAULT_USERS, max(1, total // examples))
    return PartitionChoice(users, examples, partition or RunSources.partition)


def partition_of_all(dataset: DatasetManifest, partition: str | None = None) -> PartitionChoice:
    """Return a partition that uses nearly all examples, as a new head needs. Only a remainder is left over."""
    usual = partition_for(dataset, partition=partition)
    if usual.partition == BY_USER and (owners := users_in(dataset)):
        return usual._replace(users=min(len(owners), MAX_USERS))
    total = len(dataset.entries)
    large_users = total // (DEFAULT_EXAMPLES + 1)
    most = min(max(large_users, FEW_USERS), _MOST_LARGE_USERS, total)
    # All users get equally many examples. Of equal remainders, the first wins, which has the most users.
    users = min(range(most, most // 2, -1), key=lambda count: total % count)
    return usual._replace(users=users, examples=min(total // users, MAX_EXAMPLES_PER_USER))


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
