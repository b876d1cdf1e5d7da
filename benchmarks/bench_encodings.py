"""Compare update encodings on the default task: bytes per update, error of the mean update, and accuracy.

The task runs in one process with the native engine. Every user's update is encoded and decoded, as between client and
aggregator, and updates are averaged as with the strategy ``fedavg``.
"""

from __future__ import annotations

import argparse
import time
from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray

from benchmarks.common import report
from fedbus.agents.core.labels.simulated import simulated_labels
from fedbus.agents.core.learning.augment import augmentation_for
from fedbus.agents.core.learning.encodings import clipped_parts, encode_update
from fedbus.agents.core.learning.fixed_point import FixedPointSum
from fedbus.agents.core.learning.task import TaskInputs, run_task
from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.core.schemas.run_config import LEARNING_RATE_DECAY
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS, DEFAULT_HELD_OUT_DATA, DEFAULT_USERS_DATA
from fedbus.agents.runtime.engines import open_engine
from fedbus.artifacts.manifest import artifact_paths, load_manifest
from fedbus.bus.schemas.values import Ref
from fedbus.data.dataset import load_dataset
from fedbus.data.partition import partition
from fedbus.preparing.checks.run_data import user_name

ENCODINGS = ("float32", "float16", "int8", "topk:0.25", "topk:0.1", "topk:0.01")
REF = Ref(name="sha256-" + "0" * 64, size=0, sha256="0" * 64)
"""Reference to no object, for required fields that have no effect here."""


@dataclass(frozen=True)
class Outcome:
    """Results of a run with one encoding: bytes per update, mean update of round 1, and final accuracy."""

    size: int
    first_mean: NDArray[np.float64]
    accuracy: float


def run(encoding: str, rounds: int, users: int) -> Outcome:
    """Run the default task with an encoding."""
    manifest = load_manifest(DEFAULT_ARTIFACTS)
    paths = artifact_paths(manifest, DEFAULT_ARTIFACTS)
    engine = open_engine(manifest, paths)
    kind = open_task_type(manifest.kind, manifest.model)
    dataset = load_dataset(DEFAULT_USERS_DATA)
    held_out = load_dataset(DEFAULT_HELD_OUT_DATA)
    owned = partition(dataset, users, 20, "in-order", seed=0)
    model = np.fromfile(paths["trainable"], "<f4").astype(np.float32)
    first = np.zeros(len(model))
    size = 0
    for number in range(1, rounds + 1):
        rate = manifest.optimizer.learning_rate * LEARNING_RATE_DECAY ** (number - 1)
        spec = TaskSpec(
            run="bench",
            round=number,
            artifacts=REF,
            base_model=REF,
            learning_rate=rate,
            epochs=1,
            augmentations=6,
            augmentation=augmentation_for(manifest.model),
            encoding=encoding,
        )
        total = FixedPointSum(len(model))
        for user, indices in enumerate(owned):
            name = user_name(user, users)
            truth = dataset.labels[indices].tolist()
            labels = simulated_labels(truth, len(dataset.classes), error_rate=0.05, seed=0, user=name)
            seed = number * 100_000 + user
            task = TaskAssigned(run="bench", round=number, user=name, shard=REF, labels=labels, spec=REF, seed=seed)
            inputs = TaskInputs(task, spec, dataset.images[indices], model)
            result = run_task(inputs, kind, engine, lambda _: None, time.monotonic)
            data = encode_update(result.delta, encoding)
            size = len(data)
            total.add_update(clipped_parts(data, encoding, len(model)), result.metrics.examples)
        updated = total.applied_to(model)
        if number == 1:
            first = updated.astype(np.float64) - model
        model = updated
    engine.begin(model, None)
    outputs = engine.predict(engine.features(kind.inputs(held_out.images)))
    return Outcome(size, first, kind.scores(outputs, held_out.labels).score.value_and_loss[0])


def main() -> None:
    """Report the result of each encoding."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--users", type=int, default=100)
    arguments = parser.parse_args()
    plain = run("float32", arguments.rounds, arguments.users)
    for encoding in ENCODINGS:
        outcome = plain if encoding == "float32" else run(encoding, arguments.rounds, arguments.users)
        error = np.linalg.norm(outcome.first_mean - plain.first_mean) / np.linalg.norm(plain.first_mean)
        report(
            f"encoding_{encoding.replace(':', '_').replace('.', '_')}",
            ours=outcome.size,
            reference=plain.size,
            unit="bytes per update",
            goal="none; shows size and error",
            relative_error_of_the_mean=float(error),
            accuracy=outcome.accuracy,
            accuracy_float32=plain.accuracy,
            rounds=arguments.rounds,
        )


if __name__ == "__main__":
    main()
