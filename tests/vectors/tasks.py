"""Tasks of every type, with the training steps that Python and TypeScript must both derive from them."""

from __future__ import annotations

import base64
import hashlib
import itertools
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.augment import default_augmentation
from fedbus.agents.core.learning.task import TaskInputs, TaskProgress, run_task
from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.artifacts.model_specs import ImageSpec, ModelFacts, TextClassifierSpec, TextSpec, VectorSpec
from fedbus.artifacts.task_type_names import DEFAULT_TASK_TYPE
from fedbus.bus.schemas.values import Ref
from fedbus.data.user_dataset import encode_examples

REF = Ref(name="sha256-" + "a" * 64, size=12, sha256="a" * 64)
ABOUT: Any = {"architecture": "Small", "parameters_total": 3, "licence": "MIT"}
COLOUR = ImageSpec(
    image_size=5, channels=3, classes=("a", "b", "c"), mean=(0.5, 0.4, 0.3), std=(0.5, 0.2, 0.1), **ABOUT
)
SPECTROGRAM = ImageSpec(image_size=(3, 7), channels=1, classes=("a", "b"), mean=(0.2,), std=(0.25,), **ABOUT)
TABLE = VectorSpec(values=4, classes=("a", "b", "c"), **ABOUT)
LETTERS = TextSpec(tokens=5, classes=tuple("abcdefg"), **ABOUT)
MESSAGES = TextClassifierSpec(tokens=6, vocabulary=40, padding=3, classes=("ham", "spam"), **ABOUT)


class RecordingEngine:
    """An engine that returns given outputs, and records the batches of all training steps."""

    def __init__(self, outputs: NDArray[np.float32]) -> None:
        self.steps: list[dict[str, object]] = []
        self._outputs = outputs

    def begin(self, base: NDArray[np.float32], learning_rate: float | None) -> None:
        """Do nothing."""

    def features(self, inputs: NDArray[np.float32]) -> NDArray[np.float32]:
        """Return the inputs unchanged."""
        return inputs

    def predict(self, features: NDArray[np.float32]) -> NDArray[np.float32]:
        """Return the given outputs."""
        return self._outputs

    def train_step(self, features: NDArray[np.float32], targets: NDArray[np.int64]) -> float:
        """Record the batch and return the number of the step as its loss."""
        assert features.dtype == np.float32
        digest = hashlib.sha256(features.astype("<f4").tobytes()).hexdigest()
        self.steps.append({"examples": len(features), "features": digest, "targets": targets.ravel().tolist()})
        return float(len(self.steps))

    def parameters(self) -> NDArray[np.float32]:
        """Return zeros, as for a model that training has not changed."""
        return np.zeros(3, np.float32)


def task_cases() -> list[dict[str, object]]:
    """Return a case for each task type and each way of dividing examples into steps."""
    generator = np.random.default_rng(5)
    images = generator.integers(0, 256, (9, 5, 5, 3), np.uint8)
    spectrograms = np.random.default_rng(6).integers(0, 256, (6, 3, 7, 1), np.uint8)
    vectors = generator.normal(size=(23, 4)).astype(np.float32)
    windows = generator.integers(0, 7, (12, 5), np.int32)
    messages = np.where(np.arange(6) <= np.arange(11)[:, None] % 6, generator.integers(0, 40, (11, 6)), -1)
    everything = {"select": "all", "batch_size": 4, "augmentations": 0}
    return [
        _case("mismatched images", DEFAULT_TASK_TYPE, COLOUR, images, seed=77, augmentations=2, epochs=2),
        _case("mismatched images, no copies", DEFAULT_TASK_TYPE, COLOUR, images, seed=3, augmentations=0),
        _case("all images", DEFAULT_TASK_TYPE, COLOUR, images, seed=2**32 - 1, epochs=2, **everything),
        _case("oblong images", DEFAULT_TASK_TYPE, SPECTROGRAM, spectrograms, seed=8, augmentations=3),
        _case("all vectors", "vectors", TABLE, vectors, seed=0, epochs=3, **everything | {"batch_size": 10}),
        _case("mismatched vectors", "vectors", TABLE, vectors, seed=9, augmentations=0, batch_size=3),
        _case("all text", "text", LETTERS, windows, seed=123_456_789, epochs=2, **everything),
        _case("all messages", "text-classification", MESSAGES, messages.astype(np.int32), seed=4, **everything),
        _case("mismatched text", "text", LETTERS, windows, seed=1, augmentations=0, batch_size=1_000),
    ]


def _case(
    name: str, kind: str, model: ModelFacts, examples: NDArray[Any], *, seed: int, epochs: int = 1, **steps: Any
) -> dict[str, object]:
    generator, classes = np.random.default_rng(seed), len(model.classes)
    positions = model.input_shape if isinstance(model, TextSpec) else ()
    outputs = generator.normal(size=(len(examples), *positions, classes)).astype(np.float32)
    # Every fourth example has no label.
    labels = [int(generator.integers(classes)) if index % 4 != 2 else None for index in range(len(examples))]
    task = TaskAssigned(run="run-1", round=1, user="u", shard=REF, labels=tuple(labels), spec=REF, seed=seed)
    spec = TaskSpec(
        run="run-1",
        round=1,
        artifacts=REF,
        base_model=REF,
        kind=kind,
        learning_rate=0.1,
        epochs=epochs,
        augmentation=default_augmentation(),
        encoding="float32",
        **steps,
    )
    engine, progress = RecordingEngine(outputs), list[TaskProgress]()
    shard, base = encode_examples(examples), np.zeros(3, np.float32)
    task_type = open_task_type(kind, model)
    inputs = TaskInputs(task, spec, task_type.decode(shard).examples, base)
    metrics = run_task(inputs, task_type, engine, progress.append, itertools.count().__next__).metrics
    return {
        "name": name,
        "model": model.model_dump(mode="json"),
        "spec": spec.model_dump(mode="json"),
        "shard": base64.b64encode(shard).decode(),
        "labels": labels,
        "seed": seed,
        "outputs": base64.b64encode(outputs.astype("<f4").tobytes()).decode(),
        "steps": engine.steps,
        "trained": [report.trained_images for report in progress],
        "metrics": metrics.model_dump(mode="json", include={"predictions", "examples", "mismatched_images"}),
    }
