"""A report shows the most frequent classes by short names, and a baseline for uneven classes."""

from __future__ import annotations

import pytest

from fedbus.data.tokens import BYTES
from fedbus.tools.analysis.report.class_text import (
    MAX_CLASSES,
    baseline_in_words,
    most_frequent,
    quoted_name,
    shown_name,
)
from fedbus.tools.analysis.report.content import ClassReport


def classes_with(*images: int) -> list[ClassReport]:
    """Return classes "class 0", "class 1" and so on, with these numbers of held-out examples."""
    return [
        ClassReport(name=f"class {index}", images=count, base=None, final=None) for index, count in enumerate(images)
    ]


@pytest.mark.parametrize(
    ("images", "share"),
    [
        ((76, 20, 4), "76.0%"),
        ((40, 30, 30), "40.0%"),
        ((39, 31, 30), None),
        ((10, 10, 0, 0), None),
        ((0, 7), "100.0%"),
        ((0, 0), None),
        ((), None),
    ],
)
def test_with_uneven_classes_the_accuracy_of_the_most_frequent_class_is_given(
    images: tuple[int, ...], share: str | None
) -> None:
    name = f"class {images.index(max(images))}" if share else ""
    sentence = f"For comparison: a model that always predicts {name} would have an accuracy of {share}."
    assert baseline_in_words(classes_with(*images)) == (sentence if share else "")


def test_only_the_most_frequent_classes_that_occur_are_shown() -> None:
    assert most_frequent([0, 3, 0, 1]) == [1, 3]
    counts = [*range(MAX_CLASSES + 1, 0, -1), 100]
    assert most_frequent(counts) == [*range(MAX_CLASSES - 1), MAX_CLASSES + 1]


def test_invisible_bytes_are_spelled_out() -> None:
    assert [shown_name(BYTES[ord(char)]) for char in " \n\t\ra,"] == [
        *("space", "line feed", "tab", "carriage return", "a", ",")
    ]


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("ankle boot", "ankle boot"),
        ("severe; acute", '"severe; acute"'),
        ("tench, Tinca tinca", "tench"),
        ("7", '"7"'),
        ("-", '"-"'),
    ],
)
def test_a_name_that_could_be_read_as_part_of_the_sentence_is_quoted(name: str, expected: str) -> None:
    assert quoted_name(name) == expected
