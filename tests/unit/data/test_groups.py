"""Copies and persons stay on one side of a split, and counts of persons agree with counting them one by one."""

from __future__ import annotations

import itertools
import math

import numpy as np
import pytest
from numpy.typing import NDArray

from fedbus.data.example_groups import (
    Related,
    copies_among,
    groups_of,
    groups_of_persons,
    in_groups_of,
    keep_their_label,
)
from fedbus.data.halves import first_half, order_for_halves, with_even_halves
from fedbus.data.owner_groups import choose_owners, counts_of, folds_of, owners_of, total_of
from fedbus.data.person_counts import EACH_ROW, UNKNOWN, Persons, has_many_repeats, joined_persons


def _groups(letters: str) -> NDArray[np.int64]:
    """Equal letters are a group, and a dot is alone."""
    return groups_of(None if letter == "." else letter for letter in letters)


def _persons_in(indices: NDArray[np.int64], most_rows: int) -> int:
    return max(len(set(indices) - {UNKNOWN}), math.ceil(list(indices).count(UNKNOWN) / most_rows))


@pytest.mark.parametrize("seed", range(6))
def test_rows_without_an_id_raise_a_count_only_if_the_known_persons_cannot_have_them(seed: int) -> None:
    generator = np.random.default_rng(seed)
    indices = np.where(generator.random(20) < seed / 6, UNKNOWN, generator.integers(0, 6, 20))
    codes = generator.integers(0, 3, 20)
    most_rows = 2 + seed % 2
    persons = Persons(indices, "id", most_rows)
    by_code = [_persons_in(indices[codes == code], most_rows) for code in range(4)]
    assert persons.counts(codes, 4).tolist() == by_code
    assert [persons.count(codes == code) for code in range(4)] == by_code
    assert persons[5:].total(15) == _persons_in(indices[5:], most_rows)
    assert joined_persons([persons[:7], persons[7:]]).counts(codes, 4).tolist() == by_code
    for start, minimum in itertools.product(range(20), (1, 2, 4)):
        ends = (end for end in range(start, 21) if _persons_in(indices[start:end], most_rows) >= minimum)
        assert persons.end_of_group(start, minimum) == next(ends, 21)


def test_rows_without_an_id_go_to_as_few_further_persons_as_possible() -> None:
    persons = Persons(np.array([UNKNOWN, 1, UNKNOWN, 0, UNKNOWN, 2]), "id", 2)
    assert persons.owners().tolist() == [3, 1, 3, 0, 4, 2]
    assert [persons.spread_over(rows).total(rows) for rows in (2, 4, 7, 9)] == [2, 2, 3, 3]
    assert groups_of_persons(np.array([5, UNKNOWN, 2, 5, UNKNOWN])).tolist() == [0, 1, 2, 0, 4]


def test_without_a_column_each_row_is_a_person() -> None:
    assert [EACH_ROW.count(np.array(rows)) for rows in ([True, False, True], [0, 4, 7])] == [2, 3]
    assert (EACH_ROW.total(7), EACH_ROW.end_of_group(3, 5)) == (7, 8)
    assert [has_many_repeats(200, persons) for persons in (198, 197)] == [False, True]


@pytest.mark.parametrize(
    ("persons", "copies", "joined"),
    [
        ("aabbcc.", ".x..x..", "aabbaa."),
        ("aabbcc.", ".xy.xy.", "aabbcc."),
        ("aabbcc" + "." * 54, ".xy.xy" + "." * 54, "aaaaaa" + "." * 54),
        ("aabbcc" + "." * 53, ".xy.xy" + "." * 53, "aabbcc" + "." * 53),
    ],
)
def test_copies_join_persons_unless_that_chains_too_many(persons: str, copies: str, joined: str) -> None:
    assert Related(_groups(copies), _groups(persons)).groups.tolist() == _groups(joined).tolist()


@pytest.mark.parametrize(
    ("copies", "rows", "sharing", "only_sure", "are_copies"),
    [
        (3, 10, (), False, True),
        (4, 39, (), False, False),
        (4, 40, (), False, True),
        # Independent columns would give 64 * 8/64 * 8/64 = 1 such row.
        (3, 64, (8, 8), False, False),
        (4, 64, (8, 8), False, True),
        (3, 64, (8, 7), False, True),
        (3, 64, (8, 7), True, False),
        (2, 128, (2, 3), True, True),
    ],
)
def test_equal_rows_are_copies_unless_they_are_usual_or_chance_explains_them(
    copies: int, rows: int, sharing: tuple[int, ...], only_sure: bool, are_copies: bool
) -> None:
    equal, *columns = (_groups(("a" * count).ljust(rows, ".")) for count in (copies, *sharing))
    assert np.array_equal(copies_among(equal, columns, only_sure=only_sure), equal if are_copies else range(rows))


def test_a_member_marks_its_whole_group() -> None:
    assert np.flatnonzero(in_groups_of(_groups("ab.ab."), [3, 5])).tolist() == [0, 3, 5]


@pytest.mark.parametrize(("pairs", "changed", "keep"), [(50, 0, True), (50, 8, True), (50, 11, False), (9, 0, False)])
def test_groups_keep_their_label_if_enough_of_them_show_it(pairs: int, changed: int, keep: bool) -> None:
    groups = np.tile(np.arange(pairs), 2)
    labels = groups.copy()
    labels[:changed] += pairs
    assert keep_their_label(groups, labels) == keep


@pytest.mark.parametrize(
    ("letters", "divided"), [("aaabbcc...", 0), ("aaaabbbccd.", 0), ("aa....", 0), ("aaabbbccc", 1), ("aaaaa.", 1)]
)
def test_the_halves_share_a_group_only_if_the_sizes_force_it(letters: str, divided: int) -> None:
    groups = _groups(letters)
    at_first = np.arange(len(groups)) % 2 == 1
    order = order_for_halves(groups, ["x"] * len(groups), at_first)
    assert sorted(order) == list(range(len(groups)))
    assert len(set(groups[order][at_first]) & set(groups[order][~at_first])) == divided
    if not divided:
        assert order_for_halves(
            _groups("".join(np.array([*letters])[order])), ["x"] * len(groups), at_first
        ).tolist() == sorted(order)


def test_each_half_gets_half_of_each_class() -> None:
    labels = np.array([*"xxyyxxyyxxxx"])
    is_first = first_half(_groups("aabbccddeeff"), labels.tolist())
    assert sorted(labels[is_first]) == [*"xxxxyy"]


@pytest.mark.parametrize(
    ("persons", "labels", "kept"),
    [
        ("aaabbbcccddd", "xxxxxxxxxyyy", "abcd"),
        ("aaabbbcccdddeee", "yyyxxxxxxxxxzzz", "acde"),
        ("aaabbbcccdddeee", "vvvwwwxxxyyyzzz", "abcde"),
        ("aaabbbccc", "xxxxxxxxx", "abc"),
    ],
)
def test_a_person_returns_to_training_for_even_halves_unless_a_class_or_a_quarter_would_go(
    persons: str, labels: str, kept: str
) -> None:
    held_out = list(range(2, 2 + len(persons)))
    indices = with_even_halves(held_out, _groups(".." + persons), [*"xx", *labels])
    assert indices == [index for index in held_out if persons[index - 2] in kept]


def test_tiny_classes_count_only_if_most_examples_are_in_them() -> None:
    assert owners_of(["ann", None, "ann", None]) == ["ann", 1, "ann", 3]
    assert counts_of("aabbbb", "xyxxyz") == {"a": {"x": 1, None: 1}, "b": {"x": 2, None: 2}}
    assert counts_of("aabbbbb", "xyxxyzz") == {"a": {"x": 1, "y": 1}, "b": {"x": 2, "y": 1, "z": 2}}


@pytest.mark.parametrize("seed", range(3))
def test_held_out_owners_and_folds_have_the_class_mix_whatever_the_order_of_rows(seed: int) -> None:
    owners = [owner for owner in range(12) for _ in range(3 if owner < 8 else 2)]
    labels = ["x" if owner < 8 else "y" for owner in owners]
    counts = counts_of(owners, labels)
    held, folds = choose_owners(counts, 0.25, seed), folds_of(counts, 4, seed)
    assert [total_of(counts[owner] for owner in part) for part in (held, *folds)] == [{"x": 6, "y": 2}] * 5
    backwards = counts_of(owners[::-1], labels[::-1])
    assert (choose_owners(backwards, 0.25, seed), folds_of(backwards, 4, seed)) == (held, folds)
    assert folds_of(counts, 4, seed + 1) != folds


def test_the_only_owner_of_a_class_is_never_held_out() -> None:
    assert choose_owners(counts_of("aaabbb", "xxxyyy"), 0.5, 0) == set()
    assert choose_owners(counts_of("aaabbbbc", "xxxyyyyy"), 0.5, 0) == {"c"}
