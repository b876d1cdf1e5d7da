from __future__ import annotations

import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import numpy as np
import onnx
import pytest

from fedbus.agents.core.learning.task import TaskInputs, run_task
from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.artifacts.manifest import ArtifactManifest, artifact_paths
from fedbus.artifacts.ort_training.engine import NativeTrainer
from tests.support.builders import assigned
from tests.unit.artifacts.conftest import Built
from tests.unit.replays.test_verify import SPEC

Build = Callable[..., Built]
SPLIT = {"head": (16,), "head-weight": (16,), "last-1": (5, 16), "last-2": (5, 16)}


def batch(count: int, seed: int = 0) -> tuple[Any, Any]:
    generator = np.random.default_rng(seed)
    return generator.standard_normal((count, 3, 8, 8), dtype=np.float32), generator.integers(0, 5, count)


def whole_trainer(manifest: ArtifactManifest, directory: Path) -> NativeTrainer:
    paths = artifact_paths(manifest, directory)
    return NativeTrainer(manifest, {role: path for role, path in paths.items() if role != "prefix_model"})


@pytest.mark.parametrize("mode", SPLIT)
@pytest.mark.in_ci("last-1")
def test_backbone_and_suffix_compute_the_same_as_the_whole_model(build: Build, mode: str) -> None:
    manifest, directory, trainer = build(mode)
    assert manifest.prefix is not None
    assert manifest.prefix.shape == SPLIT[mode]
    whole = whole_trainer(manifest, directory)
    assert np.array_equal(trainer.parameters(), whole.parameters())
    features = trainer.features(batch(4)[0])
    assert features.shape == (4, *SPLIT[mode])
    for step in range(5):
        pixels, labels = batch(4, step)
        np.testing.assert_allclose(trainer.predict(pixels), whole.predict(pixels), atol=1e-5)
        assert trainer.train_step(pixels, labels) == pytest.approx(whole.train_step(pixels, labels), rel=1e-5)
    np.testing.assert_allclose(trainer.parameters(), whole.parameters(), atol=1e-5)
    assert np.array_equal(trainer.features(batch(4)[0]), features)


@pytest.mark.parametrize("mode", ["lora:2", "full"])
@pytest.mark.in_ci("full")
def test_modes_that_train_the_first_layers_have_no_backbone(build: Build, mode: str) -> None:
    manifest, _, trainer = build(mode)
    assert manifest.prefix is None
    assert "prefix_model" not in manifest.files
    pixels, _ = batch(3)
    assert trainer.features(pixels) is pixels


def test_features_give_the_same_results_as_their_images(build: Build) -> None:
    _, _, trainer = build("last-1")
    pixels, labels = batch(4)
    features = trainer.features(pixels)
    assert trainer.evaluate(features, labels)[0] == trainer.evaluate(pixels, labels)[0]
    start = trainer.parameters()
    trainer.train_step(features, labels)
    trained = trainer.parameters()
    trainer.load_parameters(start)
    trainer.train_step(pixels, labels)
    assert np.array_equal(trainer.parameters(), trained)


def test_the_suffix_files_contain_no_frozen_weights(build: Build) -> None:
    manifest, directory, _ = build("head")
    names = {value.name for value in onnx.load(directory / manifest.files["suffix_training_model"].path).graph.input}
    assert {"activations", "labels", "classifier.weight", "classifier.bias"} <= names
    assert not [name for name in names if name.startswith("vit.")]
    assert manifest.files["suffix_checkpoint"].size < manifest.files["checkpoint"].size / 4
    outputs = [value.name for value in onnx.load(directory / manifest.files["suffix_eval_model"].path).graph.output]
    assert outputs == ["loss", "logits"]


def test_batches_beyond_the_memory_limit_are_split_with_the_same_results(
    build: Build, monkeypatch: pytest.MonkeyPatch
) -> None:
    manifest, directory, at_once = build("last-1")
    monkeypatch.setattr("fedbus.artifacts.manifest._FORWARD_BYTES", 3 * manifest.memory.forward_per_image)
    in_parts = NativeTrainer(manifest, artifact_paths(manifest, directory))
    pixels, labels = batch(10)
    np.testing.assert_allclose(in_parts.features(pixels), at_once.features(pixels), atol=1e-6)
    loss, logits = in_parts.evaluate(pixels, labels)
    expected_loss, expected_logits = at_once.evaluate(pixels, labels)
    np.testing.assert_allclose(logits, expected_logits, atol=1e-6)
    assert loss == pytest.approx(expected_loss, rel=1e-6)
    monkeypatch.setattr("fedbus.artifacts.manifest._FORWARD_BYTES", 1)
    assert NativeTrainer(manifest, artifact_paths(manifest, directory)).predict(pixels).shape == (10, 5)


def test_a_manifest_needs_both_the_backbone_and_its_files(build: Build) -> None:
    content = build("head")[0].model_dump()
    for change in ({"prefix": None}, {"files": {**content["files"], "suffix_checkpoint": None}}):
        with pytest.raises(ValueError, match=r"prefix|no file for suffix_checkpoint"):
            ArtifactManifest.model_validate({**content, **change})


@pytest.mark.parametrize(
    "modes", [("head", "last-1", "full"), pytest.param(("last-1", "last-2", "full"), marks=pytest.mark.full)]
)
def test_the_estimated_memory_grows_with_the_trained_parameters(build: Build, modes: tuple[str, ...]) -> None:
    manifests = [build(mode)[0] for mode in modes]
    # All parameters, plus the gradient and two moments of the trained ones.
    assert [manifest.memory.parameters for manifest in manifests] == [
        4 * (manifest.model.parameters_total + 3 * manifest.trainable_count) for manifest in manifests
    ]
    steps = [manifest.memory.step_per_image for manifest in manifests]
    assert steps[0] < steps[1] < steps[2]
    assert len({manifest.memory.forward_per_image for manifest in manifests}) == 1


@pytest.mark.parametrize("mode", ["head", "last-1"])
def test_a_task_with_a_separate_backbone_gives_the_same_update_and_runs_it_once_per_image(
    build: Build, mode: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    manifest, directory, trainer = build(mode)
    images = np.random.default_rng(0).integers(0, 256, (6, 8, 8, 3), np.uint8)
    spec = SPEC.model_copy(update={"epochs": 3, "augmentations": 2})
    task = assigned("u0").model_copy(update={"labels": (0, 1, 2, 3, 4, None)})
    base = trainer.parameters()
    batch_sizes: list[int] = []
    compute_features = trainer.features

    def counted(pixel_values: Any) -> Any:
        if pixel_values.ndim == 4:
            batch_sizes.append(len(pixel_values))
        return compute_features(pixel_values)

    monkeypatch.setattr(trainer, "features", counted)
    inputs, kind = TaskInputs(task, spec, images, base), open_task_type(manifest.kind, manifest.model)
    split = run_task(inputs, kind, trainer, lambda _: None, time.monotonic)
    whole = run_task(inputs, kind, whole_trainer(manifest, directory), lambda _: None, time.monotonic)
    assert split.metrics.predictions == whole.metrics.predictions
    assert split.metrics.mismatched_images > 0
    np.testing.assert_allclose(split.delta, whole.delta, atol=1e-5)
    assert sum(batch_sizes) == len(images) + 2 * split.metrics.mismatched_images
