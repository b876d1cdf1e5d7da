"""Artifacts for onnxruntime's training build give the same results on an onnxruntime without its training API."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any, Protocol

import numpy as np
import onnx
import pytest
from numpy.typing import NDArray

from fedbus.artifacts.default_task import DEFAULT_DIRECTORY
from fedbus.artifacts.engines.step import StepEngine
from fedbus.artifacts.errors import EngineError
from fedbus.artifacts.manifest import ORT_TRAINING, STEP, ArtifactManifest, artifact_paths, load_manifest
from fedbus.artifacts.ort_training.converted import ConvertedEngine
from fedbus.artifacts.ort_training.standard_gradients import replace_training_operators
from tests.unit.artifacts.conftest import ADAMW, Built

RATE = 0.05
TOLERANCE = 2e-6
"""Largest difference, relative to the L2 norm of an update after four steps in float32."""


class Engine(Protocol):
    def begin(self, base: NDArray[np.float32], learning_rate: float | None) -> None: ...
    def features(self, inputs: NDArray[np.float32]) -> NDArray[np.float32]: ...
    def predict(self, features: NDArray[np.float32]) -> NDArray[np.float32]: ...
    def train_step(self, features: NDArray[np.float32], labels: NDArray[np.int64]) -> float: ...
    def parameters(self) -> NDArray[np.float32]: ...


def files_of(engine: str, manifest: ArtifactManifest, directory: Path) -> dict[str, Path]:
    paths = artifact_paths(manifest, directory)
    return {role: paths[role] for role in manifest.files_of(engine)}


def four_steps(engine: Engine, manifest: ArtifactManifest, base: NDArray[np.float32]) -> tuple[Any, Any, Any]:
    """Return the losses, the predictions before the last step, and the change of the parameters."""
    engine.begin(base, RATE)
    generator, losses, predicted = np.random.default_rng(0), [], np.zeros(0)
    for _ in range(4):
        features = engine.features(generator.standard_normal((7, *manifest.model.input_shape), np.float32))
        predicted = engine.predict(features)
        losses.append(engine.train_step(features, generator.integers(0, len(manifest.model.classes), 7)))
    return losses, predicted, engine.parameters() - base


def assert_same_training(engine: Engine, reference: Engine, manifest: ArtifactManifest, directory: Path) -> None:
    base = np.fromfile(directory / manifest.files["trainable"].path, "<f4").astype(np.float32)
    losses, predicted, update = four_steps(engine, manifest, base)
    expected_losses, expected, expected_update = four_steps(reference, manifest, base)
    np.testing.assert_allclose(losses, expected_losses, rtol=1e-5)
    np.testing.assert_allclose(predicted, expected, atol=1e-5)
    assert np.linalg.norm(expected_update) > 1e-3
    assert np.linalg.norm(update - expected_update) < TOLERANCE * np.linalg.norm(expected_update)


@pytest.mark.parametrize(
    ("mode", "options"),
    [
        pytest.param("full", {}, id="full"),
        pytest.param("head", ADAMW, id="head, adamw"),
        pytest.param(
            "last-1",
            {"label_smoothing": 0.1, "weight_decay": 0.1, "clip_norm": 0.5},
            id="last-1",
            marks=pytest.mark.large,
        ),
        pytest.param("lora:2", {}, id="lora"),
    ],
)
@pytest.mark.in_ci("lora", "head, adamw")
def test_the_converted_engine_trains_like_the_training_build(
    build: Callable[..., Built], mode: str, options: dict[str, Any]
) -> None:
    manifest, directory, trainer = build(mode, **options)
    converted = ConvertedEngine(manifest, files_of(ORT_TRAINING, manifest, directory))
    assert_same_training(converted, trainer, manifest, directory)


def test_the_converted_engine_trains_the_shipped_model_like_its_training_step() -> None:
    """This comparison does not need the training build, so it runs on every Python version."""
    manifest = load_manifest(DEFAULT_DIRECTORY)
    converted = ConvertedEngine(manifest, files_of(ORT_TRAINING, manifest, DEFAULT_DIRECTORY))
    step = StepEngine(manifest, files_of(STEP, manifest, DEFAULT_DIRECTORY))
    assert_same_training(converted, step, manifest, DEFAULT_DIRECTORY)


def test_a_convolution_with_overlapping_windows_is_rejected(build: Callable[..., Built]) -> None:
    manifest, directory, _ = build("full")
    model = onnx.load(directory / manifest.files["training_model"].path)
    (gradient,) = [node for node in model.graph.node if node.op_type == "ConvGrad"]
    (strides,) = [attribute for attribute in gradient.attribute if attribute.name == "strides"]
    strides.ints[:] = [1, 1]
    with pytest.raises(EngineError, match="does not split images into patches"):
        replace_training_operators(model)
