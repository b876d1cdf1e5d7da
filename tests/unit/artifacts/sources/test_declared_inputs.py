"""The description of a model takes numbers and names of any library, and refuses others where they are given."""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum
from typing import Any

import numpy as np
import pytest
import torch

from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.sources.declared_model import Images, Model, Text, Vectors, declared_input
from fedbus.data.dataset import ExampleFormat

LABELS = np.array([0, 1, 2, 1])


class Animal(Enum):
    CAT = 1
    DOG = 2


@pytest.mark.parametrize(
    ("given", "classes"),
    [
        (LABELS.max() + 1, 3),
        (torch.tensor(3), 3),
        (3.0, 3),
        (np.unique(LABELS.astype(float)), ("0", "1", "2")),
        (np.unique(LABELS > 1), ("False", "True")),
        ([1, 2], ("1", "2")),
        ({1: "b", 0: "a"}, ("a", "b")),
        ({"b": 1, "a": 0}, ("a", "b")),
        (Animal, ("CAT", "DOG")),
    ],
)
def test_classes_are_a_number_or_names_of_any_library(given: Any, classes: object) -> None:
    model = Model(torch.nn.Linear(4, 3), Vectors(4), given, licence=None)  # type: ignore[arg-type]
    assert (model.classes, model.licence) == (classes, "unknown")


def test_sizes_and_statistics_are_numbers_of_any_library() -> None:
    images = Images(np.array([20, 30]), np.int64(3), mean=np.array([0.5, 0.25, 0]), std=torch.tensor([0.5]))  # type: ignore[arg-type]
    assert images == Images((20, 30), 3, (0.5, 0.25, 0.0), 0.5)
    assert images.spec(architecture="", classes=("a", "b"), parameters_total=1, licence="").std == (0.5,) * 3
    assert Vectors(np.zeros((9, 5)).shape[1:]) == Vectors(5)  # type: ignore[arg-type]
    assert (Images((28, 28)).size, Images(28.0).size) == (28, 28)  # type: ignore[arg-type]


@pytest.mark.parametrize("described", [Images((8, 9), 1), Vectors(4), Text(5), Text(5, 300)])
def test_a_dataset_describes_the_input_of_its_model(described: Images | Vectors | Text) -> None:
    forms = {
        Images((8, 9), 1): ExampleFormat("images", (8, 9, 1)),
        Vectors(4): ExampleFormat("vectors", (4,)),
        Text(5): ExampleFormat("tokens", (5,)),
        Text(5, 300): ExampleFormat("tokens", (5,), 300),
    }
    assert declared_input(forms[described]) == described


NETWORK = torch.nn.Linear(4, 3)


@pytest.mark.parametrize(
    ("create", "reason"),
    [
        (lambda: Model(NETWORK, Vectors(4), {"a", "b"}), "a set, which has no order"),
        (lambda: Model(NETWORK, Vectors(4), LABELS), "4 values, of which only 3 are different"),
        (lambda: Model(NETWORK, Vectors(4), "ab"), "a number or a list of names, not 'ab'"),
        (lambda: Model(NETWORK, Vectors(4), ["a", None]), "a number or a list of names"),
        (lambda: Model(NETWORK, Vectors(4), {"a": 1, "b": 2}), "without the indices 0 to 1"),
        (
            lambda: Model(NETWORK, Vectors(4), 3, torch.nn.MSELoss),
            "a function of outputs and targets, not the class MSE",
        ),
        (lambda: Model(Vectors(4), NETWORK, 3), "a model is a torch.nn.Module, not a Vectors"),
        (lambda: Model(NETWORK, 4, 3), "described by fedbus.Images, Vectors or Text, not by 4"),
        (lambda: Images(3, 224), "1 or 3 channels, not 224"),
        (lambda: Images((3, 224, 224)), r"one number, or height and width, not \(3, 224, 224\)"),
        (lambda: Images(2000), "from 1 to 1,024, not 2,000"),
        (lambda: Images(28, mean=(0.5, 0.5)), "2 values for 3 channels"),
        (lambda: Images(28, std=0), "must be positive, not 0"),
        (lambda: Images(28, mean=127.5, std=127.5), "for pixels from 0 to 255"),
        (lambda: Vectors(-1), "from 1 to 1,048,576, not -1"),
        (lambda: Text(5, {"a": 0}), "a whole number, not {'a': 0}"),
        (lambda: Text(5, 300, tokenizer=len), "is a file, not a builtin_function_or_method"),
    ],
)
def test_an_impossible_description_is_refused_at_once(create: Callable[[], object], reason: str) -> None:
    with pytest.raises(ExportError, match=reason):
        create()


@pytest.mark.parametrize("declare", [lambda: Images((1, 128), channels=9), lambda: Vectors((9, 128))])
def test_windows_of_many_sensors_are_refused_with_the_vectors_that_work(declare):
    with pytest.raises(ExportError) as refused:
        declare()
    assert "fedbus.Vectors(1152)" in refused.value.hint
