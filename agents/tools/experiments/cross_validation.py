"""Cross-validate over users: plan a run for each fold, which holds out other users, and summarise their scores."""

from __future__ import annotations

import math
import shutil
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import NamedTuple

import numpy as np

from fedbus.agents.core.schemas.run_dataset import CENTRAL
from fedbus.agents.runtime.run_control.data_defaults import BY_USER
from fedbus.agents.runtime.run_control.run_file import PreparedRun
from fedbus.agents.runtime.run_control.run_sources import RunSources
from fedbus.agents.tools.analysis.result_table import ResultTable
from fedbus.agents.tools.analysis.text_tables import TextTable
from fedbus.agents.tools.experiments.central import central_run
from fedbus.agents.tools.experiments.measures import FINAL, LOSS, RunMeasure
from fedbus.agents.tools.experiments.planned_run import PlannedRun, Speed, checked_run
from fedbus.agents.tools.experiments.plotted import Method
from fedbus.agents.tools.experiments.results import spread_text
from fedbus.agents.tools.experiments.scores import RunScores, Spread, common_metric, spread_of, values_of
from fedbus.agents.tools.experiments.shown import further_measures, notes_on, stall_notes
from fedbus.artifacts.model_input import quantity_of
from fedbus.bus.schemas.values import MAX_IMAGES_PER_USER
from fedbus.data.dataset import HELD_OUT, MANIFEST_NAME, USERS, Dataset, load_dataset, write_dataset
from fedbus.data.errors import PartitionError
from fedbus.data.examples import Examples, standardise
from fedbus.data.splits import Counts, Owner, counts_of, folds_of, total_of
from fedbus.data.tables.filled_gaps import encoded_gaps, with_gaps_of
from fedbus.data.wording import some_of

DEFAULT_FOLDS = 5
EACH_USER = "users"
"""Number of folds that holds out one user at a time."""
MAX_FOLDS = 1_000
"""Most folds. Each is a whole run with its own copy of the data."""
_SAME_SCALING = 0.01
"""Standard deviations by which a value may change through rounding when a scaling is undone and measured again."""


class Fold(NamedTuple):
    """A run, the users that it holds out, and its central baseline if that is wanted."""

    run: PlannedRun
    held_out: tuple[str, ...]
    central: PlannedRun | None = None


def runs_of(folds: Sequence[Fold]) -> list[PlannedRun]:
    """Return the runs of these folds, and their baselines."""
    return [run for fold in folds for run in (fold.run, fold.central) if run]


def plan_folds(
    file: PreparedRun,
    folds: int | str,
    folder: Path,
    *,
    devices: str = "",
    speed: Speed | None = None,
    central: bool = False,
    progress: Callable[[int, int], object] = lambda done, total: None,
) -> list[Fold]:
    """Write the datasets of each fold below ``folder``, and return their runs.

    The folds divide the users of the run's dataset, and those that were held out when it was prepared. Each user is
    held out once. A run that uses all users, or all their examples, does so in each fold.

    Args:
        folds: their number, or ``EACH_USER``.
        central: whether each fold gets a central baseline.
        progress: called with the number of folds that are written, and the number of all.

    Raises:
        PartitionError: the data name no users or too few, a class is in one fold only, or the disk is too small.
        FedbusError: the data are missing, or do not fit the model.
    """
    config, sources = file.config, file.sources
    if not isinstance(sources, RunSources):
        raise PartitionError("cross-validation needs files with data and model", hint="replace [objects] by [sources]")

    def fold_of(number: int, group: set[Owner], own: RunSources, **changes: int) -> Fold:
        run = checked_run(f"fold {number}", config.model_copy(update=changes), own, devices, speed or Speed())
        baseline = central_run(run, f"{CENTRAL}, {run.label}") if central else None
        return Fold(run, tuple(sorted(map(str, group))), baseline)

    planned = []
    if (code := sources.code) and code.data:
        equal = counts_of([*code.data], [None] * config.users)
        for number, group in enumerate(folds_of(equal, _count(folds, config.users), config.seed), 1):
            own = replace(sources, code=replace(code, unseen=tuple(sorted(map(str, group)))))
            planned.append(fold_of(number, group, own, users=config.users - len(group)))
        return planned
    dataset = load_dataset(sources.users)
    examples, is_scaled_here = _all_examples(dataset, sources)
    owners = [entry.user or "" for entry in examples.entries]
    has_classes = not dataset.manifest.has_windows and quantity_of(dataset.manifest) is None
    counts = counts_of(owners, [entry.label if has_classes else None for entry in examples.entries])
    groups = folds_of(counts, _count(folds, len(counts)), config.seed)
    _check_classes(counts, groups)
    if (needed := len(groups) * examples.values.nbytes) > shutil.disk_usage(folder).free:
        raise PartitionError(
            f"{len(groups)} folds need {needed / 1e9:,.1f} GB in {folder.parent}", hint="use fewer folds, or set TMPDIR"
        )
    original_sizes = Counter(entry.user for entry in dataset.manifest.images)
    for number, group in enumerate(groups, 1):
        trained = examples.at(at for at, owner in enumerate(owners) if owner not in group)
        parts = [trained, examples.at(at for at, owner in enumerate(owners) if owner in group)]
        # A fit undoes the scaling, and finds the gaps by their values in the schema.
        if is_scaled_here and not config.fit:
            parts = _standardised_anew(parts)
        place = folder / str(number)
        for name, part in zip((USERS, HELD_OUT), parts, strict=True):
            header = dataset.manifest.model_copy(update={"scaling": part.scaling, "skipped": ()})
            write_dataset(place / name, header, part.entries, part.values)
        sizes, changes = [counts[owner].total() for owner in counts.keys() - group], {}
        if sources.partition == BY_USER:
            changes["users"] = len(sizes) if config.users >= len(original_sizes) else min(config.users, len(sizes))
            if config.images_per_user >= max(original_sizes.values()):
                changes["images_per_user"] = min(max(sizes), MAX_IMAGES_PER_USER)
        planned.append(fold_of(number, group, replace(sources, users=place / USERS, held_out=None), **changes))
        progress(number, len(groups))
    return planned


def _all_examples(dataset: Dataset, sources: RunSources) -> tuple[Examples, bool]:
    """Return the examples of both prepared parts, and whether each fold has to standardise them anew.

    It has to if the scaling was measured on the training part. A scaling that came from an earlier dataset is kept.
    """
    parts, manifest = [dataset], dataset.manifest
    if (sources.held_out or sources.users.name == USERS) and (sources.evaluated_on / MANIFEST_NAME).is_file():
        parts.append(other := load_dataset(sources.evaluated_on))
        if (other.manifest.form, other.classes, other.manifest.scaling) != (
            manifest.form,
            manifest.classes,
            manifest.scaling,
        ):
            raise PartitionError(f"{dataset.directory} and {other.directory} were not prepared together")
    for part in parts:
        if unowned := [entry.source for entry in part.manifest.images if entry.user is None]:
            raise PartitionError(
                f"cross-validation needs the user of each example; {part.directory} has none for {some_of(unowned, 3)}",
                hint="use fedbus data prepare --user COLUMN, or give each user a file or a folder",
            )
    # Two sources can have the same ids, such as "row 2".
    entries = [entry for part in parts for entry in part.manifest.images]
    entries = [entry.model_copy(update={"id": str(number)}) for number, entry in enumerate(entries)]
    values, scaling = np.concatenate([part.examples for part in parts]), manifest.scaling
    examples = Examples(
        values, entries, columns=scaling.columns if scaling else (), scaling=scaling, table=manifest.table
    )
    if scaling is None:
        return examples, False
    # If the training part gives the same scaling again, the scaling was measured on it.
    (rescaled,) = standardise([_unscaled(examples.at(range(len(dataset))))])
    is_scaled_here = np.allclose(rescaled.values, dataset.examples, atol=_SAME_SCALING)
    return examples, is_scaled_here


def _unscaled(examples: Examples) -> Examples:
    """Return standardised examples with their original values."""
    assert examples.scaling is not None
    original = examples.values * np.array(examples.scaling.deviation) + np.array(examples.scaling.mean)
    return replace(examples, values=original.astype(np.float32))


def _standardised_anew(parts: Sequence[Examples]) -> list[Examples]:
    """Standardise the parts of a fold by the first one. Gaps keep their value, because all folds share one model."""
    table = parts[0].table
    gaps = encoded_gaps(table, parts[0].scaling) if table else {}
    rescaled = standardise([_unscaled(part) for part in parts])
    return [
        replace(new, values=with_gaps_of(old.values, new.values, gaps))
        for old, new in zip(parts, rescaled, strict=True)
    ]


def _count(folds: int | str, users: int) -> int:
    """Return the number of folds. Raise PartitionError if the users cannot be divided into so many."""
    most = min(users, MAX_FOLDS)
    count = users if folds == EACH_USER else int(folds) if str(folds).isdecimal() else 0
    if users < 2:
        raise PartitionError("cross-validation needs at least two users, and the data name one")
    if not 2 <= count <= most:
        raise PartitionError(
            f"{users:,} users allow 2 to {most:,} folds, not {count or folds}",
            hint=f"use --folds {min(DEFAULT_FOLDS, most)}" + (f" or --folds {EACH_USER}" if most == users else ""),
        )
    return count


def _check_classes(counts: Mapping[Owner, Counts], groups: Sequence[set[Owner]]) -> None:
    """Raise PartitionError if a fold would be evaluated on a class that it does not train on."""
    totals = total_of(counts.values())
    for group in groups:
        held = total_of(counts[owner] for owner in group)
        if alone := sorted(label for label, count in held.items() if label is not None and count == totals[label]):
            owners = sorted(str(owner) for owner in group if alone[0] in counts[owner])
            raise PartitionError(
                f"only {some_of(owners)} has the class {alone[0]}, so the fold without this user cannot learn it",
                hint="leave the class out, or merge it with another one",
            )


@dataclass(frozen=True)
class FoldResults:
    """The folds, the scores of those that have finished by the digest of their run, and the wanted measures."""

    folds: Sequence[Fold]
    scores: Mapping[str, RunScores]
    wanted: Sequence[RunMeasure] = ()

    @property
    def measures(self) -> Sequence[RunMeasure]:
        """The wanted measures, or else the last round's accuracy or R², and ``further_measures``."""
        return self.wanted or [FINAL, *further_measures(self.scores.values())]

    @property
    def trainings(self) -> list[bool]:
        """The values of ``central`` for which there are runs."""
        return [False, True] if self.folds[0].central else [False]

    def finished(self, *, central: bool = False) -> list[RunScores]:
        """Return the scores of the finished folds, or those of their baselines."""
        return [
            replace(self.scores[run.digest], fold=fold.held_out[0] if len(fold.held_out) == 1 else fold.run.label)
            for fold in self.folds
            if (run := fold.central if central else fold.run) and run.digest in self.scores
        ]

    @property
    def methods(self) -> list[Method]:
        """The finished folds and their baselines, for a figure."""
        return [Method(CENTRAL if each else "federated", self.finished(central=each)) for each in self.trainings]

    @property
    def spread(self) -> Spread | None:
        """Mean and standard deviation of the first measure, or None if no fold has it."""
        return spread_of(values_of(self.finished(), self.measures[0]))

    @property
    def summary(self) -> str:
        """The mean and the spread of the first measure as a sentence, or an empty text if no fold has it."""
        return self._summary(self.measures[0], central=False)

    @property
    def summaries(self) -> list[str]:
        """The mean and the spread of each measure as a sentence, for the folds and for their baselines."""
        lines = [self._summary(measure, central=central) for measure in self.measures for central in self.trainings]
        return [*filter(None, lines), *self._notes]

    @property
    def _notes(self) -> list[str]:
        methods = [(f"{name} training", runs) for name, runs in self.methods]
        return [*notes_on(self.measures, self.scores.values()), *stall_notes(methods)]

    def name_of(self, measure: RunMeasure, *, central: bool) -> str:
        """Return the name of a measure, such as "accuracy" or "central late loss"."""
        return f"{CENTRAL} " * central + measure.name(common_metric(self.scores.values())).removeprefix("final ")

    def _summary(self, measure: RunMeasure, *, central: bool) -> str:
        if (spread := spread_of(values := values_of(self.finished(central=central), measure))) is None:
            return ""
        name, metric = f"{self.name_of(measure, central=central)} for new users", common_metric(self.scores.values())
        if never := values.count(math.inf):
            return f"{name}: never in {never} of {len(values)} folds"
        mean, low, high = (measure.text(value, metric) for value in (spread.mean, min(values), max(values)))
        count = f"{spread.seeds}" + (f" of {len(self.folds)}" if spread.seeds < len(self.folds) else "")
        deviation = "" if spread.deviation is None else f", standard deviation {measure.text(spread.deviation, metric)}"
        return f"{name}: mean {mean}{deviation}, from {low} to {high} in {count} folds"

    def text_table(self) -> TextTable:
        """Return the table for people: a row for each finished run, and then one with the mean of each training."""
        metric = common_metric(self.scores.values())
        measures = [FINAL, LOSS] if self.measures == [FINAL] else self.measures
        rows = []
        for number, (run, held_out, baseline) in enumerate(self.folds, 1):
            for each in filter(None, (run, baseline)):
                if scores := self.scores.get(each.digest):
                    facts = (str(number), some_of(held_out, 2), f"{run.config.users:,}", f"{scores.held_out:,}")
                    first = (f"{number}, {CENTRAL}", "", "", "") if each.is_central else facts
                    rows.append(
                        [*first, *(measure.text(scores.of(measure), metric).rstrip("%") for measure in measures)]
                    )
        for central in self.trainings:
            runs = self.finished(central=central)
            cells = (spread_text(runs, measure, metric, len(self.folds), "folds") for measure in measures)
            rows.append(["mean" + f", {CENTRAL}" * central, "", "", "", *cells])
        headings = ["fold", "held-out users", "users who train", "examples"]
        headings += [measure.heading(metric).removeprefix("final ") for measure in measures]
        caption = f"mean ± standard deviation over {len(self.folds)} folds"
        return TextTable("; ".join([caption, *self._notes]), headings, rows, 2)

    def table(self) -> ResultTable:
        """Return a row for each finished fold, with the results of its baseline. Accuracies are fractions of 1."""
        metric, measures = common_metric(self.scores.values()), dict.fromkeys([FINAL, LOSS, *self.measures])
        measured = [(measure, central) for central in self.trainings for measure in measures]
        columns: dict[str, type] = {"fold": int, "training_users": int, "held_out_users": str, "examples": int}
        columns |= {
            f"{CENTRAL}_" * central + each.key(metric).removeprefix("final_"): float for each, central in measured
        }
        rows = []
        for number, (run, held_out, baseline) in enumerate(self.folds, 1):
            if scores := self.scores.get(run.digest):
                both = scores, self.scores.get(baseline.digest) if baseline else None
                values = [known.of(each) if (known := both[central]) else None for each, central in measured]
                rows.append((number, run.config.users, ", ".join(held_out), scores.held_out, *values))
        return ResultTable(columns, rows)
