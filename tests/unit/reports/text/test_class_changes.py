"""A report lists worsened classes as clearly as improved ones."""

from __future__ import annotations

import pytest

from fedbus.reports.content import ClassReport
from fedbus.reports.text.class_changes import both_sides, sides_in_a_line


def classes_of(**changes: int | None) -> list[ClassReport]:
    """Return classes whose accuracy changes from 50 % by these percentage points, or ``None`` for no examples."""
    return [
        ClassReport(name=name, images=0, base=None, final=None)
        if points is None
        else ClassReport(name=name, images=100_000, base=0.5, final=(50 + points) / 100)
        for name, points in changes.items()
    ]


def test_both_sides_are_sorted_by_change_without_unchanged_classes() -> None:
    sides = both_sides(classes_of(coat=0, boot=-5, bag=40, hat=None, sandal=-14, sneaker=50))
    assert [change.name for change in sides.better] == ["sneaker", "bag"]
    assert [change.name for change in sides.worse] == ["sandal", "boot"]


@pytest.mark.parametrize(
    ("changed", "line"),
    [
        ({"sneaker": 50, "bag": 40, "sandal": -14}, "better: sneaker +50, bag +40; clearly worse: sandal -14"),
        (
            {"a": 3, "b": 2, "c": 1, "d": -1, "e": -2, "f": -3},
            "better: a +3, b +2, 1 more; clearly worse: f -3, e -2, 1 more",
        ),
        ({"bag": 40}, "better: bag +40; clearly worse: none"),
        ({"tench, Tinca tinca": -2, ",": 1}, 'better: "," +1; clearly worse: tench -2'),
    ],
)
def test_a_line_names_the_largest_changes_of_both_sides(changed: dict[str, int], line: str) -> None:
    assert sides_in_a_line(classes_of(**changed)) == f"accuracy by class (points), clearly {line}"


def test_a_class_with_few_examples_gets_their_numbers() -> None:
    assert "chow from 0 to 59 of 59;" in sides_in_a_line([ClassReport(name="chow", images=59, base=0, final=1)])


def test_a_change_of_less_than_one_point_is_not_rounded_to_zero() -> None:
    assert "worse: bag -0.4" in sides_in_a_line([ClassReport(name="bag", images=200_000, base=0.504, final=0.5)])


def test_a_class_that_differs_by_chance_is_not_named() -> None:
    dress = ClassReport(name="dress", images=200, base=0.8, final=0.77)
    assert sides_in_a_line([dress]) == "accuracy by class: no clear change"
