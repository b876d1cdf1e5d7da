"""The order of declared classes, and the ranges of numbers that a build takes."""

from __future__ import annotations

import math
from enum import Enum

import numpy as np
import pytest

from fedbus.artifacts.class_settings import head_classes
from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.options import BuildOptions, check_options
from fedbus.artifacts.sources.declared_values import class_names, decimal_numbers, whole_number


@pytest.mark.parametrize(
    ("value", "classes"),
    [
        (np.int64(3), 3),
        (np.array([3]), ("3",)),
        (np.array([2.0, 0.5]), ("2", "0.5")),
        ([True, False, True], ("True", "False", "True")),
        ({"1": "cat", "0": "dog"}, ("dog", "cat")),
        ({"cat": 1, "dog": 0}, ("dog", "cat")),
        (Enum("Pet", {"DOG": "dog", "CAT": 0}), ("dog", "CAT")),
    ],
)
def test_classes_are_in_the_order_of_the_outputs(value: object, classes: object) -> None:
    assert class_names(value) == classes


@pytest.mark.parametrize(
    "value", ["cat", True, 2.5, -1, {"a", "b"}, {1: "a", 2: "b"}, ["a", None], [1, math.nan], np.array([0, 1, 0])]
)
def test_classes_without_a_clear_order_or_name_are_refused(value: object) -> None:
    with pytest.raises(ExportError):
        class_names(value)


def test_numbers_of_any_library_are_taken_within_their_range() -> None:
    assert [whole_number(value, "n", least=2, most=5) for value in (2, (3,), 4.0, np.array(5))] == [2, 3, 4, 5]
    assert [decimal_numbers(value, "mean") for value in (np.float32(0.5), np.array([0, 0.25]))] == [0.5, (0, 0.25)]
    for value in (1, 6, 2.5, "3", (3, 3), math.inf):
        with pytest.raises(ExportError):
            whole_number(value, "n", least=2, most=5)
    for value in ([], [0.5, "a"], "0.5", True):
        with pytest.raises(ExportError):
            decimal_numbers(value, "mean")


@pytest.mark.parametrize("classes", [["only"], ["cat", " "]])
def test_a_head_needs_two_named_classes(classes: list[str]) -> None:
    assert len(set(head_classes(["cat", "cat"]))) == 2
    with pytest.raises(ExportError):
        head_classes(classes)


@pytest.mark.parametrize(
    ("name", "valid", "invalid"),
    [
        ("label_smoothing", [0, 0.99], [-0.01, 1]),
        *((name, [1e-9, 50], [0, math.inf]) for name in ("learning_rate", "clip_norm")),
        *((name, [0, 50], [-1e-9, math.inf]) for name in ("weight_decay", "proximal")),
    ],
)
def test_each_option_has_its_range(name: str, valid: list[float], invalid: list[float]) -> None:
    for value in valid:
        check_options(BuildOptions("head", **{name: value}))
    for value in (*invalid, math.nan):
        with pytest.raises(ExportError):
            check_options(BuildOptions("head", **{name: value}))
