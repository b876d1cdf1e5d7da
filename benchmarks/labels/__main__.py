"""Measure the accuracy with own classes on public photos: ``python -m benchmarks.labels CLONES``.

``CLONES`` is a folder with the repositories that ``sets.py`` names. Each seed draws nine tenths of a set's training
photos. The first call labels all photos and computes their features, which takes about 45 minutes on two cores. Later
calls find both in the cache.
"""

from __future__ import annotations

import argparse
from collections import defaultdict
from collections.abc import Mapping, Sequence
from pathlib import Path
from statistics import fmean

import numpy as np
from rich.console import Console
from rich.table import Table

from benchmarks.common import write
from benchmarks.labels.sets import SETS, PhotoSet
from benchmarks.labels.teaching import Floats, Indices, Training, head_of, raw_labels_of, self_trained
from benchmarks.scenario.judge import Judge
from fedbus.agents.core.labels.doubt import doubts_of
from fedbus.agents.core.schemas.run_config import SIGLIP
from fedbus.data.image_format import ImageFormat, Resizing
from fedbus.data.images.decoding import read_image
from fedbus.tools.run_control.pretrained_artifacts import DEFAULT_MODEL, build_pretrained

BACKBONES = {"ViT-base": DEFAULT_MODEL, "dinov2-small": "facebook/dinov2-small", "SigLIP 2": SIGLIP}
LABELLER = "labeller"
DRAWN_SHARE = 0.9
TRUE_LABELS_PER_CLASS = 5
REVIEWED = 20
"""A person looks at so many of the most doubtful photos."""
_FORMAT = ImageFormat(size=224, channels=3)
"""The input of all three backbones."""
Figures = dict[str, dict[str, list[float]]]
"""The value of each seed, by the table and the row."""


def most_doubtful(training: Training) -> Indices:
    """Return the indices of the photos that the review page shows first."""
    answers = training.labelled.answers
    doubts = doubts_of(answers, [None] * len(answers), len(training.classes))
    return np.argsort([-(doubt or 0) for doubt in doubts], kind="stable")[:REVIEWED]


def rows_of(training: Training, features: Floats) -> dict[str, Floats]:
    """Return the weights of the photos for each row of a backbone's table."""
    sorted_photos = training.first_of_each_class(TRUE_LABELS_PER_CLASS)
    probabilities = training.weights(known=np.zeros(0, np.int64))
    return {
        "best class": training.one_hot(training.labelled.labels),
        "probabilities": probabilities,
        "with self-training": self_trained(features, probabilities),
        f"with {REVIEWED} reviewed": training.weights(most_doubtful(training), are_reviewed=True),
        "with 5 true labels a class": training.weights(sorted_photos),
        "those 5 alone": training.one_hot(training.true_labels(sorted_photos)),
        "all true labels": training.one_hot(training.truth.tolist()),
    }


def measure(photo_set: PhotoSet, clones: Path, backbones: Sequence[str], seeds: int) -> Figures:
    """Return the figures of one set."""
    train, test = photo_set.photos(clones)
    photos = train | test
    classes = sorted(set(photos.values()))
    truth = np.array([classes.index(name) for name in photos.values()])
    images = [read_image(photo, _FORMAT, Resizing()) for photo in photos]
    raw_labels = raw_labels_of(images, classes)
    is_right = np.array([raw_label.text == name for raw_label, name in zip(raw_labels, photos.values(), strict=True)])
    tested = np.arange(len(train), len(photos))
    features = {}
    for name in backbones:
        judge = Judge(build_pretrained(BACKBONES[name], classes, whole_photos=True))
        features[name] = judge.features(images).astype(np.float64)

    figures: Figures = defaultdict(lambda: defaultdict(list))
    for seed in range(seeds):
        drawn = np.random.default_rng(seed).permutation(len(train))[: int(DRAWN_SHARE * len(train))]
        training = Training([raw_labels[index] for index in drawn], truth[drawn], classes)
        figures[LABELLER]["accuracy"].append(100 * is_right[tested].mean())
        figures[LABELLER]["on training photos"].append(100 * is_right[drawn].mean())
        figures[LABELLER][f"wrong among the first {REVIEWED}"].append((~is_right[drawn][most_doubtful(training)]).sum())
        for name, of_all in features.items():
            for row, weights in rows_of(training, of_all[drawn]).items():
                predicted = (of_all[tested] @ head_of(of_all[drawn], weights).T).argmax(axis=1)
                figures[name][row].append(100 * np.mean(predicted == truth[tested]))
    return figures


def print_table(name: str, by_set: Mapping[str, Mapping[str, float]]) -> None:
    """Print a column for each set, and their mean."""
    titles = [f"{of_set} (tuned)" if SETS[of_set].is_tuned else of_set for of_set in by_set]
    table = Table(name, *titles, "mean")
    for row in next(iter(by_set.values())):
        values = [rows[row] for rows in by_set.values()]
        table.add_row(row, *(f"{value:.1f}" for value in (*values, fmean(values))))
    Console(width=120).print(table)


def main() -> None:
    """Measure the sets, and print a table for the labeller and for each backbone."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("clones", type=Path)
    parser.add_argument("--sets", nargs="+", choices=SETS, default=list(SETS))
    parser.add_argument("--backbones", nargs="+", choices=BACKBONES, default=list(BACKBONES))
    parser.add_argument("--seeds", type=int, default=3)
    arguments = parser.parse_args()
    tables: dict[str, dict[str, dict[str, float]]] = defaultdict(dict)
    for name in arguments.sets:
        print(f"measuring {name}", flush=True)
        for table, rows in measure(SETS[name], arguments.clones, arguments.backbones, arguments.seeds).items():
            tables[table][name] = {row: fmean(of_seeds) for row, of_seeds in rows.items()}
    for table, by_set in tables.items():
        print_table(table, by_set)
    write("labels", tables)


if __name__ == "__main__":
    main()
