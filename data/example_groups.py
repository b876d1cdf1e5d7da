"""Find the examples that belong on one side of a split: copies of each other, and those of one person.

Equal rows are not always copies. A table of class, sex and age group has few possible rows, which different persons
share by chance. New rows will equal training rows too, so a test set without them would be skewed.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Sequence
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.data.person_counts import UNKNOWN

Groups = NDArray[np.int64]
"""For each example, the index of the first example of its group."""
_LARGEST_SHARE = 0.1
"""A larger group would skew either side. So frequent an example is a usual one, such as the message "ok"."""
_LARGEST_SMALL_GROUP = 3
"""Groups of up to this size fit either side, however few examples there are."""
_TIMES_CHANCE = 3
"""Equal rows are copies if they are this many times as frequent as independent columns would make them."""
_UNLIKELY = 0.05
"""Equal rows are surely copies if chance would give fewer than this many of them."""
FEWEST_MISMATCHES = 10
"""Labels can agree beyond chance only if chance would make at least this many pairs differ."""
_RARE_CHANGES = 0.2
"""Groups keep their label if it differs within them at most this many times as often as by chance."""


class Related(NamedTuple):
    """The copies among some examples, and their persons with the column that names them, if any does."""

    copies: Groups
    persons: Groups | None = None
    column: str = ""

    @property
    def groups(self) -> Groups:
        """The groups of examples that share a person or are copies. Copies must not chain many persons together."""
        if self.persons is None:
            return self.copies
        both = _joined(self.persons, self.copies)
        largest_person = int(sizes_of(self.persons).max())
        is_chained = sizes_of(both).max() > max(2 * largest_person, _LARGEST_SHARE * len(both))
        return self.persons if is_chained else both


def groups_of(keys: Iterable[Hashable]) -> Groups:
    """Return the groups of equal keys. An example whose key is None stays alone."""
    first: dict[Hashable, int] = {}
    indices = (index if key is None else first.setdefault(key, index) for index, key in enumerate(keys))
    return np.fromiter(indices, np.int64)


def groups_of_numbers(numbers: NDArray[Any]) -> Groups:
    """Return the groups of equal numbers, much faster than `groups_of`."""
    _, first, inverse = np.unique(numbers, return_index=True, return_inverse=True)
    return first[inverse].astype(np.int64)


def groups_of_persons(indices: NDArray[np.int64]) -> Groups:
    """Return the groups of `Persons.indices`. An example without an id stays alone."""
    return np.where(indices == UNKNOWN, np.arange(len(indices)), groups_of_numbers(indices))


def equal_examples(values: NDArray[Any]) -> Groups:
    """Return the groups of equal examples [n, ...]."""
    # Keeping only a hash of each example saves a copy of them all.
    return groups_of(hash(example.tobytes()) for example in values)


def sizes_of(groups: Groups) -> NDArray[np.intp]:
    """Return the size of each example's group."""
    return np.bincount(groups)[groups]


def copies_among(equal: Groups, columns: Iterable[Groups] = (), *, only_sure: bool = False) -> Groups:
    """Return the groups of `equal` examples without those that are equal by chance. See `are_equal_by_chance`."""
    by_chance = are_equal_by_chance(equal, columns, only_sure=only_sure)
    return np.where(by_chance, np.arange(len(equal)), equal)


def are_equal_by_chance(equal: Groups, columns: Iterable[Groups] = (), *, only_sure: bool = False) -> NDArray[np.bool]:
    """Return which examples equal others without being copies.

    `columns` has the groups of equal cells of each column, if the examples are rows. It is read only as far as needed.
    Keeping a doubtful pair together does no harm, but a caller that removes copies asks for `only_sure` ones.
    """
    sizes = sizes_of(equal)
    is_usual = sizes > max(_LARGEST_SMALL_GROUP, _LARGEST_SHARE * len(equal))
    repeated = np.flatnonzero(sizes > 1)
    if not len(repeated):
        return is_usual
    # How many rows would equal each repeated one, if the columns were independent.
    expected = np.full(len(repeated), float(len(equal)))
    is_plausible = np.zeros(len(repeated), bool)
    for cells in columns:
        expected *= sizes_of(cells)[repeated] / len(equal)
        is_likely = expected >= (_UNLIKELY if only_sure else 1)
        is_plausible = is_likely & (sizes[repeated] <= _TIMES_CHANCE * np.maximum(expected, 1))
        if not is_plausible.any():
            break
    is_usual[repeated] |= is_plausible
    return is_usual


def in_groups_of(groups: Groups, members: Sequence[int] | NDArray[Any] | slice) -> NDArray[np.bool]:
    """Return which examples share a group with one of the `members`."""
    is_marked = np.zeros(len(groups), bool)
    is_marked[groups[members]] = True
    return is_marked[groups]


def keep_their_label(groups: Groups, labels: NDArray[Any]) -> bool:
    """Return whether the groups differ in their labels, and nearly each has only one."""
    is_later = groups != np.arange(len(groups))
    own = labels[is_later]
    of_first = labels[groups[is_later]]
    by_chance = np.count_nonzero(own != np.random.default_rng(0).permutation(of_first))
    return bool(by_chance >= FEWEST_MISMATCHES and np.count_nonzero(own != of_first) <= _RARE_CHANGES * by_chance)


def _joined(first: Groups, second: Groups) -> Groups:
    """Return the smallest groups that contain those of both arguments."""
    joined = first
    while True:
        before = joined
        for groups in (second, first):
            lowest = np.arange(len(groups))
            np.minimum.at(lowest, groups, joined)
            joined = lowest[groups]
        # Following each example's pointer halves the steps along a chain.
        joined = joined[joined]
        if np.array_equal(joined, before):
            return joined
