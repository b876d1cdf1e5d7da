"""Users who are trained together get the same results as one by one."""

from __future__ import annotations

import itertools
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

import numpy as np
import pytest
import torch
from torch import nn

from fedbus.agents.core.learning.augment import default_augmentation
from fedbus.agents.core.learning.local_method import UserVectors
from fedbus.agents.core.learning.task import TaskInputError, TaskInputs, run_task
from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.core.learning.tasks_together import run_tasks
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.artifacts.building.build import build_artifacts
from fedbus.artifacts.default_task import DEFAULT_DIRECTORY
from fedbus.artifacts.engines.many_users import ManyUsersEngine
from fedbus.artifacts.engines.step import StepEngine
from fedbus.artifacts.manifest import STEP, ArtifactManifest, artifact_paths, load_manifest
from fedbus.artifacts.options import BuildOptions
from fedbus.artifacts.sources.declared_model import Images, Model
from fedbus.bus.schemas.values import Ref
from tests.conftest import BuiltOnce
from tests.unit.artifacts.shared_builds import module_artifacts

REF = Ref(name="sha256-" + "0" * 64, size=12, sha256="0" * 64)
COUNTS = (10, 3, 8, 0, 6)
"""Examples of each user. With batches of four, the last ones have different sizes."""


class Case(NamedTuple):
    """A model, and its options. Without a model, the shipped artifacts are used."""

    make: Callable[[], nn.Module] | None = None
    options: BuildOptions = BuildOptions("full", engines=(STEP,))


def _convolutions() -> nn.Module:
    return nn.Sequential(nn.Conv2d(1, 4, 3), nn.ReLU(), nn.MaxPool2d(2), nn.Flatten(), nn.Linear(36, 3))


def _regression() -> nn.Module:
    return nn.Sequential(nn.Flatten(), nn.Linear(64, 3))


def _normalized() -> nn.Module:
    """Return a model in which every example of a batch changes the results of the others."""
    return nn.Sequential(nn.Flatten(), nn.Linear(64, 6), nn.BatchNorm1d(6), nn.ReLU(), nn.Linear(6, 3))


CASES = {
    "default model": Case(),
    "clipped and proximal": Case(_regression, BuildOptions("full", clip_norm=0.5, proximal=0.5, engines=(STEP,))),
    "AdamW": Case(_regression, BuildOptions("full", optimizer="adamw", weight_decay=0.1, engines=(STEP,))),
    "batch norm": Case(_normalized, BuildOptions("full", optimizer="momentum", engines=(STEP,))),
    "convolutions": Case(_convolutions),
}


@pytest.fixture(scope="module", params=CASES)
def built(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> tuple[ArtifactManifest, Path]:
    case = CASES[request.param]
    if case.make is None:
        return load_manifest(DEFAULT_DIRECTORY), DEFAULT_DIRECTORY
    torch.manual_seed(3)
    folder = tmp_path_factory.mktemp("artifacts")
    return build_artifacts(Model(case.make(), Images(8, 1), 3), case.options, folder, command="test"), folder


def tasks_for(manifest: ArtifactManifest, folder: Path, batch_size: int | None) -> list[TaskInputs]:
    base = np.fromfile(folder / manifest.files["trainable"].path, "<f4").astype(np.float32)
    spec = TaskSpec(
        run="r", round=1, artifacts=REF, base_model=REF, learning_rate=0.03, epochs=2, augmentations=2,
        select="mismatched" if batch_size is None else "all", batch_size=batch_size,
        augmentation=default_augmentation(), encoding="float32",
    )  # fmt: skip
    random = np.random.default_rng(4)
    tasks = []
    for user, count in enumerate(COUNTS):
        labels = (*random.integers(0, 3, count).tolist(), None)
        task = TaskAssigned(run="r", round=1, user=f"u{user}", shard=REF, labels=labels, spec=REF, seed=user)
        size = manifest.model.input_shape[-1]
        images = random.integers(0, 256, (len(labels), size, size, 1), np.uint8)
        tasks.append(TaskInputs(task, spec, images, base))
    return tasks


@pytest.mark.parametrize("batch_size", [4, None])
def test_users_trained_together_get_the_updates_and_metrics_of_users_trained_alone(
    built: tuple[ArtifactManifest, Path], batch_size: int | None
) -> None:
    manifest, folder = built
    files, kind = artifact_paths(manifest, folder), open_task_type(manifest.kind, manifest.model)
    tasks = tasks_for(manifest, folder, batch_size)
    engine = StepEngine(manifest, files)
    expected = [run_task(task, kind, engine, lambda _: None, itertools.count().__next__) for task in tasks]
    together = ManyUsersEngine(manifest, files)
    assert together.most_users(4) >= len(tasks)
    results = run_tasks(tasks, kind, together, itertools.count().__next__)
    assert any(result.metrics.trained_images for result in results)
    for result, alone in zip(results, expected, strict=True):
        assert np.linalg.norm(result.delta - alone.delta) <= 1e-5 * np.linalg.norm(alone.delta)
        assert result.metrics.losses == pytest.approx(alone.metrics.losses, rel=1e-4)
        left_out = {"losses", "loss_first", "loss_last", "predict_s", "train_s"}
        assert result.metrics.model_dump(exclude=left_out) == alone.metrics.model_dump(exclude=left_out)


@pytest.mark.large
@pytest.mark.full
def test_a_language_model_with_its_embeddings_is_trained_together(built_once: BuiltOnce) -> None:
    folder = module_artifacts(built_once, "attention")
    manifest = load_manifest(folder)
    files = artifact_paths(manifest, folder)
    base = np.fromfile(files["trainable"], "<f4")
    tokens = np.random.default_rng(2).integers(0, 30, (3, 4, 9))
    inputs, targets = tokens[..., :-1].astype(np.float32), tokens[..., 1:]
    together, alone = ManyUsersEngine(manifest, files), StepEngine(manifest, files)
    assert together.most_users(4) >= 3
    together.begin(base, 0.1, 3)
    together.train_step(range(3), inputs, targets)
    for user, parameters in enumerate(together.parameters()):
        alone.begin(base, 0.1)
        alone.train_step(inputs[user], targets[user])
        assert np.linalg.norm(parameters - alone.parameters()) <= 1e-5 * np.linalg.norm(parameters - base)


def test_users_are_trained_one_by_one_if_onnxruntime_rejects_the_faster_step(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    def reject(*_: object) -> None:
        raise RuntimeError("no kernel")

    monkeypatch.setattr("fedbus.artifacts.engines.many_users.open_derived", reject)
    manifest = load_manifest(DEFAULT_DIRECTORY)
    files, kind = artifact_paths(manifest, DEFAULT_DIRECTORY), open_task_type(manifest.kind, manifest.model)
    (task, *_), clock = tasks_for(manifest, DEFAULT_DIRECTORY, 4), itertools.count().__next__
    (result,) = run_tasks([task], kind, ManyUsersEngine(manifest, files), clock)
    alone = run_task(task, kind, StepEngine(manifest, files), lambda _: None, clock)
    assert result.delta.tolist() == alone.delta.tolist()
    assert "no kernel" in caplog.text


def test_tasks_of_different_rounds_are_rejected() -> None:
    manifest = load_manifest(DEFAULT_DIRECTORY)
    first, second = tasks_for(manifest, DEFAULT_DIRECTORY, 4)[:2]
    other = TaskInputs(second.task, second.spec.model_copy(update={"round": 2}), second.examples, second.base)
    engine = ManyUsersEngine(manifest, artifact_paths(manifest, DEFAULT_DIRECTORY))
    with pytest.raises(TaskInputError, match="different settings"):
        run_tasks([first, other], open_task_type(manifest.kind, manifest.model), engine, itertools.count().__next__)


def test_methods_change_users_trained_together_as_they_change_users_trained_alone() -> None:
    manifest = load_manifest(DEFAULT_DIRECTORY)
    files, kind = artifact_paths(manifest, DEFAULT_DIRECTORY), open_task_type(manifest.kind, manifest.model)
    random, clock = np.random.default_rng(8), itertools.count().__next__
    changes = {"momentum": 0.9, "weight_decay": 0.1, "proximal": 2.0, "has_control": True}
    tasks, plain = [], tasks_for(manifest, DEFAULT_DIRECTORY, 4)
    spec = plain[0].spec.model_copy(update=changes)
    control = random.normal(0, 0.1, manifest.trainable_count).astype(np.float32)
    for task in plain:
        state = random.normal(0, 0.1, manifest.trainable_count).astype(np.float32)
        tasks.append(replace(task, spec=spec, vectors=UserVectors(state, control)))
    engine = StepEngine(manifest, files)
    results = run_tasks(tasks, kind, ManyUsersEngine(manifest, files), clock)
    for task, without, result in zip(tasks, plain, results, strict=True):
        alone = run_task(task, kind, engine, lambda _: None, clock)
        assert np.linalg.norm(result.delta - alone.delta) <= 1e-5 * np.linalg.norm(alone.delta)
        assert result.state is not None
        assert alone.state is not None
        assert np.linalg.norm(result.state - alone.state) <= 1e-5 * np.linalg.norm(alone.state)
        if result.metrics.trained_images:
            before = run_task(without, kind, engine, lambda _: None, clock).delta
            assert np.linalg.norm(result.delta - before) > 0.1 * np.linalg.norm(before)


def test_users_with_personal_models_are_not_trained_together() -> None:
    manifest = load_manifest(DEFAULT_DIRECTORY)
    (task, *_) = tasks_for(manifest, DEFAULT_DIRECTORY, 4)
    task = replace(task, spec=task.spec.model_copy(update={"ditto": 0.1}))
    engine = ManyUsersEngine(manifest, artifact_paths(manifest, DEFAULT_DIRECTORY))
    with pytest.raises(TaskInputError, match="personal models"):
        run_tasks([task], open_task_type(manifest.kind, manifest.model), engine, itertools.count().__next__)
