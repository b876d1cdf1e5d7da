"""Time the training of a round's users one by one, and together in one process: ``python -m benchmarks crowd``.

Both ways take turns, and the shortest CPU time of each counts. The benchmark aborts if their updates differ.
"""

from __future__ import annotations

import argparse
import sys
import time
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path

import numpy as np
import torch
from numpy.typing import NDArray

from benchmarks.common import OUT, report
from benchmarks.peers.models import MODELS
from benchmarks.peers.pictures import coloured
from benchmarks.torch_loop import load_users
from fedbus.agents.core.learning.augment import default_augmentation
from fedbus.agents.core.learning.task import TaskInputs, TaskResult, run_task
from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.core.learning.tasks_together import run_tasks
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.core.schemas.run_config import LEARNING_RATE
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.artifacts.building.build import build_artifacts
from fedbus.artifacts.default_task import DEFAULT_DIRECTORY
from fedbus.artifacts.engines.many_users import ManyUsersEngine
from fedbus.artifacts.engines.step import StepEngine
from fedbus.artifacts.manifest import MANIFEST_NAME, artifact_paths, load_manifest
from fedbus.artifacts.options import BuildOptions
from fedbus.artifacts.sources.declared_model import Images, Model
from fedbus.bus.schemas.values import Ref

ROUNDING = 1e-5
"""Largest L2 norm of the difference between two updates of a user, relative to that of the update."""
AMPLIFIED_ROUNDING = 0.03
"""The same after several steps of the CNN, in which rounding can switch a ReLU or change the winner of a pooling.

A change of its weights by 1e-7 changes an update by up to 0.85 % after five steps.
"""
FIRST_STEPS = 2
"""Steps after which every model must agree within ``ROUNDING``. The second starts from the user's own parameters."""
_REF = Ref(name="sha256-" + "0" * 64, size=1, sha256="0" * 64)


@dataclass(frozen=True)
class Round:
    """A round of a simulation.

    Attributes:
        model: name of the model in `benchmarks.peers.models`, or `vit` for the shipped artifacts.
        users: number of users.
        images: images of each user.
        batch: examples in a training step, or None for each misclassified image with its copies.
        colour: whether the model takes coloured images of 32x32 pixels.
        tolerance: largest relative difference between two whole updates of a user.
    """

    model: str
    users: int
    images: int
    batch: int | None = None
    colour: bool = False
    tolerance: float = ROUNDING

    def artifacts(self) -> Path:
        """Return the folder with the model's artifacts. Build them if they do not exist."""
        folder = OUT / "crowd" / self.model
        if self.model == "vit":
            return DEFAULT_DIRECTORY
        if not (folder / MANIFEST_NAME).exists():
            torch.manual_seed(0)
            inputs = Images(32, 3) if self.colour else Images(28, 1)
            folder.mkdir(parents=True, exist_ok=True)
            base = Model(MODELS[self.model](), inputs, 10, name=self.model)
            build_artifacts(base, BuildOptions("full"), folder, command="python -m benchmarks crowd")
        return folder

    def tasks(self, base: NDArray[np.float32]) -> list[TaskInputs]:
        """Return the users' tasks with images of the bundled sample."""
        spec = TaskSpec(
            run="crowd", round=1, artifacts=_REF, base_model=_REF, learning_rate=LEARNING_RATE, epochs=1,
            augmentations=0 if self.batch else 6, select="all" if self.batch else "mismatched",
            batch_size=self.batch, augmentation=default_augmentation(), encoding="float32",
        )  # fmt: skip
        tasks = []
        for number, user in enumerate(load_users(self.users, self.images, seed=0)):
            images = coloured(user.images, 32) if self.colour else user.images
            labels = tuple(user.labels.tolist())
            task = TaskAssigned(run="crowd", round=1, user=user.name, shard=_REF, labels=labels, spec=_REF, seed=number)
            tasks.append(TaskInputs(task, spec, images, base))
        return tasks


ROUNDS = {
    "default": Round("vit", users=100, images=20),
    "lr-mnist": Round("logistic-regression", users=10, images=60, batch=10),
    "cnn": Round("small-cnn", users=4, images=50, batch=10, colour=True, tolerance=AMPLIFIED_ROUNDING),
}


def compare(name: str, planned: Round, turns: int, threads: int) -> None:
    """Measure a round both ways, and report the time for each user."""
    folder = planned.artifacts()
    manifest = load_manifest(folder)
    files = artifact_paths(manifest, folder)
    kind = open_task_type("image-classification", manifest.model)
    base = np.fromfile(files["trainable"], "<f4")
    engine = StepEngine(manifest, files, threads=threads)
    crowd = ManyUsersEngine(manifest, files, threads=threads)

    def one_by_one(tasks: list[TaskInputs]) -> list[TaskResult]:
        return [run_task(task, kind, engine, lambda _: None, time.monotonic) for task in tasks]

    def all_at_once(tasks: list[TaskInputs]) -> list[TaskResult]:
        return run_tasks(tasks, kind, crowd, time.monotonic)

    if planned.batch:
        short_tasks = replace(planned, images=FIRST_STEPS * planned.batch).tasks(base)
        check(one_by_one(short_tasks), all_at_once(short_tasks), ROUNDING)
    tasks = planned.tasks(base)
    check(one_by_one(tasks), all_at_once(tasks), planned.tolerance)
    ways = [one_by_one, all_at_once]
    times: list[list[float]] = [[], []]
    for _ in range(turns):
        for way, measured in zip(ways, times, strict=True):
            started = time.process_time()
            way(tasks)
            measured.append((time.process_time() - started) * 1e3 / len(tasks))
    alone, together = map(min, times)
    report(
        f"crowd_{name}",
        ours=together,
        reference=alone,
        unit="ms of CPU time per user",
        users=len(tasks),
        threads=threads,
    )


def check(alone: Sequence[TaskResult], together: Sequence[TaskResult], tolerance: float) -> None:
    """Exit with an error if the updates of a user differ by more than this fraction of their norm."""
    for one, other in zip(alone, together, strict=True):
        difference = float(np.linalg.norm(one.delta - other.delta))
        size = float(np.linalg.norm(one.delta))
        if not difference <= tolerance * size:
            sys.exit(f"an update of norm {size:.2g} differs by {difference:.2g}, which is more than rounding")


def main() -> None:
    """Measure the rounds one after the other."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", nargs="+", choices=tuple(ROUNDS), default=tuple(ROUNDS))
    parser.add_argument("--turns", type=int, default=5, help="number of measurements of each way")
    parser.add_argument("--threads", type=int, default=1, help="threads of each engine")
    arguments = parser.parse_args()
    for name in arguments.rounds:
        compare(name, ROUNDS[name], arguments.turns, arguments.threads)


if __name__ == "__main__":
    main()
