"""Partition a dataset across users.

The same arguments always give the same partition. `labels` are the class indices of all examples, int64 [n], with -1
for an example without a label. `sizes` has the number of examples of each user.

Schemes from the literature follow their published definitions, so that results can be compared with their tables.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from heapq import heapify, heapreplace
from itertools import chain, islice
from pathlib import PurePosixPath
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.bus.schemas.values import MAX_EXAMPLES_PER_USER
from fedbus.data.dataset import Dataset
from fedbus.data.errors import PartitionError
from fedbus.data.partition_sizes import SIZES_HELP, check_enough, check_mean, equal_parts, sizes_of
from fedbus.data.wording import some_of

Partition = list[list[int]]
"""Indices of each user's examples."""
SCHEMES_HELP = "iid, dirichlet:ALPHA, by-user or another scheme (see docs/research/simulate.md)"
"""Help text for options that take a scheme."""
MAX_MOVED_SHARE = 0.1
"""Maximum share of the examples that ``dirichlet_split`` may move to keep users within `MAX_EXAMPLES_PER_USER`."""
_LABELS_HINT = "use in-order or iid, or label the examples first"
_ALL_SCHEMES = (
    "in-order, iid, dirichlet:ALPHA, hsu:ALPHA, pathological:CLASSES, shards:COUNT, dirichlet-split:ALPHA, "
    "niid-dirichlet:ALPHA, label-quantity:CLASSES, by-user, by-user:OWNERS or by-folder; the first six can have "
    f"unequal sizes, such as iid+power-law:1.5: {SIZES_HELP}"
)
_CLASS_SCHEMES = (
    *("dirichlet", "hsu", "pathological", "shards"),
    *("dirichlet-split", "niid-dirichlet", "label-quantity"),
)
"""Schemes that need a label for every example."""
_SIZING_SCHEMES = ("dirichlet-split", "niid-dirichlet", "label-quantity", "by-user", "by-folder")
"""Schemes that determine how many examples each user gets."""
NIID_MINIMUM = 10
"""Smallest number of examples of a user in ``niid_dirichlet``, as in NIID-Bench."""
_MAX_DRAWS = 500
"""Draws after which ``niid_dirichlet`` gives up. They take about a second for 100 users and ten classes."""
_MIN_CONCENTRATION = 1e-6
"""Smallest parameter of a Dirichlet draw, which needs positive ones. At this size, one share already takes all."""


def partition(dataset: Dataset, users: int, per_user: int, scheme: str, *, seed: int) -> Partition:
    """Partition a dataset by a scheme such as "iid", "dirichlet:0.3" or "shards:2+linear".

    Each user gets `per_user` examples, with these exceptions:

    - If `per_user` is the average of the whole dataset rounded up, the last users get one example less.
    - With sizes after a plus (see `sizes_of`) and with "dirichlet-split", "niid-dirichlet" and
      "label-quantity", `per_user` is the average.
    - With "by-user", each user gets the examples of one owner in the dataset, or of several, but at most `per_user`.
    - With "by-folder", each user gets the images of one top-level folder, but at most `per_user`.

    Raises PartitionError if the scheme is unknown, or the dataset has too few examples, labels or owners for it.
    """
    mix, plus, unequal = scheme.partition("+")
    name, _, argument = mix.partition(":")
    count = len(dataset)
    labels = dataset.labels
    missing = dataset.without_label() if name in _CLASS_SCHEMES else []
    if missing:
        raise PartitionError(
            f"a partition by class needs a label for every example; these have none: {some_of(missing)}",
            hint=_LABELS_HINT,
        )
    try:
        if plus and name in _SIZING_SCHEMES:
            raise PartitionError(f"{mix} determines the sizes itself, so +{unequal} is not allowed")
        if plus and not unequal:
            raise PartitionError(f"{scheme!r} has no sizes after the plus", hint=f"use {SIZES_HELP}")
        check_enough(count, users, per_user, own_sizes=name.startswith("by-"))
        sizes = sizes_of(users, per_user, unequal, count)
        match name, argument:
            case "in-order", "":
                return in_order(sizes)
            case "iid", "":
                return iid(count, sizes, seed=seed)
            case "dirichlet", _:
                return dirichlet(labels, sizes, alpha=float(argument), seed=seed)
            case "hsu", _:
                return hsu(labels, sizes, alpha=float(argument), seed=seed)
            case "pathological", _:
                return pathological(labels, sizes, classes=int(argument), seed=seed)
            case "shards", _:
                return shards(labels, sizes, shards_per_user=int(argument), seed=seed)
            case "dirichlet-split", _:
                return dirichlet_split(labels, users, per_user, alpha=float(argument), seed=seed)
            case "niid-dirichlet", _:
                return niid_dirichlet(labels, users, per_user, alpha=float(argument), seed=seed)
            case "label-quantity", _:
                return label_quantity(labels, users, per_user, classes=int(argument), seed=seed)
            case "by-user", _:
                return _limit(by_user(dataset, owners_per_user=int(argument or 1)), users, per_user, "owners")
            case "by-folder", "":
                folders = by_folder([entry.source for entry in dataset.manifest.entries])
                return _limit(folders, users, per_user, "folders")
    except ValueError as error:
        raise PartitionError(f"{scheme!r} has an invalid number: {error}", hint=f"use {_ALL_SCHEMES}") from error
    raise PartitionError(f"unknown partition scheme {scheme!r}", hint=f"use {_ALL_SCHEMES}")


def including(owned: Sequence[Sequence[int]], wanted: Sequence[int]) -> Partition:
    """Return the partition with the wanted examples that no user has, in place of the last users' other examples."""
    changed = [list(indices) for indices in owned]
    kept = set(wanted)
    missing = sorted(kept.difference(*owned))
    for indices in reversed(changed):
        for position, index in enumerate(indices):
            if not missing:
                return changed
            if index not in kept:
                indices[position] = missing.pop()
    return changed


def including_own(owned: Sequence[Sequence[int]], whole: Partition, wanted: Sequence[int]) -> Partition:
    """Return the partition with each user's wanted examples. `whole` has all examples that are that user's own."""
    kept = set(wanted)
    changed: Partition = []
    for indices, own in zip(owned, whole, strict=True):
        changed += including([indices], [index for index in own if index in kept])
    return changed


def in_order(sizes: Sequence[int]) -> Partition:
    """Give each user the next examples of the dataset. Shuffle the dataset first if its order matters."""
    return _deal(range(sum(sizes)), sizes)


def iid(count: int, sizes: Sequence[int], *, seed: int) -> Partition:
    """Give each user random examples, without overlap between users. `count` is the size of the dataset."""
    return _deal(np.random.default_rng(seed).permutation(count).tolist(), sizes)


def dirichlet(labels: NDArray[np.int64], sizes: Sequence[int], *, alpha: float, seed: int) -> Partition:
    """Give each user a class mix drawn from a Dirichlet distribution around the dataset's overall mix.

    A small alpha gives each user few classes. The concentration of a class is alpha times its share of the dataset
    times the number of classes, so it is alpha if all classes are equally frequent. Hsu et al. 2019 (arXiv 1909.06335)
    do not multiply by the number of classes: their alpha of 1 is 0.1 here with ten classes. `hsu` follows them.

    When a class has no examples left, the user's other classes replace it. When those have none left either, any
    remaining examples do.
    """
    _check_alpha(alpha)
    generator = np.random.default_rng(seed)
    pools = _shuffled_pools(labels, generator)
    prior = np.array([len(pool) for pool in pools], dtype=np.float64) / len(labels)
    partition: Partition = []
    for size in sizes:
        mix = generator.dirichlet(np.maximum(alpha * prior * len(pools), _MIN_CONCENTRATION))
        chosen = []
        for _ in range(size):
            left = np.array([len(pool) for pool in pools], dtype=np.float64)
            chosen.append(pools[generator.choice(len(pools), p=_among_left(mix, left))].pop())
        partition.append(chosen)
    return partition


def dirichlet_split(labels: NDArray[np.int64], users: int, per_user: int, *, alpha: float, seed: int) -> Partition:
    """Split each class among all users by shares drawn from a Dirichlet distribution.

    Users therefore differ in class mix and in number of examples. This is the heterogeneous partition of Yurochkin et
    al. 2019 (arXiv 1905.12022). `niid_dirichlet` is the version of later benchmarks, in which sizes differ less.
    `users * per_user` examples are drawn in total.

    A user without examples gets one from the user with most. Examples beyond `MAX_EXAMPLES_PER_USER` go to the users
    with fewest. Raises PartitionError if these would be more than `MAX_MOVED_SHARE` of all, because the users would
    then be much more similar than the method intends.
    """
    _check_alpha(alpha)
    check_mean(per_user)
    generator = np.random.default_rng(seed)
    members = _draw_members(labels, users * per_user, generator)
    cuts = []
    for indices in members:
        shares = generator.dirichlet(np.full(users, max(alpha, _MIN_CONCENTRATION)))
        ends = np.cumsum(shares) * len(indices)
        cuts.append(np.rint(ends[:-1]).astype(np.int64))
    partition = _deal_classes(members, cuts, users)
    drawn = sum(map(len, members))
    excess = sum(max(0, len(owned) - MAX_EXAMPLES_PER_USER) for owned in partition)
    if excess > MAX_MOVED_SHARE * drawn:
        raise PartitionError(
            f"{excess} of {drawn} examples exceed the maximum of {MAX_EXAMPLES_PER_USER} per user",
            hint="use fewer examples per user, or more users",
        )
    _move_into_bounds(partition)
    return partition


def _move_into_bounds(partition: Partition) -> None:
    """Move examples from the largest users to the smallest, until each has 1 to `MAX_EXAMPLES_PER_USER`."""
    # Both heaps hold (size, user), with negated sizes in `largest`.
    largest = [(-len(owned), user) for user, owned in enumerate(partition)]
    smallest = [(len(owned), user) for user, owned in enumerate(partition)]
    heapify(largest)
    heapify(smallest)
    while smallest[0][0] == 0 or -largest[0][0] > MAX_EXAMPLES_PER_USER:
        negative_size, giver = largest[0]
        size, receiver = smallest[0]
        partition[receiver].append(partition[giver].pop())
        heapreplace(largest, (negative_size + 1, giver))
        heapreplace(smallest, (size + 1, receiver))


def pathological(labels: NDArray[np.int64], sizes: Sequence[int], *, classes: int, seed: int) -> Partition:
    """Give each user examples of `classes` classes, in nearly equal numbers.

    Each user gets the classes with most examples left. If these have too few left, the user also gets examples of
    further classes. `shards` is the pathological split of McMahan et al. 2017, in which numbers of classes differ.
    """
    if not 1 <= classes <= max(sizes):
        raise PartitionError(f"{max(sizes)} examples cannot have {classes} classes")
    generator = np.random.default_rng(seed)
    pools = _shuffled_pools(labels, generator)
    if classes > len(pools):
        raise PartitionError(f"the dataset has examples of {len(pools)} classes, fewer than {classes} per user")
    partition: Partition = []
    for size in sizes:
        ties = generator.permutation(len(pools))
        fullest = sorted(range(len(pools)), key=lambda label: (-len(pools[label]), ties[label]))
        chosen: list[int] = []
        for label, share in zip(fullest, equal_parts(size, classes), strict=False):
            chosen.extend(pools[label].pop() for _ in range(min(share, len(pools[label]))))
        chosen.extend(max(pools, key=len).pop() for _ in range(size - len(chosen)))
        partition.append(chosen)
    return partition


def shards(labels: NDArray[np.int64], sizes: Sequence[int], *, shards_per_user: int, seed: int) -> Partition:
    """Sort the examples by class, cut them into shards, and give each user `shards_per_user` random shards.

    With few shards per user, most users have few classes. McMahan et al. 2017 (arXiv 1602.05629) use two shards. If the
    dataset has more examples than all users need, the examples are drawn at random first.
    """
    if not 1 <= shards_per_user <= max(sizes):
        raise PartitionError(f"{max(sizes)} examples cannot be cut into {shards_per_user} shards")
    generator = np.random.default_rng(seed)
    drawn = generator.permutation(len(labels))[: sum(sizes)]
    by_class = drawn[np.argsort(labels[drawn], kind="stable")].tolist()
    # Users can differ in size, so each shard gets its user and length first. The sorted examples are then cut into
    # these shards in a random order.
    planned = [(user, length) for user, size in enumerate(sizes) for length in equal_parts(size, shards_per_user)]
    order = generator.permutation(len(planned))
    partition: Partition = [[] for _ in sizes]
    shuffled = [planned[index] for index in order]
    lengths = [length for _, length in shuffled]
    for (user, _), shard in zip(shuffled, _deal(by_class, lengths), strict=True):
        partition[user].extend(shard)
    return partition


def hsu(labels: NDArray[np.int64], sizes: list[int], *, alpha: float, seed: int) -> Partition:
    """Give each user a class mix q ~ Dirichlet(alpha * p), where p is the class mix of the dataset.

    This is the definition of Hsu et al. 2019 (arXiv 1909.06335). With ten equally frequent classes, each concentration
    is alpha / 10. A class without examples left is drawn no more.
    """
    _check_alpha(alpha)
    generator = np.random.default_rng(seed)
    pools = _shuffled_pools(labels, generator)
    left = np.array([len(pool) for pool in pools])
    concentrations = np.maximum(alpha * left / len(labels), _MIN_CONCENTRATION)
    partition: Partition = []
    for size in sizes:
        mix = generator.dirichlet(concentrations)
        chosen: list[int] = []
        while missing := size - len(chosen):
            taken = np.minimum(generator.multinomial(missing, _among_left(mix, left)), left)
            for pool, count in zip(pools, taken.tolist(), strict=True):
                chosen.extend(pool.pop() for _ in range(count))
            left -= taken
        partition.append(chosen)
    return partition


def niid_dirichlet(labels: NDArray[np.int64], users: int, per_user: int, *, alpha: float, seed: int) -> Partition:
    """Split each class among the users by shares from Dirichlet(alpha), without users far above the average.

    This is the label imbalance by distribution of NIID-Bench (Li et al. 2021, arXiv 2102.02079). Classes are split one
    after the other. A user who already has the average number of examples gets nothing from further classes. All is
    drawn again until each user has at least `NIID_MINIMUM` examples.

    Raises PartitionError if `_MAX_DRAWS` draws leave a user with fewer.
    """
    _check_alpha(alpha)
    check_mean(per_user)
    if per_user < NIID_MINIMUM:
        raise PartitionError(
            f"niid-dirichlet gives each user at least {NIID_MINIMUM} examples, so the average cannot be {per_user}",
            hint=f"`examples_per_user={NIID_MINIMUM}` or more, or dirichlet-split:{alpha:g}",
        )
    generator = np.random.default_rng(seed)
    members = _draw_members(labels, users * per_user, generator)
    for _ in range(_MAX_DRAWS):
        ends = _balanced_ends(members, users, per_user, alpha, generator)
        counts = np.diff(ends, axis=1, prepend=0).sum(axis=0)
        if counts.min() >= NIID_MINIMUM:
            break
    else:
        raise PartitionError(
            f"{_MAX_DRAWS} draws with alpha {alpha:g} gave some user fewer than {NIID_MINIMUM} examples",
            hint="use a larger alpha, more examples per user or fewer users",
        )
    _check_largest(int(counts.max()))
    return _deal_classes(members, [class_ends[:-1] for class_ends in ends], users)


def label_quantity(labels: NDArray[np.int64], users: int, per_user: int, *, classes: int, seed: int) -> Partition:
    """Give each user `classes` classes, and split each class equally among the users who have it.

    This is the label imbalance by quantity of NIID-Bench (Li et al. 2021, arXiv 2102.02079), which its tables call
    "#C = 2". The first class of user i is class i modulo the number of classes, and the others are random. Users
    therefore have unequal numbers of examples. Examples of a class that no user has are left out.

    Raises PartitionError if a user would have no examples or too many.
    """
    check_mean(per_user)
    generator = np.random.default_rng(seed)
    members = _draw_members(labels, users * per_user, generator)
    if not 1 <= classes <= len(members):
        raise PartitionError(f"users cannot have {classes} of {len(members)} classes")
    users_by_class: list[list[int]] = [[] for _ in members]
    for user in range(users):
        first = user % len(members)
        others = np.delete(np.arange(len(members)), first)
        for label in (first, *generator.choice(others, classes - 1, replace=False).tolist()):
            users_by_class[label].append(user)
    partition: Partition = [[] for _ in range(users)]
    for class_users, indices in zip(users_by_class, members, strict=True):
        for user, part in zip(class_users, np.array_split(indices, max(1, len(class_users))), strict=False):
            partition[user].extend(part.tolist())
    _check_largest(max(map(len, partition)))
    if not all(partition):
        raise PartitionError("some users would have no examples", hint="use more examples per user or fewer users")
    return partition


def by_user(dataset: Dataset, *, owners_per_user: int = 1) -> Partition:
    """Give each user the examples of one owner in the dataset, or of several. Owners are sorted by name.

    Raises PartitionError if an example has no owner.
    """
    if owners_per_user < 1:
        raise PartitionError(f"a user needs at least one owner, not {owners_per_user}")
    entries = dataset.manifest.entries
    unowned = next((entry for entry in entries if entry.user is None), None)
    if unowned:
        raise PartitionError(
            f"{unowned.source} has no owner in the dataset", hint="prepare it with --user COLUMN, or use iid"
        )
    owned = _by_name(str(entry.user) for entry in entries)
    return [[*chain(*owned[first : first + owners_per_user])] for first in range(0, len(owned), owners_per_user)]


def by_folder(sources: Sequence[str]) -> Partition:
    """Give each user the images of one top-level folder. Folders are sorted by name.

    Raises PartitionError if the path of a source has no folder.
    """
    paths = [PurePosixPath(source).parts for source in sources]
    loose = [source for source, parts in zip(sources, paths, strict=True) if len(parts) < 2]
    if loose:
        raise PartitionError(f"{loose[0]!r} is not in a folder", hint="put the images of each user into one folder")
    return _by_name(parts[0] for parts in paths)


def _by_name(names: Iterable[str]) -> Partition:
    """Return the indices at which each name occurs, in the order of the sorted names."""
    indices = defaultdict(list)
    for index, name in enumerate(names):
        indices[name].append(index)
    return [indices[name] for name in sorted(indices)]


def _limit(owned: Partition, users: int, per_user: int, things: str) -> Partition:
    """Keep the first `users` users, with at most `per_user` examples each. `things` is the error's word for them."""
    if len(owned) < users:
        raise PartitionError(
            f"the dataset has {things} for {len(owned)} users, not {users}",
            hint=f"`users={len(owned)}` fits; to train held-out users too, prepare with --split within-users",
        )
    return [examples[:per_user] for examples in owned[:users]]


def class_counts(partition: Partition, labels: NDArray[np.int64], classes: int) -> NDArray[np.int64]:
    """Count the labelled examples of each class for each user, as int64 [users, classes]."""
    counts = np.zeros((len(partition), classes), dtype=np.int64)
    for user, indices in enumerate(partition):
        user_labels = labels[indices]
        counts[user] = np.bincount(user_labels[user_labels >= 0], minlength=classes)
    return counts


def _shuffled_pools(labels: NDArray[np.int64], generator: np.random.Generator) -> list[list[int]]:
    """Return the shuffled indices of each class's examples. Classes without examples are left out."""
    if len(labels) == 0 or labels.min() < 0:
        raise PartitionError("a partition by class needs a label for every example", hint=_LABELS_HINT)
    pools = [generator.permutation(np.flatnonzero(labels == label)).tolist() for label in range(int(labels.max()) + 1)]
    return [pool for pool in pools if pool]


def _among_left(mix: NDArray[np.float64], left: NDArray[Any]) -> NDArray[np.float64]:
    """Return the class probabilities `mix`, renormalised over the classes that still have examples.

    `left` counts the remaining examples of each class. If `mix` has weight only on exhausted classes, the result is
    proportional to `left`.
    """
    weights = np.where(left > 0, mix, 0.0)
    if weights.sum() <= 0:
        weights = left.astype(np.float64)
    weights /= weights.sum()
    return weights


def _deal(indices: Iterable[int], sizes: Sequence[int]) -> Partition:
    """Cut the indices into consecutive lists of the given sizes."""
    remaining = iter(indices)
    return [list(islice(remaining, size)) for size in sizes]


def _check_alpha(alpha: float) -> None:
    if not 0 < alpha < float("inf"):
        raise PartitionError(f"alpha must be greater than 0, not {alpha}")


def _draw_members(labels: NDArray[np.int64], count: int, generator: np.random.Generator) -> list[NDArray[np.int64]]:
    """Draw `count` examples, and return the indices of each class in random order."""
    drawn = generator.permutation(len(labels))[:count]
    return [drawn[labels[drawn] == label] for label in np.unique(labels[drawn])]


def _balanced_ends(
    members: list[NDArray[np.int64]], users: int, average: int, alpha: float, generator: np.random.Generator
) -> NDArray[np.int64]:
    """Make one draw for `niid_dirichlet`. Return where each user's part of each class ends, int64 [classes, users].

    `members` has the example indices of each class. A user with `average` examples gets nothing of further classes.
    """
    counts = np.zeros(users, dtype=np.int64)
    ends = np.zeros((len(members), users), dtype=np.int64)
    for class_ends, indices in zip(ends, members, strict=True):
        shares = generator.dirichlet(np.full(users, max(alpha, _MIN_CONCENTRATION)))
        shares[counts >= average] = 0
        if shares.sum() <= 0:
            # With a tiny alpha, the only users with a share may be those who get nothing more.
            shares = (counts < average).astype(np.float64)
        class_ends[:] = np.cumsum(shares / shares.sum()) * len(indices)
        class_ends[-1] = len(indices)
        counts += np.diff(class_ends, prepend=0)
    return ends


def _deal_classes(members: list[NDArray[np.int64]], ends: list[NDArray[np.int64]], users: int) -> Partition:
    """Cut the examples of each class at the given ends, and return the examples of each user."""
    partition: Partition = [[] for _ in range(users)]
    for indices, class_ends in zip(members, ends, strict=True):
        for chosen, part in zip(partition, np.split(indices, class_ends), strict=True):
            chosen.extend(part.tolist())
    return partition


def _check_largest(count: int) -> None:
    if count > MAX_EXAMPLES_PER_USER:
        raise PartitionError(
            f"a user would have {count} examples, and the maximum is {MAX_EXAMPLES_PER_USER}",
            hint="use fewer examples per user, or more users",
        )
