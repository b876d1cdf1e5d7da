"""A report shows the most frequent classes by short names, and a baseline for uneven classes."""

from __future__ import annotations

import numpy as np
import pytest

from fedbus.agents.core.learning.evaluation import EvaluationDetails, details_of
from fedbus.agents.core.learning.scores import class_scores, halves_of, scores
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.views.result import RunResult
from fedbus.data.tokens import BYTES
from fedbus.reports.text.classes import MAX_CLASSES, baseline_in_words, most_frequent, quoted_name, shown_name

RESULT = RunResult(round=2, measure="accuracy", score=Score(), base=None, examples=1, is_independent=False, change=None)


def details_with(*images: int) -> EvaluationDetails:
    """Return details of "class 0", "class 1" and so on, with these numbers of held-out examples."""
    by_class = class_scores(np.diag(images).tolist())
    names = tuple(f"class {index}" for index in range(len(images)))
    return EvaluationDetails(classes=names, base=by_class, updated=by_class)


@pytest.mark.parametrize(
    ("images", "share"),
    [
        ((76, 20, 4), "76.0%"),
        ((40, 30, 30), "40.0%"),
        ((39, 31, 30), None),
        ((10, 10, 0, 0), None),
        ((0, 7), "100.0%"),
        ((0, 0), None),
    ],
)
def test_with_uneven_classes_the_accuracy_of_the_most_frequent_class_is_given(
    images: tuple[int, ...], share: str | None
) -> None:
    name = f"class {images.index(max(images))}" if share else ""
    sentence = f"For comparison: a model that always predicts {name} would have an accuracy of {share}."
    assert baseline_in_words(RESULT, details_with(*images)) == (sentence if share else "")


def test_the_baseline_of_a_chosen_round_rests_on_the_test_split_like_its_score() -> None:
    selection, report = halves_of(40)
    labels = np.zeros(40, np.int64)
    labels[selection[:10]] = labels[report[:2]] = 1
    guess = scores(np.tile(np.float32([1, 0]), (40, 1)), labels)
    details = details_of(("no", "yes"), guess, guess)
    chosen = RESULT.model_copy(update={"is_independent": True})

    assert guess.halves.report.accuracy == 0.9
    assert baseline_in_words(chosen, details).endswith("of 90.0% on the test split.")
    assert baseline_in_words(RESULT, details).endswith("of 70.0%.")
    assert baseline_in_words(chosen, details.model_copy(update={"report_counts": None})) == ""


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
