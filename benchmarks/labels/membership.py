"""Measure what a site's update shows of single photos: ``python -m benchmarks.labels.membership CLONES``.

The attacker has one site's update, other photos of the same set, and a photo to test. The Gram matrix spans the
groups' means. The test asks how much of the photo's features lies in that span, after whitening with the other photos.
No linear function of any number of the site's updates gives more of them.
"""

from __future__ import annotations

import argparse
from pathlib import Path
from typing import NamedTuple

import numpy as np
from rich.console import Console
from rich.table import Table

from benchmarks.common import write
from benchmarks.labels.encoded import Encoded, encoded
from benchmarks.labels.sets import SETS
from benchmarks.labels.teaching import Floats, Indices
from fedbus.agents.core.learning.class_sums import HeadShape, unit_rows
from fedbus.agents.core.schemas.site_limits import MIN_COUNT
from fedbus.class_sums.groups import new_groups
from fedbus.class_sums.taught import TaughtSums

PHOTOS = 120
"""Number of photos at the site. The attacker also tests this many photos that the site does not have."""
GROUP_SIZES = (1, MIN_COUNT, 3 * MIN_COUNT)
_FALSE_ALARMS = 0.01
_ROUNDING = 1e-7
"""Smaller eigenvalues of a Gram matrix come from rounding to fixed point."""
_SHRINKAGES = (0.1, 1.0, 10.0)
"""Multiples of the mean variance that the whitening adds. The attacker gets the best."""


class Found(NamedTuple):
    """What the attacker finds, in percent.

    Attributes:
        auc: how often the test ranks a photo of the site above another one.
        sure: the site's photos that it finds with 1 % of false alarms.
        of_own: the share of the variance of the site's photos that the span explains.
        of_other: the same for photos that the site does not have.
    """

    auc: float
    sure: float
    of_own: float
    of_other: float


def sent_span(photos: Encoded, own: Indices, group_size: int) -> Floats:
    """Return rows that span the Gram matrix in a site's update."""
    lesson = photos.training(own).after([])
    groups = new_groups(photos.features[own], lesson.weights(lesson.guesses), group_size)
    shape = HeadShape(len(photos.classes), photos.teacher.width)
    gram = TaughtSums.read(TaughtSums.of(groups, lesson).integers(), shape).sums.gram
    assert gram is not None
    variances, axes = np.linalg.eigh(gram)
    span: Floats = axes[:, variances > _ROUNDING].T
    return span


def outside(span: Floats, rows: Floats) -> Floats:
    """Return the squared distance of each row from the span."""
    basis, _ = np.linalg.qr(span.T)
    squares: Floats = np.square(rows - rows @ basis @ basis.T).sum(axis=1)
    return squares


def attack(photos: Encoded, group_size: int, random: np.random.Generator) -> Found:
    """Draw a site, and attack its update."""
    own, other, known = np.split(random.permutation(len(photos.truth)), [PHOTOS, 2 * PHOTOS])
    span = sent_span(photos, own, group_size)
    units = unit_rows(photos.features)
    centred = units - units[known].mean(axis=0)
    variances, axes = np.linalg.eigh(np.cov(units[known].T))
    results = []
    for shrinkage in _SHRINKAGES:
        whitening = axes / np.sqrt(variances + shrinkage * variances.mean())
        spread = np.square(centred @ whitening).sum(axis=1)
        scores = 1 - outside(span @ whitening, units @ whitening) / spread
        auc = np.mean(scores[own, None] > scores[other])
        results.append((auc, np.mean(scores[own] > np.quantile(scores[other], 1 - _FALSE_ALARMS))))
    auc, sure = max(results)
    lost, total = outside(span, units), np.square(centred).sum(axis=1)
    of_own, of_other = (1 - lost[part].sum() / total[part].sum() for part in (own, other))
    return Found(*(100 * float(share) for share in (auc, sure, of_own, of_other)))


def main() -> None:
    """Print the means of the seeds, for each set and size of the groups."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("clones", type=Path)
    parser.add_argument("--sets", nargs="+", choices=SETS, default=list(SETS))
    parser.add_argument("--seeds", type=int, default=3)
    arguments = parser.parse_args()
    by_size: dict[int, dict[str, Floats]] = {size: {} for size in GROUP_SIZES}
    for name in arguments.sets:
        print(f"measuring {name}", flush=True)
        train, test = SETS[name].photos(arguments.clones)
        photos = encoded(train | test)
        for size, by_set in by_size.items():
            found = [attack(photos, size, np.random.default_rng(seed)) for seed in range(arguments.seeds)]
            by_set[name] = np.mean(found, axis=0)
    table = Table("group", "set", "AUC", "found at 1 % false alarms", "explained: own photos", "other photos")
    results = {}
    for size, by_set in by_size.items():
        for name, values in {**by_set, "mean": np.mean([*by_set.values()], axis=0)}.items():
            table.add_row(str(size), name, *(f"{value:.1f}" for value in values))
            results[f"{name}, groups of {size}"] = Found(*values.tolist())._asdict()
    Console(width=120).print(table)
    write("labels-membership", results)


if __name__ == "__main__":
    main()
