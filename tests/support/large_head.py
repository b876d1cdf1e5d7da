"""A ViT of one layer with the smallest head that engines train with pending rows, and a task for it."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np

from fedbus.agents.core.learning.task import TaskInputs, TaskResult, run_task
from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.core.schemas.events import FROM_IMAGES
from fedbus.agents.runtime.engines import choose, open_remembering
from fedbus.artifacts.building.build import build_artifacts
from fedbus.artifacts.engines.head_graphs import MIN_HEAD_CLASSES
from fedbus.artifacts.manifest import STEP, artifact_paths, load_manifest
from fedbus.artifacts.options import BuildOptions
from fedbus.artifacts.sources.image_classifier import ImageModel
from tests.browser.recorded import RecordedTask, recorded_examples
from tests.conftest import BuiltOnce
from tests.unit.artifacts.conftest import tiny_model

SIDE = 32
IMAGES = np.random.default_rng(0).integers(0, 256, (5, SIDE, SIDE, 3), np.uint8)
LABELS = (None, 3, None, 200, None)


def large_head_artifacts(built_once: BuiltOnce) -> Path:
    classes = {index: f"class {index}" for index in range(MIN_HEAD_CLASSES)}
    sizes = {"image_size": SIDE, "patch_size": 8, "hidden_size": 32, "num_hidden_layers": 1}
    model = tiny_model(**sizes, initializer_range=0.08, id2label=classes, label2id=None)
    base = ImageModel(model, "large-head", (0.5, 0.5, 0.5), (0.5, 0.5, 0.5), "MIT")
    options = BuildOptions("head", backbone_dtype="int8", engines=(STEP,), label_smoothing=0.1)
    return built_once("large-head", lambda folder: build_artifacts(base, options, folder, command="test"))


def corrections_task(folder: Path, labels: tuple[int | None, ...] = LABELS, **settings: Any) -> RecordedTask:
    settings = {"learning_rate": 0.02, "epochs": 1, "augmentations": 6, "corrections": "fastest"} | settings
    recorded = recorded_examples(folder, IMAGES, labels, **settings)
    return replace(recorded, task=recorded.task.model_copy(update={"seed": FROM_IMAGES}))


def trained_natively(folder: Path, recorded: RecordedTask) -> TaskResult:
    manifest = load_manifest(folder)
    paths = artifact_paths(manifest, folder)
    inputs = TaskInputs(recorded.task, recorded.spec, IMAGES, np.fromfile(paths["trainable"], "<f4"))
    engine = open_remembering(manifest, paths, choice=choose())
    return run_task(inputs, open_task_type(manifest.kind, manifest.model), engine, lambda _: None, lambda: 0.0)
