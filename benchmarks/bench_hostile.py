"""Measure how much accuracy hostile clients cost, with updates clipped to a multiple of the round's median norm.

The native engine trains the demo's model in two worker processes, without a broker or agents. Some users send an attack
instead of their trained update. Updates are averaged as in the aggregator with the strategy ``fedavg``.
"""

from __future__ import annotations

import argparse
import functools
import time
from collections.abc import Callable, Sequence
from concurrent.futures import Executor, ProcessPoolExecutor
from dataclasses import dataclass, field

import numpy as np
from numpy.typing import NDArray
from rich.console import Console
from rich.table import Table

from benchmarks.common import report
from fedbus.agents.core.labels.simulated import simulated_labels
from fedbus.agents.core.learning.augment import augmentation_for
from fedbus.agents.core.learning.fixed_point import FixedPointSum
from fedbus.agents.core.learning.interfaces import Engine
from fedbus.agents.core.learning.limits import clip_factor, median_limit
from fedbus.agents.core.learning.task import TaskInputs, run_task
from fedbus.agents.core.learning.task_type import TaskType
from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.core.schemas.run_config import LEARNING_RATE, LEARNING_RATE_DECAY, AugmentationSpec
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS, DEFAULT_HELD_OUT_DATA, DEFAULT_USERS_DATA
from fedbus.agents.runtime.engines import open_engine
from fedbus.artifacts.manifest import artifact_paths, load_manifest
from fedbus.bus.schemas.values import Ref
from fedbus.data.dataset import load_dataset
from fedbus.data.partition import partition
from fedbus.preparing.checks.run_data import user_name

REF = Ref(name="sha256-" + "0" * 64, size=0, sha256="0" * 64)
"""Reference to no object, for required fields that have no effect here."""
# Images of each user.
IMAGES = 20
Vector = NDArray[np.float32]
Attack = Callable[[Vector, Vector, np.random.Generator], Vector]
"""Computes a hostile update from the user's honest update, the mean of all honest updates and a random generator."""


def huge(own: Vector, _mean: Vector, _random: np.random.Generator) -> Vector:
    """Return the same large value for every parameter."""
    return np.full_like(own, 1e3)


def flipped(own: Vector, _mean: Vector, _random: np.random.Generator) -> Vector:
    """Return the honest update multiplied by -100."""
    return -100 * own


def noise(own: Vector, _mean: Vector, random: np.random.Generator) -> Vector:
    """Return Gaussian noise with a standard deviation of 1."""
    return random.standard_normal(own.size).astype(np.float32)


def against(_own: Vector, mean: Vector, _random: np.random.Generator) -> Vector:
    """Return the mean of all honest updates multiplied by -100. All attackers send the same update."""
    return -100 * mean


ATTACKS: dict[str, Attack] = {attack.__name__: attack for attack in (huge, flipped, noise, against)}


@dataclass(frozen=True)
class Round:
    """Number of a round, its number of users and the model that they start from."""

    number: int
    users: int
    model: Vector = field(repr=False)


@functools.cache
def opened() -> tuple[Engine, TaskType]:
    """Return this process's engine and task type."""
    manifest = load_manifest(DEFAULT_ARTIFACTS)
    return open_engine(manifest, artifact_paths(manifest, DEFAULT_ARTIFACTS)), open_task_type(
        manifest.kind, manifest.model
    )


@functools.cache
def augmentation() -> AugmentationSpec:
    """Return the augmentation of the default task."""
    return augmentation_for(load_manifest(DEFAULT_ARTIFACTS, verify=False).model)


@functools.cache
def owned(users: int) -> list[tuple[NDArray[np.uint8], tuple[int | None, ...]]]:
    """Return the images and labels of each user."""
    dataset = load_dataset(DEFAULT_USERS_DATA)
    parts = partition(dataset, users, IMAGES, "in-order", seed=0)
    labels = (
        simulated_labels(
            dataset.labels[part].tolist(), len(dataset.classes), error_rate=0.05, seed=0, user=user_name(user, users)
        )
        for user, part in enumerate(parts)
    )
    return [(dataset.images[part], part_labels) for part, part_labels in zip(parts, labels, strict=True)]


def trained(start: Round, user: int) -> Vector:
    """Return the honest update of a user."""
    engine, kind = opened()
    images, labels = owned(start.users)[user]
    spec = TaskSpec(
        run="bench",
        round=start.number,
        artifacts=REF,
        base_model=REF,
        learning_rate=LEARNING_RATE * LEARNING_RATE_DECAY ** (start.number - 1),
        epochs=1,
        augmentations=6,
        augmentation=augmentation(),
        encoding="float32",
    )
    seed = start.number * 100_000 + user
    task = TaskAssigned(
        run="bench",
        round=start.number,
        user=user_name(user, start.users),
        shard=REF,
        labels=labels,
        spec=REF,
        seed=seed,
    )
    return run_task(TaskInputs(task, spec, images, start.model), kind, engine, lambda _: None, time.monotonic).delta


def accuracy(model: Vector) -> float:
    """Return the accuracy on the held-out images."""
    engine, kind = opened()
    held_out = load_dataset(DEFAULT_HELD_OUT_DATA)
    engine.begin(model, None)
    outputs = engine.predict(engine.features(kind.inputs(held_out.images)))
    return kind.scores(outputs, held_out.labels).score.value_and_loss[0]


def next_model(model: Vector, updates: Sequence[Vector], multiple: float | None) -> Vector:
    """Add the mean of the updates to the model.

    Unless ``multiple`` is None, each update is first clipped to this multiple of the updates' median norm.
    """
    norms = [float(np.linalg.norm(update.astype(np.float64))) for update in updates]
    limit = median_limit(norms, multiple) if multiple is not None else None
    total = FixedPointSum(len(model))
    for update, norm in zip(updates, norms, strict=True):
        factor = clip_factor(norm, limit)
        total.add_update([(slice(0, len(model)), update if factor is None else update * factor)], IMAGES)
    return total.applied_to(model)


@dataclass
class Run:
    """A training of the demo's model in which ``hostile`` users send an attack.

    Updates are clipped to ``multiple`` times the round's median norm, or not at all if it is None.
    """

    multiple: float | None
    attack: str = ""
    hostile: int = 0
    accuracies: list[float] = field(default_factory=list)

    def train(self, pool: Executor, rounds: int, users: int) -> None:
        """Run all rounds and record the accuracy after each."""
        manifest = load_manifest(DEFAULT_ARTIFACTS)
        model = np.fromfile(artifact_paths(manifest, DEFAULT_ARTIFACTS)["trainable"], "<f4").astype(np.float32)
        random = np.random.default_rng(0)
        for number in range(1, rounds + 1):
            start = Round(number, users, model)
            updates = list(pool.map(functools.partial(trained, start), range(users), chunksize=5))
            mean = np.mean(updates, axis=0)
            for attacker in range(self.hostile):
                # Distribute the attackers evenly, because neighbouring users have images of similar classes.
                user = attacker * users // max(1, self.hostile)
                updates[user] = ATTACKS[self.attack](updates[user], mean, random)
            model = next_model(model, updates, self.multiple)
            self.accuracies.append(accuracy(model))


def main() -> None:
    """Run all attacks, and report the accuracy that each costs."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=10)
    parser.add_argument("--users", type=int, default=100)
    parser.add_argument(
        "--multiple", type=float, nargs="*", default=[1.5], help="clip to these multiples of the median norm"
    )
    parser.add_argument("--attacks", nargs="*", default=list(ATTACKS), choices=list(ATTACKS))
    parser.add_argument("--without", action="store_true", help="also run the attacks without clipping")
    arguments = parser.parse_args()
    counts = (1, arguments.users // 10)
    runs = [Run(None)]
    for multiple in (None, *arguments.multiple) if arguments.without else arguments.multiple:
        if multiple is not None:
            runs.append(Run(multiple))
        runs += [Run(multiple, attack, count) for attack in arguments.attacks for count in counts]
    table = Table("clipped to", "attack", "hostile", "accuracy", "lost, points", title="hostile clients")
    with ProcessPoolExecutor(2) as pool:
        for run in runs:
            run.train(pool, arguments.rounds, arguments.users)
            lost = 100 * (runs[0].accuracies[-1] - run.accuracies[-1])
            clipped = f"{run.multiple:g} x median" if run.multiple is not None else "not clipped"
            report(
                f"hostile_{run.attack or 'none'}_{run.hostile}_{'plain' if run.multiple is None else run.multiple}",
                ours=run.accuracies[-1],
                reference=runs[0].accuracies[-1],
                unit="accuracy",
                goal="at most 1 point lost with one hostile client, 3 with a tenth, 0.2 without any",
                lost_points=lost,
                rounds=arguments.rounds,
                users=arguments.users,
            )
            table.add_row(
                clipped,
                run.attack or "none",
                str(run.hostile),
                f"{run.accuracies[-1]:.2%}",
                f"{lost:+.2f}",
            )
    Console().print(table)


if __name__ == "__main__":
    main()
