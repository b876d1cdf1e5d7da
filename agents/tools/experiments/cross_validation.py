"""Cross-validate over users: plan a run for each fold, which holds out other users, and summarise their scores."""

from __future__ import annotations

import shutil
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import NamedTuple

import numpy as np

from fedbus.agents.runtime.run_control.data_defaults import BY_USER
from fedbus.agents.runtime.run_control.run_file import RunFile
from fedbus.agents.runtime.run_control.run_setup import RunSources
from fedbus.agents.tools.analysis.tables import ResultTable
from fedbus.agents.tools.experiments.planned_run import PlannedRun, checked_run
from fedbus.agents.tools.experiments.scores import RunScores, Spread, common_metric, spread_of
from fedbus.artifacts.model_input import quantity_of
from fedbus.bus.schemas.values import MAX_IMAGES_PER_USER
from fedbus.data.dataset import HELD_OUT, MANIFEST_NAME, USERS, Dataset, load_dataset, write_dataset
from fedbus.data.errors import PartitionError
from fedbus.data.examples import Examples, standardise
from fedbus.data.splits import Counts, Owner, counts_of, folds_of, total_of
from fedbus.data.wording import some_of

DEFAULT_FOLDS = 5
EACH_USER = "users"
"""Number of folds that holds out one user at a time."""
MAX_FOLDS = 1_000
"""Most folds. Each is a whole run with its own copy of the data."""
_SAME_SCALING = 0.01
"""Standard deviations by which a value may change through rounding when a scaling is undone and measured again."""


class Fold(NamedTuple):
    """A run, and the users that it holds out."""

    run: PlannedRun
    held_out: tuple[str, ...]


def plan_folds(
    file: RunFile,
    folds: int | str,
    folder: Path,
    *,
    devices: str = "",
    progress: Callable[[int, int], object] = lambda done, total: None,
) -> list[Fold]:
    """Write the datasets of each fold below ``folder``, and return their runs.

    The folds divide the users of the run's dataset, and those that were held out when it was prepared. Each user is
    held out once. A run that uses all users, or all their examples, does so in each fold.

    Args:
        folds: their number, or ``EACH_USER``.
        progress: called with the number of folds that are written, and the number of all.

    Raises:
        PartitionError: the data name no users or too few, a class is in one fold only, or the disk is too small.
        FedbusError: the data are missing, or do not fit the model.
    """
    config, sources = file.config, file.sources
    if not isinstance(sources, RunSources):
        raise PartitionError("cross-validation needs files with data and model", hint="replace [objects] by [sources]")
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
    planned = []
    for number, group in enumerate(groups, 1):
        trained = examples.at(at for at, owner in enumerate(owners) if owner not in group)
        parts = [trained, examples.at(at for at, owner in enumerate(owners) if owner in group)]
        parts = standardise(parts) if is_scaled_here else parts
        place = folder / str(number)
        for name, part in zip((USERS, HELD_OUT), parts, strict=True):
            header = dataset.manifest.model_copy(update={"scaling": part.scaling, "skipped": ()})
            write_dataset(place / name, header, part.entries, part.values)
        sizes, changes = [counts[owner].total() for owner in counts.keys() - group], {}
        if sources.partition == BY_USER:
            changes["users"] = len(sizes) if config.users >= len(original_sizes) else min(config.users, len(sizes))
            if config.images_per_user >= max(original_sizes.values()):
                changes["images_per_user"] = min(max(sizes), MAX_IMAGES_PER_USER)
        fold_sources = replace(sources, users=place / USERS, held_out=None)
        run = checked_run(f"fold {number}", config.model_copy(update=changes), fold_sources, devices)
        planned.append(Fold(run, tuple(sorted(map(str, group)))))
        progress(number, len(groups))
    return planned


def _all_examples(dataset: Dataset, sources: RunSources) -> tuple[Examples, bool]:
    """Return the examples of both prepared parts, and whether each fold has to standardise them anew.

    A scaling that was measured on the training part is undone. One that came from an earlier dataset is kept.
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
                hint="prepare the data with --user COLUMN, or give each user a file or a folder",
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
    original = values * np.array(scaling.deviation) + np.array(scaling.mean)
    unscaled = replace(examples, values=original.astype(np.float32))
    # If the training part gives the same scaling again, the scaling was measured on it.
    (rescaled,) = standardise([unscaled.at(range(len(dataset)))])
    is_scaled_here = np.allclose(rescaled.values, dataset.examples, atol=_SAME_SCALING)
    return (unscaled, True) if is_scaled_here else (examples, False)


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
    """The folds, and the scores of those that have finished, by the digest of their run."""

    folds: Sequence[Fold]
    scores: Mapping[str, RunScores]

    @property
    def spread(self) -> Spread | None:
        """Mean and standard deviation of the last round's accuracy or R², or None if no fold has finished."""
        return spread_of([scores.final for scores in self.scores.values()])

    @property
    def summary(self) -> str:
        """The mean and the spread as a sentence, or an empty text if no fold has finished."""
        if (spread := self.spread) is None:
            return ""
        metric, finals = common_metric(self.scores.values()), [scores.final for scores in self.scores.values()]
        count = f"{spread.seeds}" + (f" of {len(self.folds)}" if spread.seeds < len(self.folds) else "")
        deviation = "" if spread.deviation is None else f", standard deviation {metric.text(spread.deviation)}"
        return (
            f"{metric.name} for new users: mean {metric.text(spread.mean)}{deviation}, from "
            f"{metric.text(min(finals))} to {metric.text(max(finals))} in {count} folds"
        )

    def table(self) -> ResultTable:
        """Return a row for each finished fold. Accuracies are fractions of 1."""
        key = common_metric(self.scores.values()).key
        columns: dict[str, type] = {"fold": int, "training_users": int, "held_out_users": str, "examples": int}
        rows = [
            (number, run.config.users, ", ".join(held_out), scores.held_out, scores.final, scores.loss)
            for number, (run, held_out) in enumerate(self.folds, 1)
            if (scores := self.scores.get(run.digest))
        ]
        return ResultTable(columns | {key: float, "loss": float}, rows)
