"""Measure the accuracy with own classes on public photos: ``python -m benchmarks.labels CLONES``.

``CLONES`` is a folder with the repositories that ``sets.py`` names. Each seed draws nine tenths of a set's training
photos. The first call labels all photos and computes their features, which takes about 15 minutes on two cores. Later
calls find both in the cache. It needs scikit-learn.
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

from benchmarks import needs
from benchmarks.common import write
from benchmarks.labels.encoded import FORMAT
from benchmarks.labels.plain_script import PENALTIES
from benchmarks.labels.sets import FURTHER_SETS, SETS, PhotoSet
from benchmarks.labels.teaching import Floats, Training, raw_labels_of
from benchmarks.needs import sklearn
from benchmarks.scenario.judge import Judge
from fedbus.agents.core.learning.class_sums import unit_rows
from fedbus.agents.core.schemas.run_config import SIGLIP
from fedbus.artifacts.options import FEW_PHOTOS_MODEL
from fedbus.class_sums.memory import weighted_head
from fedbus.data.image_format import Resizing
from fedbus.data.images.decoding import read_image
from fedbus.preparing.models.pretrained import DEFAULT_MODEL, build_pretrained

BACKBONES = {
    "SigLIP 2": SIGLIP,
    "ViT-base": DEFAULT_MODEL,
    "dinov2-small": "facebook/dinov2-small",
    "MobileNetV3": FEW_PHOTOS_MODEL,
}
DRAWN_SHARE = 0.9
TRUE_LABELS_PER_CLASS = 5
FEW, MORE = 20, 50
"""A person labels this many photos."""
_ALL_SETS = SETS | FURTHER_SETS
Figures = dict[str, dict[str, list[float]]]
"""The value of each seed, by the table and the row."""


def rows_of(training: Training, seed: int) -> dict[str, Floats]:
    """Return the weights of the photos for each row of a backbone's table."""
    photos = len(training.truth)
    on_page = training.reviewed_on_page(MORE)
    at_random = np.random.default_rng([seed, 1]).permutation(photos)[:FEW].tolist()
    sorted_photos = training.first_of_each_class(TRUE_LABELS_PER_CLASS)
    return {
        "no labels": training.weights([]),
        f"{FEW} on the page": training.weights(on_page[:FEW]),
        f"those {FEW} alone": training.only(on_page[:FEW]),
        f"{FEW} in the CSV file": training.weights(training.reviewed_in_file(FEW)),
        f"{FEW} at random": training.weights(at_random),
        f"{FEW} at random, not carried over": training.weights(at_random, carries_over=False, are_sorted=True),
        f"{MORE} on the page": training.weights(on_page),
        f"{TRUE_LABELS_PER_CLASS} of each class": training.weights(sorted_photos, are_sorted=True),
        f"those {TRUE_LABELS_PER_CLASS} alone": training.only(sorted_photos),
        "all true labels": training.only(range(photos)),
    }


def measure(photo_set: PhotoSet, clones: Path, backbones: Sequence[str], seeds: int) -> Figures:
    """Return the figures of one set."""
    train, test = photo_set.photos(clones)
    photos = train | test
    classes = sorted(set(photos.values()))
    truth = np.array([classes.index(name) for name in photos.values()])
    images = [read_image(photo, FORMAT, Resizing()) for photo in photos]
    raw_labels = raw_labels_of(images, classes)
    guesses = np.array([classes.index(raw_label.text or "") for raw_label in raw_labels])
    tested = np.arange(len(train), len(photos))
    features = {}
    for name in backbones:
        judge = Judge(build_pretrained(BACKBONES[name], classes, whole_photos=True))
        features[name] = judge.features(images).astype(np.float64)

    figures: Figures = defaultdict(lambda: defaultdict(list))
    for seed in range(seeds):
        drawn = np.random.default_rng(seed).permutation(len(train))[: int(DRAWN_SHARE * len(train))]
        rows = rows_of(Training([raw_labels[index] for index in drawn], truth[drawn], classes), seed)
        for name, of_all in features.items():
            units = unit_rows(of_all)
            script = sklearn("linear_model").RidgeClassifierCV(PENALTIES).fit(units[drawn], guesses[drawn])
            predictions = {"the teacher": guesses[tested], "the script": script.predict(units[tested])}
            for row, weights in rows.items():
                predictions[row] = (of_all[tested] @ weighted_head(of_all[drawn], weights).T).argmax(axis=1)
            for row, predicted in predictions.items():
                figures[name][row].append(100 * np.mean(predicted == truth[tested]))
                balanced = sklearn("metrics").balanced_accuracy_score(truth[tested], predicted)
                figures[f"{name}, balanced"][row].append(100 * balanced)
    return figures


def print_table(name: str, by_set: Mapping[str, Mapping[str, float]]) -> None:
    """Print a column for each set, and their mean."""
    titles = [f"{of_set} (tuned)" if _ALL_SETS[of_set].is_tuned else of_set for of_set in by_set]
    table = Table(name, *titles, "mean")
    for row in next(iter(by_set.values())):
        values = [rows[row] for rows in by_set.values()]
        table.add_row(row, *(f"{value:.1f}" for value in (*values, fmean(values))))
    Console(width=120).print(table)


def main() -> None:
    """Measure the sets, and print two tables for each backbone."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("clones", type=Path)
    parser.add_argument("--sets", nargs="+", choices=_ALL_SETS, default=list(SETS))
    parser.add_argument("--backbones", nargs="+", choices=BACKBONES, default=list(BACKBONES))
    parser.add_argument("--seeds", type=int, default=3)
    arguments = parser.parse_args()
    needs.packages("sklearn")
    tables: dict[str, dict[str, dict[str, float]]] = defaultdict(dict)
    for name in arguments.sets:
        print(f"measuring {name}", flush=True)
        for table, rows in measure(_ALL_SETS[name], arguments.clones, arguments.backbones, arguments.seeds).items():
            tables[table][name] = {row: fmean(of_seeds) for row, of_seeds in rows.items()}
    for table, by_set in tables.items():
        print_table(table, by_set)
    write("labels", tables)


if __name__ == "__main__":
    main()
