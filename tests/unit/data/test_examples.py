"""Examples keep their rows together, and are scaled and given classes by the first part."""

from __future__ import annotations

from dataclasses import replace

import numpy as np
import pytest

from fedbus.data.dataset import ExampleEntry, SkippedEntry
from fedbus.data.errors import PreparationError
from fedbus.data.examples import MAX_RANGE_RATIO, Examples, standardise, with_classes
from fedbus.data.person_counts import Persons
from fedbus.data.tables.schema import Scaling
from fedbus.data.tables.series import MIN_SERIES


def _examples(rows: list, columns: tuple[str, ...] = (), labels: tuple[str | None, ...] = ()) -> Examples:
    entries = [
        ExampleEntry(id=str(row), source="rows", label=label) for row, label in enumerate(labels or [None] * len(rows))
    ]
    return Examples(np.array(rows, np.float32), entries, columns=columns)


def test_parts_take_values_entries_and_persons_alike_and_only_the_first_lists_skipped_rows() -> None:
    skipped = (SkippedEntry(source="row 4", reason="empty"),)
    whole = replace(_examples([[0], [10], [20]]), persons=Persons(np.array([5, 6, 7])), skipped=skipped)
    assert [
        (part.values.tolist(), [entry.id for entry in part.entries], part.persons.indices.tolist(), part.skipped)
        for part in whole.divided([[2, 0], [1]])
    ] == [([[20], [0]], ["2", "0"], [7, 5], skipped), ([[10]], ["1"], [6], ())]


def test_an_earlier_scaling_counts_by_name_and_the_first_part_decides_the_rest() -> None:
    names = ("known", "new", "constant")
    earlier = Scaling(mean=(9, 1), deviation=(9, 4), columns=("gone", "known"))
    parts = standardise([_examples([[5, 2, 0.1], [9, 8, 0.1]], names), _examples([[13, 20, 2.1]], names)], earlier)
    np.testing.assert_allclose(
        np.concatenate([part.values for part in parts]), [[1, -1, 0], [2, 1, 0], [3, 5, 2]], atol=1e-6
    )


@pytest.mark.parametrize(
    ("count", "largest", "is_shared"),
    [
        (MIN_SERIES, -2 * MAX_RANGE_RATIO, True),
        (MIN_SERIES, -2 * MAX_RANGE_RATIO - 1, False),
        (MIN_SERIES - 1, 3, False),
    ],
)
def test_a_long_series_of_similar_columns_shares_one_scale(count: int, largest: int, is_shared: bool) -> None:
    rows = np.array([[0] * count, [2] * (count - 1) + [largest]])
    (scaled,) = standardise([_examples(rows, tuple(f"pixel{number}" for number in range(count)))])
    axis = None if is_shared else 0
    np.testing.assert_allclose(scaled.values, (rows - rows.mean(axis)) / rows.std(axis), rtol=1e-6)


def test_classes_are_the_given_ones_or_those_of_a_part_or_all_labels() -> None:
    first, second = _examples([[0], [0]], labels=("10", None)), _examples([[0]], labels=("9",))
    with_own = replace(second, classes=("10", "8", "9"))
    for parts, given, expected in (
        ([first, second], None, ("9", "10")),
        ([first, with_own], None, ("10", "8", "9")),
        ([first, with_own], ["9", "7", "10"], ("9", "7", "10")),
    ):
        assert [part.classes for part in with_classes(parts, given)] == [expected] * 2
    with pytest.raises(PreparationError, match="9"):
        with_classes([first, second], ["10", "8"])
