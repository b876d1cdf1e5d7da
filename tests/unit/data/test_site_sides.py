"""The rules by which a site divides its examples, keeps them on their sides, and compares versions of them."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
import pytest

from fedbus.data.dataset import ExampleEntry
from fedbus.data.example_groups import groups_of_persons
from fedbus.data.examples import Examples
from fedbus.data.person_counts import EACH_ROW, UNKNOWN, Persons
from fedbus.data.sites.content_keys import Keys
from fedbus.data.sites.known_sides import on_known_sides
from fedbus.data.sites.split import halves_by_person, shuffled_positions, side_keys, sides_by_content, sides_by_position
from fedbus.data.sites.split_rule import Split
from fedbus.data.sites.versions import differing_persons, person_keys

MIDDLE = 1 << 63


def keys_of(numbers: Sequence[int]) -> Keys:
    return np.array(numbers, np.uint64)


def listed(parts: Sequence[np.ndarray]) -> list[list[int]]:
    return [part.tolist() for part in parts]


def test_multiples_of_five_are_held_out_unless_nothing_would_be_left() -> None:
    assert listed(sides_by_content(keys_of([12, 10, 3, 5, 9]))) == [[2, 4, 0], [3, 1]]
    assert listed(sides_by_content(keys_of([10, 5]))) == [[1, 0], []]


def test_a_person_with_different_rows_gets_the_side_of_the_id() -> None:
    rows = [
        # The person, the key of the id, the key of the row, and the key of its side.
        (0, 100, 1, 100),
        (0, 100, 2, 100),
        # A single row and its copies keep their key.
        (1, 200, 3, 3),
        (2, 300, 4, 4),
        (2, 300, 4, 4),
        # Persons with the same id are told apart by their rows.
        (3, 400, 5, 411),
        (3, 400, 6, 411),
        (4, 400, 7, 415),
        (4, 400, 8, 415),
        # Rows that are equal by chance count on.
        *((UNKNOWN, 0, 50, side) for side in (50, 51, 52)),
    ]
    persons, ids, keys, sides = np.array(rows).T
    found = side_keys(keys_of(keys), keys == 50, groups_of_persons(persons), lambda at: keys_of(ids[at]))
    assert found.tolist() == sides.tolist()


def test_a_split_by_position_follows_its_examples_and_gives_copies_their_side() -> None:
    # By their keys, all of the first examples would be held out.
    first = [*range(5, 55, 5)]
    *trained, held, deleted = (first[position] for position in shuffled_positions(10))
    today = [*reversed(trained), held, held, trained[0], 101, 105]
    assert deleted not in today
    sides = [sorted(today[row] for row in side) for side in sides_by_position(keys_of(today), tuple(first))]
    assert sides == [sorted([*trained, trained[0], 101]), [held, held, 105]]


@pytest.mark.parametrize(("minimum", "first"), [(1, [0, 1, 2, 6]), (2, [0, 1, 2, 4, 6]), (9, [0, 1, 2, 4, 6])])
def test_a_half_takes_the_nearest_persons_until_it_has_the_minimum(minimum: int, first: list[int]) -> None:
    # A copy adds nothing to the key of its person, and a row without an id does not count.
    keys = keys_of([MIDDLE // 2, MIDDLE // 2, 2, MIDDLE + 30, MIDDLE + 10, MIDDLE + 20, 3, MIDDLE + 1])
    persons = Persons(np.array([0, 0, 0, 1, 2, 3, UNKNOWN, UNKNOWN]), most_rows=3)
    assert listed(halves_by_person(keys, persons, minimum)) == [first, sorted({*range(8)} - {*first})]


def examples(names: str) -> Examples:
    """Return examples such as "a1": the letter is the person, and the number is the content."""
    entries = [ExampleEntry(id=name, source="") for name in names.split()]
    values = np.array([[int(entry.id[1:])] for entry in entries], np.float32)
    return Examples(values, entries, persons=Persons(np.array([ord(entry.id[0]) for entry in entries]), most_rows=3))


def sides_after(split: Split, *versions: tuple[str, str]) -> list[str]:
    """Return the sides of the last version of the data, given those that each version would have by itself."""
    for training, held_out in versions:
        parts, split = on_known_sides(examples(training), examples(held_out), split)
    for part in parts:
        whole = examples(" ".join(entry.id for entry in part.entries))
        assert listed([part.values, part.persons.indices]) == listed([whole.values, whole.persons.indices])
    return [" ".join(sorted(entry.id for entry in part.entries)) for part in parts]


@pytest.mark.parametrize(
    ("later", "by_row", "by_person"),
    [
        ([("c3 d4 e5", "a1 f6")], ["a1 e5", "c3 d4 f6"], None),
        ([("b2 c3 c7", "a1 a8 d4")], ["a1 b2 c7", "a8 c3 d4"], ["a1 a8 b2", "c3 c7 d4"]),
        ([("b2", "a1 a3 d4")], ["a1 b2", "a3 d4"], ["a1 a3 b2", "d4"]),
        ([("b2 e5", "d4 f6"), ("b2 c3 f6", "a1 e5")], ["a1 b2 e5", "c3 f6"], None),
        ([("c3", "a1"), ("c3", "a1")], ["a1", "c3"], None),
    ],
    ids=["exchanged", "further visits", "training goes first", "absent in between", "moved twice"],
)
def test_an_example_returns_to_the_side_on_which_a_run_has_had_it(later, by_row, by_person) -> None:
    first = "a1 b2", "c3 d4"
    assert sides_after(Split(), first, *later) == by_row
    assert sides_after(Split(by_person=True), first, *later) == (by_person or by_row)


def test_equal_examples_that_a_run_has_had_on_both_sides_do_not_move() -> None:
    assert sides_after(Split(), ("a1 b2", "c1 d2"), ("a1 b2", "c1 d2")) == ["a1 b2", "c1 d2"]


@pytest.mark.parametrize(
    ("now", "with_persons", "without_persons"),
    [
        ("c5 b4 b3 a2 a1", 0, 0),
        ("x1 x2 y3 z4 z5", 0, 0),
        ("b3 b4 c5", 1, 1),
        ("a1 b3 c5", 2, 1),
        ("c5", 2, 2),
        ("a1 a2 b3 b4 c5 d6 d7 d8", 1, 1),
        ("a6 a2 b7 b4 c8", 3, 3),
        ("a1 a2 b3 b4 c5 c5", 1, 1),
        ("a1 b2 c3 d4 e5 f6", 1, 1),
    ],
)
def test_two_versions_differ_by_the_fewest_persons_that_explain_them(now, with_persons, without_persons) -> None:
    def version(names: str) -> tuple[Keys, Persons]:
        rows = examples(names)
        return keys_of([10 ** int(value) for value in rows.values.ravel()]), rows.persons

    before, persons = version("a1 a2 b3 b4 c5")
    assert differing_persons(before, person_keys(before, persons), *version(now)) == with_persons
    assert differing_persons(before, None, *version(now)) == without_persons


@pytest.mark.parametrize(("now", "rows"), [([2, 1, 1], 0), ([1, 2, 2], 1), ([2, 3, 4, 5], 3), ([2], 2), (7, 4), (2, 1)])
def test_an_edited_row_counts_once_and_a_table_without_the_columns_counts_by_its_length(now, rows: int) -> None:
    keys = now if isinstance(now, int) else keys_of(now)
    assert differing_persons(keys_of([1, 1, 2]), None, keys, EACH_ROW) == rows
