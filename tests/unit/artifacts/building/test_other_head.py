"""Every engine trains a head that was derived from another build."""

from __future__ import annotations

from pathlib import Path

import numpy as np
import pytest

from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.artifacts.building.other_head import write_other_head
from fedbus.artifacts.engines.many_users import ManyUsersEngine
from fedbus.artifacts.engines.step import StepEngine
from fedbus.artifacts.manifest import TrainableTensor, load_manifest

WIDTH, RATE = 8, 0.5
CLASSES = ("ant", "bee", "cat")


@pytest.mark.parametrize("has_bias", [True, False])
def test_all_native_engines_take_the_step_of_softmax_regression(tmp_path: Path, has_bias: bool) -> None:
    shipped = load_manifest(DEFAULT_ARTIFACTS, verify=False)
    names = ("weight", "bias") if has_bias else ("weight",)
    trainable = tuple(TrainableTensor(name=name, shape=(), offset=0) for name in names)
    step = shipped.step.model_copy(update={"features": (WIDTH,), "state": 0, "anchored": False})
    earlier = shipped.model_copy(update={"trainable": trainable, "step": step, "label_smoothing": 0.0})
    manifest = write_other_head(earlier, DEFAULT_ARTIFACTS, CLASSES, tmp_path)

    initial = np.fromfile(tmp_path / "trainable.f32", "<f4")
    features, labels = np.random.default_rng(0).standard_normal((4, WIDTH), np.float32), np.array([0, 1, 2, 0])
    powers = np.exp(features @ initial[: 3 * WIDTH].reshape(3, WIDTH).T)
    errors = (powers / powers.sum(1, keepdims=True) - np.eye(3)[labels]) / len(labels)
    gradient = np.concatenate([(errors.T @ features).ravel(), errors.sum(0)])[: len(initial)]
    expected = initial - RATE * gradient

    for prefix, tolerance in (("", 1e-6), ("half_", 2e-3)):
        engine = StepEngine(manifest, {role: tmp_path / f"{prefix}{role}.onnx" for role in ("predict", "step")})
        engine.begin(initial, RATE)
        engine.train_step(features, labels)
        np.testing.assert_allclose(engine.parameters(), expected, atol=tolerance)
    together = ManyUsersEngine(manifest, {role: tmp_path / f"{role}.onnx" for role in ("predict", "step")})
    assert together.most_users(len(labels)) > 1
    together.begin(initial, RATE, users=2)
    together.train_step([0, 1], [features] * 2, [labels] * 2)
    np.testing.assert_allclose(together.parameters(), [expected] * 2, atol=1e-6)
