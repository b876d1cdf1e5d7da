"""Decide which examples a site holds out for evaluation.

An example's side follows from its key, or from the id of its person. So the others keep their sides when one is added,
changed or deleted. Earlier versions of fedbus chose by position in the file. A model that was trained then keeps that
split, or it would be scored on its own training examples.
"""

from __future__ import annotations

import re
from collections import defaultdict, deque
from collections.abc import Callable
from itertools import compress

import numpy as np
from numpy.typing import NDArray

from fedbus.data.example_groups import (
    Groups,
    Related,
    are_equal_by_chance,
    groups_of_numbers,
    groups_of_persons,
    in_groups_of,
    sizes_of,
)
from fedbus.data.formats.text_files import Texts
from fedbus.data.person_counts import UNKNOWN, Persons
from fedbus.data.preparing.text_windows import hold_out_ends
from fedbus.data.sites.content_keys import Keys, text_keys
from fedbus.data.sites.split_rule import Split
from fedbus.data.split_defaults import HELD_OUT_SHARE

Rows = NDArray[np.int64]
FIFTH = 5
"""One example in this many is held out."""
_MIDDLE_KEY = np.uint64(1 << 63)
_PASSAGE_ENDS = (re.compile(r"(?<=\n\n)(?!\n)"), re.compile(r"(?<=\n)"))
"""The ends of paragraphs, and those of lines."""
_FEWEST_PASSAGES = 50
"""With fewer different passages, chance would too often hold out none, or most of the text."""


def sides_by_content(keys: Keys) -> tuple[Rows, Rows]:
    """Return the indices for training and the held-out ones, in the order of their keys.

    Very small data may have no held-out example. If chance would hold out all examples, all are for training instead.
    """
    order = np.argsort(keys, kind="stable")
    is_held_out = are_held_out(keys[order])
    if is_held_out.all():
        return order, order[:0]
    return order[~is_held_out], order[is_held_out]


def are_held_out(keys: Keys) -> NDArray[np.bool]:
    """Return which examples are held out. Keys are uniformly distributed, so one in five is a multiple of five."""
    return np.asarray(keys % np.uint64(FIFTH) == 0)


def side_keys(keys: Keys, by_chance: NDArray[np.bool], persons: Groups, ids: Callable[[Rows], Keys]) -> Keys:
    """Return keys that put each person on one side, and that hold out a fifth of the rows that are equal `by_chance`.

    `ids` returns the keys of the ids in some rows.
    """
    sides = np.where(by_chance, keys + _occurrences(keys), keys) if by_chance.any() else keys
    # A person with only copies of one row keeps its key, and so stays with further copies.
    needs_id = in_groups_of(persons, sides != sides[persons])
    first_rows = np.unique(persons[needs_id])
    if not len(first_rows):
        return sides
    of_persons = np.zeros(len(keys), np.uint64)
    np.add.at(of_persons, persons, keys)
    # Numbers that begin again in each household do not tell persons apart, so the sum of their rows has to.
    id_keys = ids(first_rows)
    is_unique = sizes_of(groups_of_numbers(id_keys)) == 1
    of_persons[first_rows] = np.where(is_unique, id_keys, of_persons[first_rows] + id_keys)
    return np.where(needs_id, of_persons[persons], sides)


def _keys_for_halves(keys: Keys) -> Keys:
    """Return the keys for `halves_by_content`. If few examples make up much of the data, both halves get of each."""
    if not are_equal_by_chance(groups_of_numbers(keys)).any():
        return keys
    return keys + _MIDDLE_KEY * _occurrences(keys)


def _occurrences(keys: Keys) -> Keys:
    """Return how many earlier keys equal each key."""
    order = np.argsort(keys, kind="stable")
    earlier = np.empty(len(keys), np.uint64)
    earlier[order] = np.arange(len(keys)) - np.searchsorted(keys[order], keys[order])
    return earlier


def shuffled_positions(count: int) -> Rows:
    """Return the order in which earlier versions took the examples. They held out the last fifth of it."""
    # Unlike numpy's permutations, the raw numbers are the same in each version of numpy.
    return np.argsort(np.random.PCG64(1).random_raw(count), kind="stable")


def sides_by_position(keys: Keys, first_keys: tuple[int, ...]) -> tuple[Rows, Rows]:
    """Return the indices for training and the held-out ones, as an earlier version chose them among ``first_keys``.

    ``first_keys`` are the keys in the order of the file when it was first read, and ``keys`` are those of today. The
    first examples keep their sides wherever they are now. A new example gets the side of an equal one, or else the
    side that its key gives it.
    """
    rows_by_key = defaultdict[int, deque[int]](deque)
    for row, key in enumerate(keys.tolist()):
        rows_by_key[key].append(row)
    # Find today's row of each of the first examples, or None if it was deleted. Equal examples are matched in order.
    current_rows = [rows_by_key[key].popleft() if rows_by_key[key] else None for key in first_keys]

    # Repeat the earlier split. A side is one of the two lists, so appending to it assigns a row.
    training_count = len(first_keys) - len(first_keys) // FIFTH
    training: list[int] = []
    held_out: list[int] = []
    side_by_key: dict[int, list[int]] = {}
    for rank, position in enumerate(shuffled_positions(len(first_keys)).tolist()):
        side = training if rank < training_count else held_out
        side_by_key.setdefault(first_keys[position], side)
        if (current := current_rows[position]) is not None:
            side.append(current)

    # Only the rows that were added since then are left in `rows_by_key`.
    is_held_out = are_held_out(keys)
    for key, new_rows in sorted(rows_by_key.items()):
        for row in new_rows:
            side_by_content = held_out if is_held_out[row] else training
            side_by_key.get(key, side_by_content).append(row)
    return np.array(training, np.int64), np.array(held_out, np.int64)


def halves_by_content(keys: Keys, min_count: int) -> tuple[Rows, Rows]:
    """Divide held-out examples into the selection half and the report half.

    Return the indices of both. Keys below the middle of their range form the first half. If a half would have fewer
    than ``min_count`` examples, it takes those with the nearest keys from the other half.
    """
    fewest = min(min_count, len(keys) // 2)
    cut = int(np.clip(np.count_nonzero(keys < _MIDDLE_KEY), fewest, len(keys) - fewest))
    order = np.argsort(keys, kind="stable")
    return np.sort(order[:cut]), np.sort(order[cut:])


def halves_by_person(keys: Keys, persons: Persons, min_count: int) -> tuple[Rows, Rows]:
    """Return `halves_by_content` that share no person and no copy. The minimum counts persons."""
    keys = _keys_for_halves(keys)
    if persons.indices is None:
        groups = groups_of_numbers(keys)
        is_counted = np.ones(len(keys), bool)
    else:
        groups = Related(groups_of_numbers(keys), groups_of_persons(persons.indices)).groups
        is_counted = persons.indices != UNKNOWN
    # A group's key is the sum of its distinct keys, so a further copy moves nothing.
    first_rows, distinct_keys = np.unique(np.stack([groups.astype(np.uint64), keys]), axis=1)
    of_groups = np.zeros(len(keys), np.uint64)
    np.add.at(of_groups, first_rows.astype(np.int64), distinct_keys)
    is_first = of_groups < _MIDDLE_KEY
    counted = np.unique(groups[is_counted])
    first, second = halves_by_content(of_groups[counted], min_count)
    is_first[counted[first]] = True
    is_first[counted[second]] = False
    return np.flatnonzero(is_first[groups]), np.flatnonzero(~is_first[groups])


def divide_texts(texts: Texts, split: Split) -> tuple[Texts, Texts]:
    """Return running texts for training and held-out ones, each by user.

    Paragraphs are held out by their keys, or lines if there are too few paragraphs. If lines are too few as well, or
    if the split of an earlier version applies (``by_position``), the last fifth of each text is held out.
    """
    if not split.by_position:
        for ends in _PASSAGE_ENDS:
            passages = {user: ends.split(text) for user, text in texts.items()}
            if len({passage for found in passages.values() for passage in found}) >= _FEWEST_PASSAGES:
                return _divide_passages(passages)
    return hold_out_ends(texts, HELD_OUT_SHARE)


def _divide_passages(passages_by_user: dict[str, list[str]]) -> tuple[Texts, Texts]:
    training: dict[str, str] = {}
    held_out: dict[str, str] = {}
    for user, passages in passages_by_user.items():
        is_held_out = are_held_out(text_keys(passages))
        training[user] = "".join(compress(passages, ~is_held_out))
        held_out[user] = "".join(compress(passages, is_held_out))
    return training, held_out
