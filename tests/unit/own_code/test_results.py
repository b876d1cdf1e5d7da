"""What becomes of the tensors and metrics that a user's own code returns."""

from __future__ import annotations

import math
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from fedbus.agents.core.schemas.results import MAX_METRICS
from fedbus.artifacts.code_manifest import CodeTensor
from fedbus.own_code.child.messages import Measured, TrainedModel
from fedbus.own_code.child.tensors import first_model, joined, split
from fedbus.own_code.child.wrong_result import WrongResult
from fedbus.own_code.metrics import MetricReader
from fedbus.own_code.results import check_update, state_as_array, update_in
from fedbus.own_code.source import OwnCodeError, Source

TENSORS = [
    CodeTensor(name="weight", shape=(2,), offset=0),
    CodeTensor(name="norm.num_batches_tracked", shape=(), offset=2, dtype="int64"),
    CodeTensor(name="0", shape=(), offset=3, dtype="int64"),
    CodeTensor(name="1", shape=(1,), offset=4, dtype="int64"),
    CodeTensor(name="2", shape=(), offset=5),
    CodeTensor(name="count", shape=(), offset=6, dtype="int64"),
]


def _reader(app: str = "") -> MetricReader:
    return MetricReader(Source("code", Path(), {}, "", frozenset(), app))


def test_tensors_keep_the_order_of_the_first_model_and_integers_are_rounded_into_their_range() -> None:
    first = first_model({"w": np.array([[0.5, 1.5, 2.5]]).T, "n": np.array([4, 5, 6], np.uint8), "on": [True, False]})
    shapes, dtypes = first.layout.shapes, first.layout.dtypes
    assert first.parameters.tolist() == [0.5, 1.5, 2.5, 4, 5, 6, 1, 0]
    vector = joined({"on": [0.4, 3], "frozen": [9], "n": [-2, 2.6, 300], "w": [[0.25], [-1], [7]]}, shapes)
    assert [(name, array.dtype.name, array.tolist()) for name, array in split(vector, shapes, dtypes).items()] == [
        ("w", "float64", [[0.25], [-1], [7]]),
        ("n", "uint8", [0, 3, 255]),
        ("on", "bool", [False, True]),
    ]


@pytest.mark.parametrize(
    "arrays",
    [
        {"v": [1, 2]},
        {"w": [1]},
        {"w": [[1, 2]]},
        {"w": [1j, 2]},
        {"w": [b"a", b"b"]},
        {"w": [1, 2**24 + 1]},
        {"w": [1, 2**60 + 1]},
    ],
)
def test_a_tensor_that_the_vector_cannot_hold_is_refused(arrays: dict[str, Any]) -> None:
    assert joined({"w": [2**24, 2**60]}, {"w": (2,)}).tolist() == [2**24, 2**60]
    with pytest.raises(WrongResult):
        joined(arrays, {"w": (2,)})


@pytest.mark.parametrize("arrays", [{}, [[1.0]], {"a": [1.0], "b": [0, math.nan]}, np.array([1e39])])
def test_a_first_model_needs_named_and_finite_values(arrays: object) -> None:
    with pytest.raises(WrongResult):
        first_model(arrays)


def test_an_update_is_the_change_of_all_but_step_counters() -> None:
    def update(state_length: int, *, has_control: bool) -> tuple[Any, bytes | None]:
        trained = TrainedModel(np.full(7, 10, np.float32), np.ones(state_length, np.float32), Measured({}))
        return update_in(trained, np.arange(7, dtype=np.float32), TENSORS, has_control=has_control)

    for length, has_control in ((7, True), (3, False)):
        delta, state = update(length, has_control=has_control)
        assert delta.tolist() == [10, 9, 0, 0, 6, 5, 4]
        assert state_as_array(state).view(np.float32).tolist() == [1] * length
    with pytest.raises(OwnCodeError):
        update(6, has_control=True)


@pytest.mark.parametrize(
    ("value", "problem"), [(-8.5, "too_large"), (math.nan, "not_finite"), (math.inf, "not_finite")]
)
def test_a_value_beyond_the_bound_names_its_tensor(value: float, problem: str) -> None:
    check_update(np.array([8, -8, 0, 0, 0, 0, 0], np.float32), TENSORS, 8.0, 3)
    with pytest.raises(OwnCodeError, match=r"\bcount\b") as raised:
        check_update(np.array([8.25, 0, 0, 0, 0, 0, value], np.float32), TENSORS, 8.0, 3)
    assert raised.value.problem == problem


@pytest.mark.parametrize(("app", "name"), [("", "eval_acc"), ("app:client", "accuracy")])
def test_an_evaluation_keeps_finite_means_and_only_an_apps_are_renamed(app: str, name: str) -> None:
    metrics = {"val_acc": [0.1, math.nan, 0.3], "eval_acc": 0.5, "val_loss": 2.0, "loss": 3.0, "huge": -1e39}
    (part,) = _reader(app).of_evaluation(Measured(metrics), 7).parts
    assert (part.examples, part.means) == (7, {name: 0.5, "val_loss": 2, "loss": 3, "val_acc/0": 0.1, "val_acc/2": 0.3})
    assert _reader(app).of_evaluation(Measured({"loss": math.inf}), 7) is None


@pytest.mark.parametrize(("length", "count"), [(MAX_METRICS - 3, MAX_METRICS), (MAX_METRICS - 2, 3)])
def test_short_lists_come_first_and_none_is_cut(length: int, count: int) -> None:
    measured = Measured({"long": [0.5] * length, "short": [0.1, 0.2], "single": 1.0})
    for sums in (_reader().of_evaluation(measured, 7).parts[0], _reader().of_training(measured, 7)):
        assert len(sums.means) == count
        assert sums.means.keys() >= {"single", "short/0", "short/1"}


def test_a_bad_name_fails_an_evaluation_but_warns_once_in_training(caplog: pytest.LogCaptureFixture) -> None:
    reader = _reader()
    measured = Measured({"1st": 1.0, "acc": 0.5, "steps": 4.0})
    for _ in range(2):
        sums = reader.of_training(measured, 9)
        assert (sums.examples, sums.means) == (9, {"train_acc": 0.5, "steps": 4})
    assert ["1st" in message for message in caplog.messages] == [True]
    with pytest.raises(OwnCodeError, match="1st"):
        reader.of_evaluation(measured, 9)
