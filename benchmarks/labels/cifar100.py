"""Compare class sums with the published heads of their family: ``python -m benchmarks.labels.cifar100 CLONES``.

All heads get dinov2-small's features of the same images, their true labels, and the same 100 users. Ours is solved from
the sums that these users send in a run. The first call computes the features, which takes 20 minutes on two cores.
"""

from __future__ import annotations

import argparse
from collections.abc import Callable
from functools import partial, reduce
from itertools import islice
from operator import add
from pathlib import Path
from statistics import fmean
from typing import NamedTuple

import numpy as np
from rich.console import Console
from rich.table import Table

from benchmarks.common import write
from benchmarks.labels.sets import SETS, folder_name, shuffled
from benchmarks.labels.teaching import Floats, Indices
from benchmarks.scenario.judge import Judge
from fedbus.agents.core.learning.class_sums import ClassSums, HeadShape, unit_rows
from fedbus.agents.core.schemas.class_sums import CLASS_SUMS
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.class_sums.memory import HeadMemory
from fedbus.class_sums.parts import parts_of
from fedbus.class_sums.settings import sums_in_update
from fedbus.data.partition import dirichlet_split
from fedbus.preparing.models.pretrained import build_pretrained

MODEL = "facebook/dinov2-small"
IMAGES = {"train": 10_000, "test": 2_000}
CLASSES = 100
USERS = 100
ALPHA = 0.1
SEEDS = 3
RIDGE_PENALTY = 0.01
COVARIANCE_SHRINKAGE = 0.1
"""The default of FedCOF's code for Fed3R, and the value in its instructions."""
PENALTIES = (RIDGE_PENALTY, 100, 10_000)
"""That default is far too small for these features, so Fed3R also gets larger ones."""


class Users(NamedTuple):
    """The features and labels of all training images, and the indices of each user's."""

    features: Floats
    labels: Indices
    owned: list[list[int]]

    def class_means(self) -> Floats:
        """Return the mean features of each class."""
        return np.stack([self.features[self.labels == label].mean(axis=0) for label in range(CLASSES)])


def class_sums(users: Users) -> Floats:
    """Return our head, from the updates that a run with these users asks for."""
    shape = HeadShape(CLASSES, users.features.shape[1])
    config = RunConfig.model_construct(strategy=CLASS_SUMS, users=USERS, images_per_user=len(users.labels) // USERS)
    with_gram = sums_in_update(config, shape) == shape.sums(with_gram=True)
    updates = (
        ClassSums.of(users.features[own], users.labels[own], CLASSES, with_gram=with_gram) for own in users.owned
    )
    memory = HeadMemory.first(shape)
    if with_gram:
        memory = memory.with_total(reduce(add, updates), 1)
    else:
        memory = memory.with_parts(np.concatenate([parts_of(update, 1) for update in updates]))
    return memory.model(CLASSES * shape.features).reshape(shape).astype(np.float64)


def fed_ncm(users: Users) -> Floats:
    """Return the class means with length 1 (Legate et al. 2023, arXiv 2306.03937)."""
    return unit_rows(users.class_means())


def fed_3r(users: Users, penalty: float) -> Floats:
    """Return the ridge regression on all images (Fanì et al. 2024, arXiv 2406.01116)."""
    return _ridge(users, users.features.T @ users.features, penalty)


def fed_cof(users: Users) -> Floats:
    """Return that regression with covariances from the users' class means (Goswami et al., arXiv 2412.14326)."""
    size = users.features.shape[1]
    overall = users.features.mean(axis=0)
    gram = len(users.labels) * np.outer(overall, overall)
    for label, mean in enumerate(users.class_means()):
        of_users = (users.features[own][users.labels[own] == label] for own in users.owned)
        groups = [group for group in of_users if len(group)]
        deviations = np.stack([np.sqrt(len(group)) * (group.mean(axis=0) - mean) for group in groups])
        covariance = deviations.T @ deviations / max(len(groups) - 1, 1) + COVARIANCE_SHRINKAGE * np.eye(size)
        gram += (sum(map(len, groups)) - 1) * covariance
    return _ridge(users, gram, RIDGE_PENALTY)


def _ridge(users: Users, gram: Floats, penalty: float) -> Floats:
    sums = np.eye(CLASSES)[users.labels].T @ users.features
    weights = np.linalg.solve(gram + penalty * np.eye(len(gram)), sums.T).T
    return unit_rows(weights.astype(np.float64))


HEADS: dict[str, Callable[[Users], Floats]] = {
    "class-sums": class_sums,
    "FedNCM": fed_ncm,
    **{f"Fed3R, penalty {penalty:g}": partial(fed_3r, penalty=penalty) for penalty in PENALTIES},
    "FedCOF": fed_cof,
}


def images_of(clones: Path, part: str) -> dict[Path, str]:
    """Return the class of each image that the benchmark uses of the part "train" or "test"."""
    folder = SETS["cifar"].clone_in(clones) / part
    return dict(islice(shuffled(folder.glob("*/*.png"), folder_name).items(), IMAGES[part]))


def main() -> None:
    """Print each head's mean accuracy."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("clones", type=Path)
    clones = parser.parse_args().clones
    train, test = (images_of(clones, part) for part in IMAGES)
    classes = sorted(set(train.values()))
    judge = Judge(build_pretrained(MODEL, classes))
    features, test_features = (judge.features_of_files(part).astype(np.float64) for part in (train, test))
    labels, truth = (np.array([classes.index(name) for name in part.values()]) for part in (train, test))

    accuracies: dict[str, list[float]] = {name: [] for name in HEADS}
    for seed in range(SEEDS):
        users = Users(features, labels, dirichlet_split(labels, USERS, len(labels) // USERS, alpha=ALPHA, seed=seed))
        for name, head_of in HEADS.items():
            accuracies[name].append(100 * np.mean((test_features @ head_of(users).T).argmax(axis=1) == truth))
    table = Table("CIFAR-100", "accuracy in %")
    for name, of_seeds in accuracies.items():
        table.add_row(name, f"{fmean(of_seeds):.1f}")
    Console().print(table)
    write("labels-cifar100", accuracies)


if __name__ == "__main__":
    main()
