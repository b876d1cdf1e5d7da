"""Changing the learning rate in an optimizer model's bytes gives the same result as the onnx package."""

from __future__ import annotations

from typing import Any

import numpy as np
import onnx
import pytest
from hypothesis import example, given
from hypothesis import strategies as st
from onnx import numpy_helper

from fedbus.artifacts.errors import OptimizerModelError
from fedbus.artifacts.graph_names import LEARNING_RATE_INITIALIZER
from fedbus.artifacts.ort_training.building.optimizer_graph import build_optimizer
from fedbus.artifacts.ort_training.learning_rate import with_learning_rate

RATES = st.floats(min_value=2**-149, max_value=float(np.finfo(np.float32).max), width=32) | st.floats(1e-38, 1e38)
MODELS = [
    build_optimizer("sgd", learning_rate=0.03),
    build_optimizer("adamw", learning_rate=1e-3, weight_decay=0.1, clip_norm=0.5),
]


def by_onnx(model: bytes, rate: float) -> bytes:
    """Change the learning rate with onnx, which parses and serialises the whole model."""
    parsed: Any = onnx.load_model_from_string(model)
    (tensor,) = [tensor for tensor in parsed.graph.initializer if tensor.name == LEARNING_RATE_INITIALIZER]
    tensor.CopyFrom(numpy_helper.from_array(np.array([rate], "<f4"), LEARNING_RATE_INITIALIZER))
    content: bytes = parsed.SerializeToString(deterministic=True)
    return content


@pytest.mark.parametrize("model", MODELS)
@given(rate=RATES)
@example(rate=1 + 2**-24)
def test_changing_the_rate_gives_the_same_bytes_as_onnx(model: bytes, rate: float) -> None:
    assert with_learning_rate(model, LEARNING_RATE_INITIALIZER, rate) == by_onnx(model, rate)


def test_restoring_the_rate_restores_the_bytes() -> None:
    slow = with_learning_rate(MODELS[0], LEARNING_RATE_INITIALIZER, 0.01)
    assert slow != MODELS[0]
    assert with_learning_rate(slow, LEARNING_RATE_INITIALIZER, 0.03) == MODELS[0]


@pytest.mark.parametrize("rate", [0.0, -1.0, float("nan"), float("inf"), 1e-60, 1e60])
def test_a_rate_that_is_not_a_positive_float32_is_rejected(rate: float) -> None:
    with pytest.raises(OptimizerModelError, match="not a positive finite"):
        with_learning_rate(MODELS[0], LEARNING_RATE_INITIALIZER, rate)


@pytest.mark.parametrize("content", [b"", b"no model at all", b"\xff" * 64, MODELS[0][:-40]])
def test_bytes_that_are_not_a_model_are_rejected(content: bytes) -> None:
    with pytest.raises(OptimizerModelError):
        with_learning_rate(content, LEARNING_RATE_INITIALIZER, 0.1)


@given(st.binary(max_size=200), st.integers(0, len(MODELS[0])))
def test_damaged_bytes_never_raise_an_untyped_error(noise: bytes, at: int) -> None:
    damaged = MODELS[0][:at] + noise + MODELS[0][at:]
    try:
        changed = with_learning_rate(damaged, LEARNING_RATE_INITIALIZER, 0.1)
    except OptimizerModelError:
        return
    assert len(changed) == len(damaged)
    assert np.float32(0.1).tobytes() in changed


@pytest.mark.parametrize("name", ["another", "fedbus.learning_rate_gai"])
def test_a_model_without_the_initializer_is_rejected(name: str) -> None:
    with pytest.raises(OptimizerModelError, match=name):
        with_learning_rate(MODELS[0], name, 0.1)


@pytest.mark.parametrize("values", [np.array([0.1]), np.array([0.1, 0.2], "<f4"), np.array(0.1, "<f4")])
def test_an_initializer_of_another_type_or_shape_is_ignored(values: Any) -> None:
    parsed: Any = onnx.load_model_from_string(MODELS[0])
    tensor = next(tensor for tensor in parsed.graph.initializer if tensor.name == LEARNING_RATE_INITIALIZER)
    tensor.CopyFrom(numpy_helper.from_array(values, LEARNING_RATE_INITIALIZER))
    with pytest.raises(OptimizerModelError, match="has no float32"):
        with_learning_rate(parsed.SerializeToString(), LEARNING_RATE_INITIALIZER, 0.1)
