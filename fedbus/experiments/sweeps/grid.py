"""Hold the runs of a sweep, as ``sweep_file.py`` reads them."""

from __future__ import annotations

import itertools
from collections.abc import Sequence
from dataclasses import dataclass, replace

from fedbus.agents.core.schemas.run_dataset import CENTRAL
from fedbus.agents.core.schemas.setting_tables import Settings
from fedbus.experiments.central import central_run
from fedbus.experiments.experiment_run import ExperimentRun
from fedbus.experiments.scores.measures import RunMeasure
from fedbus.experiments.sweeps.dimensions import Dimension, in_words


@dataclass(frozen=True)
class SweepEntry:
    """One row of results: the runs that differ only in their seeds.

    Attributes:
        name: the labels in words, such as "FedProx, fraction 0.5". It can be empty.
        labels: the label of each dimension's value.
        settings: what a run file would have, without the seed.
        baseline: the index in ``SweepGrid.entries`` of this entry's central baseline, if it has one.
    """

    name: str
    labels: tuple[str, ...]
    settings: Settings
    runs: tuple[ExperimentRun, ...]
    baseline: int | None = None

    @property
    def is_central(self) -> bool:
        """Whether it is the central baseline of other entries."""
        return self.runs[0].is_central


@dataclass(frozen=True)
class SweepGrid:
    """All runs of a sweep.

    Attributes:
        rows, columns: the dimensions that the rows and the columns of the table stand for. Without ``columns``, the
            table has a column for each measure.
        measures: the results that the sweep file asks for, such as the final accuracy.
    """

    dimensions: tuple[Dimension, ...]
    entries: tuple[SweepEntry, ...]
    rows: tuple[str, ...]
    columns: tuple[str, ...] = ()
    measures: tuple[RunMeasure, ...] = ()

    @property
    def runs(self) -> list[ExperimentRun]:
        """All runs, in the order of the table."""
        return [run for entry in self.entries for run in entry.runs]

    @property
    def runs_by_seed(self) -> list[ExperimentRun]:
        """All runs, first those with the first seed. If the sweep is interrupted early, most settings have a result."""
        runs_of_each_seed = zip(*(entry.runs for entry in self.entries), strict=True)
        return list(itertools.chain.from_iterable(runs_of_each_seed))


def with_central(sweep: SweepGrid) -> SweepGrid:
    """Return the sweep with a further entry for each distinct central baseline of its entries.

    Raises:
        RunFileError: the users of an entry have too many examples for a baseline.
    """
    # Entries that differ only in federated settings have baselines with the same digest, and share one.
    digests = [central_run(entry.runs[0]).digest for entry in sweep.entries]
    groups: dict[str, list[SweepEntry]] = {}
    for digest, entry in zip(digests, sweep.entries, strict=True):
        groups.setdefault(digest, []).append(entry)
    # The baselines are appended after the existing entries, in the order of the groups.
    indices = {digest: index for index, digest in enumerate(groups, len(sweep.entries))}
    entries = [replace(entry, baseline=indices[digest]) for digest, entry in zip(digests, sweep.entries, strict=True)]
    dimensions = [dimension.name for dimension in sweep.dimensions]
    for group in groups.values():
        labels = shared_labels(sweep, group, dimensions)
        words = [in_words(dimension, label) for dimension, label in zip(dimensions, labels, strict=True) if label]
        name = ", ".join((CENTRAL, *words))
        runs = tuple(central_run(run, name) for run in group[0].runs)
        entries.append(SweepEntry(name, as_central(labels), group[0].settings, runs))
    return replace(sweep, entries=tuple(entries))


def shared_labels(sweep: SweepGrid, entries: Sequence[SweepEntry], names: Sequence[str]) -> tuple[str, ...]:
    """Return one text for each named dimension, with the labels that occur among these entries, as in "0.1 / 0.5".

    The text is empty if all of the dimension's labels occur, because it would then not distinguish these entries.
    """
    texts = {}
    for index, dimension in enumerate(sweep.dimensions):
        labels = dict.fromkeys(entry.labels[index] for entry in entries)
        texts[dimension.name] = "" if len(labels) == len(dimension.choices) else " / ".join(labels)
    return tuple(texts[name] for name in names)


def as_central(labels: Sequence[str]) -> tuple[str, ...]:
    """Mark a baseline's labels with "central". The word replaces the first empty label, or else precedes all labels."""
    marked = list(labels)
    if "" in marked:
        marked[marked.index("")] = CENTRAL
    elif marked:
        marked[0] = f"{CENTRAL}, {marked[0]}"
    return tuple(marked)
