"""Describe the examples of a dataset that a partition gives to no user, and the settings that would use more.

The schemes whose names begin with ``by-`` keep each owner's examples together.
"""

from __future__ import annotations

from functools import lru_cache
from pathlib import Path

from fedbus.data.dataset import MANIFEST_NAME, Dataset
from fedbus.data.partition import Partition, partition
from fedbus.data.size_limits import check_user_sizes
from fedbus.data.wording import listed
from fedbus.requests.data_defaults import BY_USER, PartitionChoice, partition_for
from fedbus.requests.manifest_cache import manifest_in

_SHOWN_LABELS = 3
"""Labels that a sentence names, so that it stays short."""


def unused_in(folder: Path, chosen: PartitionChoice, seed: int) -> str:
    """Return ``describe_unused`` for a run's partition. The result is cached, because forms and sweeps ask repeatedly.

    Raises:
        PartitionError: the dataset cannot be partitioned in this way.
    """
    return _unused_in(folder.absolute(), (folder / MANIFEST_NAME).stat().st_mtime_ns, chosen, seed)


@lru_cache(maxsize=256)
def _unused_in(folder: Path, changed_ns: int, chosen: PartitionChoice, seed: int) -> str:
    """Partition the dataset, and describe the rest. ``changed_ns`` only renews the cache after a change of the data."""
    dataset = Dataset(folder, manifest_in(folder))
    owned = partition(dataset, *chosen, seed=seed)
    check_user_sizes(owned, dataset.manifest.form.nbytes)
    return describe_unused(dataset, owned, chosen)


def describe_unused(dataset: Dataset, owned: Partition, chosen: PartitionChoice) -> str:
    """Return a sentence on the examples and classes that no user gets, or an empty text if all are used.

    Args:
        owned: the indices of each user's examples.
        chosen: the settings that gave ``owned``: the number of users, the examples of each, and the scheme.
    """
    manifest = dataset.manifest
    used = {index for indices in owned for index in indices}
    if len(used) == len(dataset):
        return ""
    text = f"The run uses {len(used):,} of the {len(dataset):,} training examples of {manifest.name}"
    lost = {entry.label for entry in manifest.entries} - {manifest.entries[index].label for index in used}
    lost_labels = sorted(filter(None, lost))
    # The labels of windows are tokens, and regression targets are numbers.
    labels_are_classes = not (manifest.has_windows or manifest.continuous_label)
    if used and labels_are_classes and lost_labels:
        text += f", and none with the label {listed(lost_labels, _SHOWN_LABELS)}"
    return f"{text}; to use more, {_remedy(dataset, chosen)}."


def _remedy(dataset: Dataset, chosen: PartitionChoice) -> str:
    """Return advice on settings that use more examples."""
    has_owners = chosen.partition.startswith("by-")
    users = None if has_owners else chosen.users
    larger = partition_for(dataset.manifest, users=users, partition=chosen.partition)
    settings = []
    if chosen.partition == BY_USER and larger.users > chosen.users:
        settings.append(f"`users={larger.users}`")
    # For several owners or a folder, `larger` has only a rough limit.
    is_exact = chosen.partition == BY_USER or not has_owners
    if is_exact and chosen.users and larger.examples > chosen.examples:
        settings.append(f"`examples_per_user={larger.examples}`")
    return f"set {' and '.join(settings)}" if settings else "change `users` and `examples_per_user`"
