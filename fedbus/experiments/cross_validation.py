"""Set up a cross-validation over users, which shows how well a model works for users who did not train it.

The folds divide the dataset's owners, who are also the run's simulated users if its partition is ``BY_USER``. Each fold
gets its own copy of the datasets, standardised without the held-out users.
"""

from __future__ import annotations

import math
import shutil
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

import numpy as np

from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.run_dataset import CENTRAL
from fedbus.artifacts.label_scale import target_scale_of
from fedbus.bus.schemas.values import MAX_EXAMPLES_PER_USER
from fedbus.data.dataset import HELD_OUT, MANIFEST_NAME, USERS, Dataset, DatasetManifest, load_dataset, write_dataset
from fedbus.data.errors import PartitionError
from fedbus.data.examples import Examples, standardise
from fedbus.data.owner_groups import Counts, Owner, counts_of, folds_of, total_of
from fedbus.data.tables.imputed_values import imputed_values, with_imputed_of
from fedbus.data.wording import some_of
from fedbus.experiments.central import central_run
from fedbus.experiments.experiment_run import ExperimentRun, Speed, checked_run
from fedbus.requests.data_defaults import BY_USER, partition_for, users_in
from fedbus.requests.manifest_cache import manifest_in
from fedbus.requests.resolving import PreparedRun
from fedbus.requests.sources import RunSources

DEFAULT_FOLDS = 5
EACH_USER = "users"
"""The value of ``folds`` that gives each user a fold of their own."""
MAX_FOLDS = 1_000
"""Most folds. Each is a whole run with its own copy of the data."""
_SAME_SCALING = 0.01
"""Standard deviations by which a value may change through rounding when a scaling is undone and measured again."""


class Fold(NamedTuple):
    """A run, the owners that it holds out, and if wanted its central baseline."""

    run: ExperimentRun
    held_out: tuple[str, ...]
    central: ExperimentRun | None = None

    @property
    def name(self) -> str:
        """Its name in figures, which is that of the held-out user if there is only one."""
        return self.held_out[0] if len(self.held_out) == 1 else self.run.label

    @property
    def runs(self) -> list[ExperimentRun]:
        """The run, and its baseline if it has one."""
        return [self.run, self.central] if self.central else [self.run]


def runs_of(folds: Sequence[Fold]) -> list[ExperimentRun]:
    """Return the runs of these folds, and their baselines."""
    return [run for fold in folds for run in fold.runs]


def make_folds(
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

    The folds divide all owners, including those who were held out when the dataset was prepared. Each is held out
    once. If the settings use all users, or all examples of each, they are adjusted to do so in each fold too.

    Args:
        file: the settings of the run to validate, and the sources of its data and its model.
        devices, speed: the users' simulated devices, and how the simulation computes. Each run gets them unchanged.
        folds: their number, or ``EACH_USER``.
        central: whether each fold gets a central baseline.
        progress: called with the number of folds that are written, and the number of all.

    Raises:
        PartitionError: the data name no users or too few, a class is in one fold only, or the disk is too small.
        FedbusError: the data are missing, or do not fit the model.
    """
    config = file.config
    sources = file.sources
    if not isinstance(sources, RunSources):
        raise PartitionError("cross-validation needs files with data and model", hint="replace [objects] by [sources]")

    def fold_of(number: int, group: set[Owner], fold_sources: RunSources, **changes: int) -> Fold:
        """Return the fold that holds out this group. ``changes`` replace settings of the run."""
        run = checked_run(f"fold {number}", config.model_copy(update=changes), fold_sources, devices, speed or Speed())
        baseline = central_run(run, f"{CENTRAL}, {run.label}") if central else None
        return Fold(run, tuple(sorted(map(str, group))), baseline)

    made_folds = []
    code = sources.code
    if code and code.data:
        # The run has its own training code, and `code.data` has a path for each user that only this code can read. So
        # nothing is copied, and the users are divided as if each had one unlabelled example.
        equal_counts = counts_of(owners=list(code.data), labels=[None] * config.users)
        groups = folds_of(equal_counts, _count(folds, config.users), config.seed)
        for number, group in enumerate(groups, 1):
            # The `unseen` users evaluate instead of training.
            fold_code = replace(code, unseen=tuple(sorted(map(str, group))))
            made_folds.append(fold_of(number, group, replace(sources, code=fold_code), users=config.users - len(group)))
        return made_folds

    dataset = load_dataset(sources.users)
    examples, needs_rescaling = _all_examples(dataset, sources)
    owners = [entry.user or "" for entry in examples.entries]
    # Windows and regression targets are no classes to balance across the folds.
    has_classes = not dataset.manifest.has_windows and target_scale_of(dataset.manifest) is None
    # Count each owner's examples by class, and divide the owners into groups with similar counts.
    counts = counts_of(owners, [entry.label if has_classes else None for entry in examples.entries])
    groups = folds_of(counts, _count(folds, len(counts)), config.seed)
    _check_classes(counts, groups)
    _check_disk(folder, len(groups), examples)

    original_sizes = list(Counter(entry.user for entry in dataset.manifest.entries).values())
    for number, group in enumerate(groups, 1):
        training = examples.at(row for row, owner in enumerate(owners) if owner not in group)
        held_out = examples.at(row for row, owner in enumerate(owners) if owner in group)
        parts = [training, held_out]
        # Measure the scaling again, so that nothing of the held-out users leaks into the training. A fit is exempt. It
        # converts the values back anyway, and needs the old scaling to find missing ones.
        if needs_rescaling and not config.fit:
            parts = _standardised_anew(parts)
        fold_folder = folder / str(number)
        for name, part in zip((USERS, HELD_OUT), parts, strict=True):
            # The rows that the preparation has `skipped` belong to no fold.
            header = dataset.manifest.model_copy(update={"scaling": part.scaling, "skipped": ()})
            write_dataset(fold_folder / name, header, part.entries, part.values)
        sizes = [counts[owner].total() for owner in counts.keys() - group]
        changes = {}
        if sources.partition == BY_USER:
            # Each owner becomes one user of the run, so the run's size depends on the fold.
            changes = _size_settings(config, original_sizes, sizes)
        elif config.users * config.images_per_user >= len(dataset):
            changes = _size_for_all(config, sources.partition, manifest_in(fold_folder / USERS))
        # With held_out=None, the run finds its held-out dataset beside that of the users.
        made_folds.append(fold_of(number, group, replace(sources, users=fold_folder / USERS, held_out=None), **changes))
        progress(number, len(groups))
    return made_folds


def _check_disk(folder: Path, folds: int, examples: Examples) -> None:
    needed = folds * examples.values.nbytes
    if needed > shutil.disk_usage(folder).free:
        raise PartitionError(
            f"{folds} folds need {needed / 1e9:,.1f} GB in {folder.parent}", hint="use fewer folds, or set TMPDIR"
        )


def _size_for_all(config: RunConfig, scheme: str, fold: DatasetManifest) -> dict[str, int]:
    """Return the settings with which a fold uses all its examples, in a scheme that mixes or groups their owners."""
    name, _, owners_per_user = scheme.partition(":")
    users = config.users
    if name == BY_USER:
        users = math.ceil(len(users_in(fold)) / int(owners_per_user))
    return {"users": users, "images_per_user": partition_for(fold, users=users, partition=scheme).examples}


def _size_settings(config: RunConfig, original_sizes: Sequence[int], sizes: Sequence[int]) -> dict[str, int]:
    """Return the settings with which a fold uses all its users, or all their examples, if the original run does.

    Args:
        original_sizes, sizes: the number of examples of each user who trains, in the original dataset and in the fold.
    """
    uses_all_users = config.users >= len(original_sizes)
    changes = {"users": len(sizes) if uses_all_users else min(config.users, len(sizes))}
    if config.images_per_user >= max(original_sizes):
        changes["images_per_user"] = min(max(sizes), MAX_EXAMPLES_PER_USER)
    return changes


def _prepared_parts(dataset: Dataset, sources: RunSources) -> list[Dataset]:
    """Return the users' dataset, and the held-out one that was prepared with it, if there is one."""
    # A held-out dataset is either named, or lies beside a folder called USERS. `evaluated_on` is its path either way.
    can_have_held_out = sources.held_out or sources.users.name == USERS
    if not can_have_held_out or not (sources.evaluated_on / MANIFEST_NAME).is_file():
        return [dataset]
    other = load_dataset(sources.evaluated_on)
    manifest = dataset.manifest
    is_alike = (
        other.manifest.form == manifest.form
        and other.classes == manifest.classes
        and other.manifest.scaling == manifest.scaling
    )
    if not is_alike:
        raise PartitionError(f"{dataset.directory} and {other.directory} were not prepared together")
    return [dataset, other]


def _all_examples(dataset: Dataset, sources: RunSources) -> tuple[Examples, bool]:
    """Return the training and held-out examples together, and whether each fold has to standardise them anew.

    If the scaling was measured on the training examples, it includes users whom a fold holds out, and must be measured
    again. One from an earlier dataset is kept.
    """
    manifest = dataset.manifest
    parts = _prepared_parts(dataset, sources)
    for part in parts:
        unowned = [entry.source for entry in part.manifest.entries if entry.user is None]
        if unowned:
            raise PartitionError(
                f"cross-validation needs the user of each example; {part.directory} has none for {some_of(unowned, 3)}",
                hint="use fedbus data prepare --user COLUMN, or give each user a file or a folder",
            )
    # Number the examples anew, because both datasets can have the same ids, such as "row 2".
    entries = [entry for part in parts for entry in part.manifest.entries]
    entries = [entry.model_copy(update={"id": str(number)}) for number, entry in enumerate(entries)]
    values = np.concatenate([part.examples for part in parts])
    scaling = manifest.scaling
    examples = Examples(
        values, entries, columns=scaling.columns if scaling else (), scaling=scaling, table=manifest.table
    )
    if scaling is None:
        return examples, False
    # To tell the two apart, undo the scaling of the training examples, which come first, and measure it again. If that
    # reproduces their values, it was measured on them.
    (rescaled,) = standardise([_unscaled(examples.at(range(len(dataset))))])
    needs_rescaling = np.allclose(rescaled.values, dataset.examples, atol=_SAME_SCALING)
    return examples, needs_rescaling


def _unscaled(examples: Examples) -> Examples:
    """Return standardised examples with their original values."""
    assert examples.scaling is not None
    original = examples.values * np.array(examples.scaling.deviation) + np.array(examples.scaling.mean)
    return replace(examples, values=original.astype(np.float32))


def _standardised_anew(parts: Sequence[Examples]) -> list[Examples]:
    """Standardise a fold's training and held-out examples, in this order, by the statistics of the training examples.

    The model recognises a missing value by its standardised number. All folds start from the same model, so these
    numbers stay as they were.
    """
    table = parts[0].table
    imputed = imputed_values(table, parts[0].scaling) if table else {}
    rescaled = standardise([_unscaled(part) for part in parts])
    return [
        replace(new, values=with_imputed_of(old.values, new.values, imputed))
        for old, new in zip(parts, rescaled, strict=True)
    ]


def _count(folds: int | str, users: int) -> int:
    """Return the number of folds. Raise PartitionError if the users cannot be divided into that many."""
    most = min(users, MAX_FOLDS)
    if folds == EACH_USER:
        count = users
    elif str(folds).isdecimal():
        count = int(folds)
    else:
        count = 0
    if users < 2:
        raise PartitionError("cross-validation needs at least two users, and the data name one")
    if not 2 <= count <= most:
        hint = f"use --folds {min(DEFAULT_FOLDS, most)}"
        if most == users:
            hint += f" or --folds {EACH_USER}"
        raise PartitionError(f"{users:,} users allow 2 to {most:,} folds, not {count or folds}", hint=hint)
    return count


def _check_classes(counts: Mapping[Owner, Counts], groups: Sequence[set[Owner]]) -> None:
    """Raise PartitionError if a fold would be evaluated on a class that it does not train on."""
    totals = total_of(counts.values())
    for group in groups:
        held = total_of(counts[owner] for owner in group)
        only_here = [label for label, count in held.items() if count == totals[label]]
        alone = sorted(label for label in only_here if label is not None)
        if alone:
            owners = sorted(str(owner) for owner in group if alone[0] in counts[owner])
            raise PartitionError(
                f"only {some_of(owners)} has the class {alone[0]}, so the fold without this user cannot learn it",
                hint="leave the class out, or merge it with another one",
            )
