"""Divide a test set into halves that share no group. One half chooses a run's round, and the other measures it."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

import numpy as np
from numpy.typing import NDArray

from fedbus.data.example_groups import Groups, groups_of_numbers, sizes_of

Mask = NDArray[np.bool]
Labels = Sequence[str | None]
_MOST_RETURNED = 0.25
"""Share of the test set that may go back to the training, so that the rest can be halved."""


def first_half(groups: Groups, labels: Labels, start: Mask | None = None) -> Mask:
    """Return which examples form the first half. That has n // 2 of them, if whole groups can add up to that many.

    Examples that are alone keep their half of `start` where they can.
    """
    firsts, group_of, sizes = np.unique(groups, return_inverse=True, return_counts=True)
    counts = Counter(labels)
    classes = [labels[first] or "" for first in firsts.tolist()]
    # The groups of each class take turns. Those of frequent classes come first, and so are exchanged first.
    ranks = [(-counts[label or None], label, -size) for label, size in zip(classes, sizes.tolist(), strict=True)]
    order = np.array(sorted(range(len(firsts)), key=ranks.__getitem__))
    is_first = np.zeros(len(firsts), bool) if start is None else start[firsts]
    taking_turns = order if start is None else order[sizes[order] > 1]
    is_first[taking_turns] = np.arange(len(taking_turns)) % 2 == 1
    is_first[order] = balanced(sizes[order], is_first[order], len(groups) // 2)
    return is_first[group_of]


def balanced(sizes: NDArray[np.intp], is_first: Mask, wanted: int) -> Mask:
    """Move a group or exchange two, for as long as that brings the first of two parts closer to the wanted size."""
    # An empty group in each part turns a move into an exchange.
    sizes = np.append(sizes, [0, 0])
    is_first = np.append(is_first, [True, False])
    while surplus := sizes[is_first].sum() - wanted:
        leaving, entering = np.unique(sizes[is_first]), np.unique(sizes[~is_first])
        remaining = np.abs(surplus - (leaving[:, None] - entering))
        if remaining.min() >= abs(surplus):
            break
        row, column = np.unravel_index(remaining.argmin(), remaining.shape)
        pair = np.argmax(is_first & (sizes == leaving[row])), np.argmax(~is_first & (sizes == entering[column]))
        is_first[[*pair]] = False, True
        is_first[-2:] = True, False
    return is_first[:-2]


def with_even_halves(held_out: list[int], groups: Groups, labels: Labels) -> list[int]:
    """Return the held-out indices without the last groups, if only then whole groups can make up half of them.

    That is so for 15 persons with 12 rows each. No class loses its last example.
    """
    kept = held_out
    while len(kept) >= (1 - _MOST_RETURNED) * len(held_out):
        kept_labels = [labels[index] for index in kept]
        kept_groups = groups_of_numbers(groups[kept])
        if first_half(kept_groups, kept_labels).sum() == len(kept) // 2:
            return kept if {*kept_labels} == {labels[index] for index in held_out} else held_out
        counts = Counter(kept_labels)
        sizes = sizes_of(kept_groups)
        spare = max(range(len(kept)), key=lambda position: (counts[kept_labels[position]], sizes[position]))
        kept = [index for index in kept if groups[index] != groups[kept[spare]]]
    return held_out


def order_for_halves(groups: Groups, labels: Labels, at_first: Mask) -> NDArray[np.intp]:
    """Return an order of the examples in which whole groups fill the positions `at_first`, which are n // 2.

    If their sizes rule that out, a single group is in both halves. Few examples move if few are in groups.
    """
    order = np.arange(len(groups))
    if np.array_equal(at_first, at_first[groups]):
        return order
    is_first = first_half(groups, labels, at_first)
    surplus = int(is_first.sum() - at_first.sum())
    larger_half = np.flatnonzero(is_first == (surplus > 0))
    by_group = larger_half[np.lexsort((groups[larger_half], -sizes_of(groups)[larger_half]))]
    is_first[by_group[: abs(surplus)]] = surplus < 0
    leaving = np.flatnonzero(at_first & ~is_first)
    entering = np.flatnonzero(~at_first & is_first)
    order[leaving] = entering
    order[entering] = leaving
    return order
