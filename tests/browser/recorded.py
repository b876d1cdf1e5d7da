"""Create a task with all its objects, and run it in a native engine, to compare the result with that of a browser."""

from __future__ import annotations

import hashlib
import json
import time
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.augment import default_augmentation
from fedbus.agents.core.learning.task import TaskInputs, TaskResult, run_task
from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.agents.runtime.engines import choose, open_engine
from fedbus.artifacts.manifest import artifact_paths, load_manifest
from fedbus.bus.schemas.values import Ref
from fedbus.data.dataset import load_dataset
from fedbus.data.user_dataset import encode_examples

if TYPE_CHECKING:
    from fedbus.artifacts.sources.image_classifier import ImageModel

ROOT = Path(__file__).parents[2]
ARTIFACTS = ROOT / "artifacts" / "default"
USERS = ROOT / "data" / "fashion_mnist" / "users"


@dataclass
class RecordedTask:
    """A task with all objects that it refers to, by digest."""

    task: TaskAssigned
    spec: TaskSpec
    examples: NDArray[Any]
    base: NDArray[np.float32]
    objects: dict[str, bytes] = field(default_factory=dict)

    @property
    def inputs(self) -> TaskInputs:
        """The task's inputs for ``run_task``."""
        return TaskInputs(self.task, self.spec, self.examples, self.base)


def recorded_task(
    artifacts: Path = ARTIFACTS,
    *,
    images: int = 20,
    optimizer: bytes | None = None,
    stateless: bool = True,
    epochs: int = 1,
    learning_rate: float = 0.03,
    base: bytes | None = None,
) -> RecordedTask:
    """Return a task with the first shipped images and their true labels, except for one image without a label.

    ``optimizer`` replaces the artifacts' optimizer model. ``stateless`` is its value in the manifest.
    """
    manifest = json.loads((artifacts / "manifest.json").read_text(encoding="utf-8"))
    manifest["optimizer"]["stateless"] = stateless
    objects: dict[str, bytes] = {}
    if optimizer is not None:
        manifest["files"]["optimizer_model"] |= {"size": len(optimizer), "sha256": _put(objects, optimizer).sha256}
    dataset = load_dataset(USERS)
    labels = [None if index == 3 else int(label) for index, label in enumerate(dataset.labels[:images])]
    examples = np.ascontiguousarray(dataset.images[:images])
    steps = {"learning_rate": learning_rate, "epochs": epochs, "augmentations": 6}
    recorded = recorded_examples(artifacts, examples, labels, manifest=manifest, base=base, **steps)
    recorded.objects.update(objects)
    return recorded


def recorded_examples(
    artifacts: Path,
    examples: NDArray[Any],
    labels: Sequence[int | None],
    *,
    manifest: dict[str, Any] | None = None,
    base: bytes | None = None,
    **steps: Any,
) -> RecordedTask:
    """Return a task on the given examples. ``steps`` are further settings of its ``TaskSpec``."""
    objects: dict[str, bytes] = {}
    for file in artifacts.iterdir():
        if file.is_file():
            _put(objects, file.read_bytes())
    manifest = manifest or json.loads((artifacts / "manifest.json").read_text(encoding="utf-8"))
    base = base or (artifacts / "trainable.f32").read_bytes()
    spec = TaskSpec(
        run="recorded",
        round=1,
        artifacts=_put(objects, json.dumps(manifest).encode()),
        base_model=_put(objects, base),
        augmentation=default_augmentation(),
        encoding="float32",
        **steps,
    )
    task = TaskAssigned(
        run="recorded",
        round=1,
        user="user-000",
        shard=_put(objects, encode_examples(examples)),
        labels=tuple(labels),
        spec=_put(objects, spec.model_dump_json().encode()),
        seed=2_718_281_828,
    )
    return RecordedTask(task, spec, examples, np.frombuffer(base, "<f4"), objects)


def shallow_base(layers: int) -> ImageModel:
    """Return the shipped ViT with only its first layers. Each layer adds seconds to a build."""
    from fedbus.artifacts.sources.image_classifier import load_base

    base = load_base(str(ARTIFACTS / "base"))
    del base.model.vit.layers[layers:]
    base.model.config.num_hidden_layers = layers
    return base


def _put(objects: dict[str, bytes], data: bytes) -> Ref:
    digest = hashlib.sha256(data).hexdigest()
    objects[digest] = data
    return Ref(name=f"sha256-{digest}", size=len(data), sha256=digest)


class RecordingEngine:
    """A native engine that records the digest of every batch. Without a name it is the preferred engine."""

    def __init__(self, artifacts: Path, name: str | None = None) -> None:
        manifest = load_manifest(artifacts)
        self.kind = open_task_type(manifest.kind, manifest.model)
        self.batches: list[str] = []
        self._trainer = open_engine(
            manifest, artifact_paths(manifest, artifacts), choice=choose(name, manifest.engines)
        )

    def begin(self, base: NDArray[np.float32], learning_rate: float | None) -> None:
        self._trainer.begin(base, learning_rate)

    def features(self, pixel_values: NDArray[np.float32]) -> NDArray[np.float32]:
        return self._trainer.features(pixel_values)

    def predict(self, pixel_values: NDArray[np.float32]) -> NDArray[np.float32]:
        self._record(pixel_values)
        return self._trainer.predict(pixel_values)

    def train_step(self, pixel_values: NDArray[np.float32], labels: NDArray[np.int64]) -> float:
        self._record(pixel_values)
        return self._trainer.train_step(pixel_values, labels)

    def parameters(self) -> NDArray[np.float32]:
        return self._trainer.parameters()

    def _record(self, pixel_values: NDArray[np.float32]) -> None:
        self.batches.append(hashlib.sha256(np.ascontiguousarray(pixel_values).tobytes()).hexdigest())


def run_natively(
    recorded: RecordedTask, artifacts: Path = ARTIFACTS, engine_name: str | None = None
) -> tuple[TaskResult, list[str]]:
    """Run the task in a native engine. Return the result and the digests of its batches."""
    engine = RecordingEngine(artifacts, engine_name)
    result = run_task(recorded.inputs, engine.kind, engine, lambda progress: None, time.monotonic)
    return result, engine.batches
