"""Choose groups of owners whose examples have about the class mix of the whole dataset."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import NamedTuple

import numpy as np

TINY_CLASS_SIZE = 2
"""Classes with up to this many examples are tiny. A split need not keep any of their examples for training."""
_MAX_DRAWS = 20
"""Most random choices of owners that are tried. The first one that has all classes and the right size is taken."""
_SIZE_TOLERANCE = 0.2
"""Largest relative difference between the wanted and the actual number of held-out examples that counts as right."""

Owner = str | int
"""The name of a user, or the index of an example without a user."""
Counts = Counter[str | None]
"""Number of examples of each class. None stands for examples whose class does not matter, as in a regression."""


def owners_of(users: Iterable[str | None]) -> list[Owner]:
    """Return the owner of each example. An example without a user is its own owner."""
    return [user or index for index, user in enumerate(users)]


def counts_of(owners: Iterable[Owner], labels: Iterable[str | None]) -> dict[Owner, Counts]:
    """Count the examples of each owner by class.

    Tiny classes count as None, so that they do not restrict the choice of owners. But if most examples are in tiny
    classes, all keep their class.
    """
    labels = list(labels)
    totals = Counter(labels)
    tiny = {label for label, count in totals.items() if count <= TINY_CLASS_SIZE}
    if 2 * sum(totals[label] for label in tiny) > len(labels):
        tiny = set()
    counts: defaultdict[Owner, Counts] = defaultdict(Counter)
    for owner, label in zip(owners, labels, strict=True):
        counts[owner][None if label in tiny else label] += 1
    return dict(counts)


def total_of(counts: Iterable[Counts]) -> Counts:
    """Add up the counts of several owners."""
    total: Counts = Counter()
    for owner_counts in counts:
        total.update(owner_counts)
    return total


def folds_of(counts: Mapping[Owner, Counts], folds: int, seed: int) -> list[set[Owner]]:
    """Divide the owners into `folds` groups with similar numbers of examples of each class.

    No group is empty if there are enough owners. The largest owners are placed first, each into the group that has the
    smallest share of its classes.
    """
    totals = total_of(counts.values())
    column = {label: index for index, label in enumerate(totals)}
    shares = np.zeros((folds, len(totals)))
    sizes = np.zeros(folds)
    groups: list[set[Owner]] = [set() for _ in range(folds)]
    for owner in sorted(_shuffled(counts, np.random.default_rng(seed)), key=lambda owner: -counts[owner].total()):
        columns = [column[label] for label in counts[owner]]
        examples = np.array(list(counts[owner].values()))
        # For each fold: the share that it already has of each of the owner's classes, weighted by the owner's examples.
        overlaps = shares[:, columns] @ examples
        # The last key of lexsort comes first, so the size only breaks ties.
        fold = int(np.lexsort((sizes, overlaps))[0])
        shares[fold, columns] += examples / [totals[label] for label in counts[owner]]
        sizes[fold] += examples.sum()
        groups[fold].add(owner)
    return groups


class _Attempt(NamedTuple):
    """A choice of owners, the number of classes that they lack, and the relative error of their size."""

    owners: set[Owner]
    missing_classes: int
    size_error: float


def choose_owners(counts: Mapping[Owner, Counts], share: float, seed: int) -> set[Owner]:
    """Return random owners to hold out, who together have about `share` of each class.

    Training must keep every class. So the result is empty if each owner is the only one with some class.
    """
    totals = total_of(counts.values())
    generator = np.random.default_rng(seed)
    attempts = []
    for _ in range(_MAX_DRAWS):
        held, held_counts = _draw(_shuffled(counts, generator), counts, totals, share)
        missing = len(totals.keys() - held_counts.keys() - {None})
        size_error = abs(held_counts.total() / (share * totals.total()) - 1)
        is_good = not missing and size_error <= _SIZE_TOLERANCE
        if is_good or not held:
            return held
        attempts.append(_Attempt(held, missing, size_error))
    return min(attempts, key=lambda attempt: (attempt.missing_classes, attempt.size_error)).owners


def _draw(
    order: Sequence[Owner], counts: Mapping[Owner, Counts], totals: Counts, share: float
) -> tuple[set[Owner], Counts]:
    """Take owners in this order as long as they improve the held-out part. Return them and their counts."""
    held: set[Owner] = set()
    taken: Counts = Counter()
    wanted = share * totals.total()
    # Training keeps at least half of its intended share of each class.
    usual_limit = (1 + share) / 2
    classes = totals.keys() - {None}

    def take(is_wanted: Callable[[Counts], bool], *, limit: float = usual_limit) -> None:
        """Take the owners that are wanted, if less than `limit` of each class is then held out."""
        for owner in order:
            added = counts[owner]
            if owner in held or not is_wanted(added) or taken.total() + added.total() >= limit * totals.total():
                continue
            if all(taken[label] + count < limit * totals[label] for label, count in added.items() if label is not None):
                held.add(owner)
                taken.update(added)

    def evens_classes(added: Counts) -> bool:
        # Return whether the error sum((taken - share * total)² / total) over the classes would fall. The sum below is
        # half of its change when `count` is added to `taken`.
        return sum(count * ((taken[label] + count / 2) / totals[label] - share) for label, count in added.items()) < 0

    def adds_class(added: Counts) -> bool:
        return any(label in classes and label not in taken for label in added)

    def adds_class_within_twice_the_size(added: Counts) -> bool:
        return adds_class(added) and taken.total() + added.total() <= 2 * wanted

    def approaches_size(added: Counts) -> bool:
        # The size comes closer to the wanted one if less than half of the added examples overshoot it.
        return taken.total() + added.total() / 2 < wanted

    def is_essential(added: Counts) -> bool:
        # An evaluation needs an example, and two classes, even if the held-out part becomes large.
        if not held:
            return True
        return adds_class(added) and len(taken.keys() & classes) < 2

    # Each pass adds what the earlier ones have left missing: first the class mix, then absent classes, then the size,
    # and then the minimum for an evaluation. Only the last pass may leave training a single example of a class.
    take(evens_classes)
    take(adds_class_within_twice_the_size)
    take(approaches_size)
    take(is_essential)
    take(is_essential, limit=1)
    return held, taken


def _shuffled(owners: Iterable[Owner], generator: np.random.Generator) -> list[Owner]:
    """Return the owners in a random order that does not depend on the order of the rows."""
    by_name = sorted(owners, key=repr)
    return [by_name[index] for index in generator.permutation(len(by_name))]
