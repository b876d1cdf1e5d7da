"""Measure the accuracy of the photo job at sites: ``python -m benchmarks.labels.sites CLONES``.

Each seed deals a set's training photos to the sites, by a Dirichlet distribution for each class. A site keeps its test
photos out, forms its groups before any label, and then labels in the page's order. The heads come from the code of
sites and server, and are scored on the set's own test photos, of all classes.
"""

from __future__ import annotations

import argparse
from collections import defaultdict
from collections.abc import Iterator, Sequence
from pathlib import Path
from statistics import fmean
from typing import NamedTuple

import numpy as np
from rich.console import Console
from rich.table import Table

from benchmarks.common import write
from benchmarks.labels.encoded import Encoded, encoded
from benchmarks.labels.sets import FURTHER_SETS, SETS, office_domains
from benchmarks.labels.teaching import Floats, Indices
from fedbus.agents.core.learning.class_sums import HeadShape
from fedbus.agents.core.schemas.site_limits import MIN_COUNT
from fedbus.class_sums.groups import new_groups
from fedbus.class_sums.memory import weighted_head
from fedbus.class_sums.taught import TaughtSums, taught_head
from fedbus.sites.photos.sides import number_of_test_photos

SITES, MANY_SITES = 4, 20
DIRICHLET = 0.5
FEW, MORE = 10, 20
"""Each owner labels this many photos."""
OFFICE = "Office-Caltech"
_COLUMNS = (*SETS, OFFICE, "leaves")
Rows = dict[str, list[float]]


class Entry(NamedTuple):
    """A head in a row of the table. ``mix`` are the classes of a site's photos, if their frequencies should count."""

    row: str
    head: Floats
    mix: Indices | None = None


class Site:
    """The training photos of one owner."""

    def __init__(self, photos: Encoded, own: Indices) -> None:
        trained = own[number_of_test_photos(len(own)) :]
        self._features = photos.features[trained]
        self._training = photos.training(trained)
        self._reviewed = self._training.reviewed_on_page(MORE)

    def update(self, labels: int, group_size: int) -> Indices | None:
        """Return what the site sends after this many labels, or None if it has too few photos."""
        first = self._training.after([])
        groups = new_groups(self._features, first.weights(first.guesses), group_size)
        return TaughtSums.of(groups, self._training.after(self._reviewed[:labels])).integers() if groups else None

    def local_head(self, labels: int) -> Floats:
        """Return the head that the local job gives it."""
        return weighted_head(self._features, self._training.weights(self._reviewed[:labels]))


def shared_head(photos: Encoded, sites: Sequence[Site], labels: Sequence[int], group_size: int = MIN_COUNT) -> Floats:
    """Return the server's head if each site has this many labels."""
    updates = [site.update(count, group_size) for site, count in zip(sites, labels, strict=True)]
    return head_from(photos, [update for update in updates if update is not None])


def head_from(photos: Encoded, sent: Sequence[Indices]) -> Floats:
    """Return the server's head for these updates. Without any, it is the teacher's."""
    shape = HeadShape(len(photos.classes), photos.teacher.width)
    total = TaughtSums.read(np.sum(sent, axis=0), shape) if sent else None
    return taught_head(total, photos.teacher, photos.classes)


def dealt(truth: Indices, sites: int, random: np.random.Generator) -> list[Indices]:
    """Return the photos of each site that gets any."""
    owners = np.empty(len(truth), np.int64)
    for label in np.unique(truth):
        shares = random.dirichlet([DIRICHLET] * sites)
        owners[truth == label] = random.choice(sites, np.count_nonzero(truth == label), p=shares)
    return [random.permutation(np.flatnonzero(owners == site)) for site in np.unique(owners)]


def heads_of(photos: Encoded, owned: Sequence[Indices]) -> Iterator[Entry]:
    """Yield the rows of the table with their heads. A row with several heads gets the mean of their scores."""
    sites = [Site(photos, own) for own in owned]
    yield Entry("the teacher", taught_head(None, photos.teacher, photos.classes))
    for labels in (0, FEW, MORE):
        shared = shared_head(photos, sites, [labels] * len(sites))
        yield Entry(f"{labels} labels each", shared)
        for site, own in zip(sites, owned, strict=True):
            alone = site.local_head(labels)
            yield Entry(f"{labels} labels, each site alone", alone)
            if labels == FEW:
                yield Entry(f"{labels} labels each, on a site's own mix", shared, photos.truth[own])
                yield Entry(f"{labels} labels alone, on its own mix", alone, photos.truth[own])
    for site in sites:
        yield Entry(f"{FEW} labels, alone with this head", shared_head(photos, [site], [FEW], group_size=1))
    at_every_second = [FEW * (number % 2) for number in range(len(sites))]
    yield Entry(f"{FEW} labels at half of the sites", shared_head(photos, sites, at_every_second))
    yield Entry(f"{FEW} labels each, without groups", shared_head(photos, sites, [FEW] * len(sites), group_size=1))
    pooled = np.concatenate(owned)
    true_weights = np.eye(len(photos.classes))[photos.truth[pooled]]
    yield Entry("all true labels, pooled", weighted_head(photos.features[pooled], true_weights))


def head_of_many(photos: Encoded, owned: Sequence[Indices]) -> Entry:
    """Return the row for the same photos at many sites, of which some have too few to send anything."""
    sites = [Site(photos, own) for own in owned]
    return Entry(f"{MANY_SITES} sites, {FEW} labels each", shared_head(photos, sites, [FEW] * len(sites)))


def scored(photos: Encoded, trained: int, entries: Iterator[Entry]) -> dict[str, Rows]:
    """Return the accuracies and the balanced accuracies on the photos after the first ``trained``."""
    truth = photos.truth[trained:]
    classes = np.unique(truth)
    tables: dict[str, Rows] = defaultdict(lambda: defaultdict(list))
    for row, head, mix in entries:
        is_right = (photos.features[trained:] @ head.T).argmax(axis=1) == truth
        by_class = [100 * is_right[truth == label].mean() for label in classes]
        frequencies = [np.count_nonzero((truth if mix is None else mix) == label) for label in classes]
        tables["accuracy"][row].append(fmean(by_class, frequencies))
        if mix is None:
            tables["balanced"][row].append(fmean(by_class))
    return tables


def measure_set(name: str, clones: Path, seeds: int) -> dict[str, Rows]:
    """Return the figures of a set whose photos are dealt to the sites."""
    train, test = (SETS | FURTHER_SETS)[name].photos(clones)
    photos = encoded(train | test)

    def heads() -> Iterator[Entry]:
        for random in map(np.random.default_rng, range(seeds)):
            yield from heads_of(photos, dealt(photos.truth[: len(train)], SITES, random))
            yield head_of_many(photos, dealt(photos.truth[: len(train)], MANY_SITES, random))

    return scored(photos, len(train), heads())


def measure_office(clones: Path) -> dict[str, Rows]:
    """Return the figures with each real domain as a site."""
    trains, tests = zip(*office_domains(clones), strict=True)
    photos = encoded({photo: name for part in (*trains, *tests) for photo, name in part.items()})
    ends = np.cumsum([len(train) for train in trains])
    return scored(photos, ends[-1], heads_of(photos, np.split(np.arange(ends[-1]), ends[:-1])))


def print_table(title: str, by_set: dict[str, dict[str, float]]) -> None:
    """Print a column for each set. The mean is that of the six usual ones."""
    table = Table(title, *by_set, "mean")
    for row in next(iter(by_set.values())):
        values = [rows[row] for name, rows in by_set.items() if name in SETS]
        cells = [f"{rows[row]:.1f}" if row in rows else "" for rows in by_set.values()]
        table.add_row(row, *cells, f"{fmean(values):.1f}" if values else "")
    Console(width=140).print(table)


def main() -> None:
    """Measure the sets, and print the accuracy and the balanced accuracy."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("clones", type=Path)
    parser.add_argument("--sets", nargs="+", choices=_COLUMNS, default=_COLUMNS)
    parser.add_argument("--seeds", type=int, default=3)
    arguments = parser.parse_args()
    tables: dict[str, dict[str, dict[str, float]]] = defaultdict(dict)
    for name in arguments.sets:
        print(f"measuring {name}", flush=True)
        is_office = name == OFFICE
        found = measure_office(arguments.clones) if is_office else measure_set(name, arguments.clones, arguments.seeds)
        for title, rows in found.items():
            tables[title][name] = {row: fmean(values) for row, values in rows.items()}
    for title, by_set in tables.items():
        print_table(title, by_set)
    write("labels-sites", tables)


if __name__ == "__main__":
    main()
