"""Read sweep files: the settings of a run, and those that differ between its runs.

Each setting that varies is a dimension. A sweep combines every value of a dimension with every value of the others.
"""

from __future__ import annotations

import itertools
import json
import math
import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, NamedTuple

from fedbus.agents.core.schemas.run_dataset import CENTRAL
from fedbus.agents.core.schemas.setting_list import Settings, flat, nested, tables_merged
from fedbus.agents.runtime.run_control.run_file import RunFileError, config_names, read_toml
from fedbus.agents.tools.experiments.central import central_run
from fedbus.agents.tools.experiments.measures import RunMeasure, measures_of
from fedbus.agents.tools.experiments.planned_run import PlannedRun, plan_run, with_seed
from fedbus.agents.tools.starting.preparer import RunPreparer
from fedbus.bus.errors import FedbusError

_VALUE = re.compile(r"true|false|null|[-+]?[0-9.]+(e[-+]?[0-9]+)?|\[.*\]", re.IGNORECASE)
"""Labels that say nothing without the name of their setting."""
MAX_RUNS = 10_000
"""Runs of a sweep. More are usually a mistake in the grid, and would take days."""
MAX_SEED = 2**32
"""Seeds are smaller, because events contain them as 32 bits."""
RUNS = "run"
"""Name of the dimension whose values are the entries of ``[[runs]]``."""
SWEEP_KEYS = ("grid", "runs", "seeds", "short", "rows", "columns", "metric", CENTRAL)
"""Keys of a sweep file that a run file does not have, besides ``devices`` and those of ``Speed``."""


class Choice(NamedTuple):
    """One value of a dimension: its label in tables, and the settings that it stands for.

    ``value`` is that of a single setting, or the label.
    """

    label: str
    settings: Settings
    value: Any


class Dimension(NamedTuple):
    """Settings that a sweep varies, such as ``training.proximal`` with three values."""

    name: str
    choices: tuple[Choice, ...]

    @property
    def kind(self) -> type:
        """The type of all values: ``bool``, ``int`` or ``float``, or else ``str`` for their labels."""
        kinds = {type(choice.value) for choice in self.choices}
        if kinds in ({bool}, {int}):
            return kinds.pop()
        return float if kinds <= {int, float, type(None)} and kinds != {type(None)} else str

    def value_of(self, label: str) -> bool | int | float | str | None:
        """Return the value with this label, which has the type ``kind``. A baseline for several values has None."""
        if self.kind is str:
            return label
        own = label.removeprefix(f"{CENTRAL}, ")
        value = next((choice.value for choice in self.choices if choice.label == own), None)
        return None if value is None else self.kind(value)


def dimensions_of(grid: Settings) -> list[Dimension]:
    """Return the dimensions of the table ``[grid]``.

    The name of a setting is dotted, or given by tables in the grid. A list of tables that all have a ``name`` is a
    dimension whose values stand for several settings each.

    Raises:
        RunFileError: a value is not a list, is empty, or has the same entry twice.
    """
    return [_dimension(name, values) for name, values in flat(grid)]


def named_choices(name: str, entries: Sequence[Settings]) -> Dimension:
    """Return a dimension whose values have a ``name`` and several settings.

    Raises:
        RunFileError: an entry has no name, or two entries have the same.
    """
    choices = []
    for number, entry in enumerate(entries, 1):
        if not isinstance(entry, Mapping):
            raise RunFileError(f"entry {number} of {name} is not a table of settings")
        settings = dict(entry)
        label = settings.pop("name", None)
        if not isinstance(label, str) or not label.strip():
            raise RunFileError(f"entry {number} of {name} has no name", hint='write name = "…" in it')
        choices.append(Choice(label, config_names(nested(settings)), label))
    return Dimension(name, _distinct(name, choices))


def combinations(dimensions: Sequence[Dimension]) -> Iterator[tuple[Choice, ...]]:
    """Return all combinations of the dimensions' values. The last dimension changes fastest."""
    return itertools.product(*(dimension.choices for dimension in dimensions))


def merged(settings: Settings, changes: Settings) -> dict[str, Any]:
    """Return the settings with these changes. Tables are merged, and other values are replaced.

    A change of the strategy drops the settings of the earlier one. Settings without a strategy are for any.
    """
    result = dict(settings)
    if "strategy" in settings and changes.get("strategy", settings["strategy"]) != settings["strategy"]:
        result.pop("strategy_settings", None)
    return tables_merged(result, changes)


def label_of(value: object) -> str:
    """Return the text that stands for a setting's value in tables."""
    if isinstance(value, str):
        return value
    if isinstance(value, Mapping):
        return ", ".join(f"{name} {label_of(inner)}" for name, inner in value.items())
    return json.dumps(value, default=str, ensure_ascii=False)


def in_words(dimension: str, label: str) -> str:
    """Return a value's label for texts that do not name its dimension, such as "fraction 0.5" or "FedAvg"."""
    return f"{dimension.rpartition('.')[2]} {label}" if _VALUE.fullmatch(label) else label


def _dimension(name: str, values: Any) -> Dimension:
    if not isinstance(values, list | tuple) or not values:
        raise RunFileError(f"{name} in the grid is not a list of values", hint=f"write {name} = [VALUE, VALUE]")
    if all(isinstance(value, Mapping) and "name" in value for value in values):
        return named_choices(name, values)
    choices = [Choice(label_of(value), config_names(nested({name: value})), value) for value in values]
    return Dimension(name, _distinct(name, choices))


def _distinct(name: str, choices: Sequence[Choice]) -> tuple[Choice, ...]:
    counts = Counter(choice.label for choice in choices)
    repeated = [label for label, count in counts.items() if count > 1]
    if repeated:
        raise RunFileError(f"{name} has {repeated[0]} more than once", hint="leave one of them out")
    return tuple(choices)


class NamedSettings(NamedTuple):
    """The name, the labels and the settings of a sweep's entry. ``SweepEntry`` explains them."""

    name: str
    labels: tuple[str, ...]
    settings: Settings


@dataclass(frozen=True)
class SweepEntry:
    """One row of results: the runs that differ only in their seeds.

    Attributes:
        name: the labels in words, such as "FedProx, fraction 0.5". It can be empty.
        labels: the label of each dimension's value.
        settings: what a run file would have, without the seed.
        baseline: the position of the entry with its central baseline, if the sweep has these.
    """

    name: str
    labels: tuple[str, ...]
    settings: Settings
    runs: tuple[PlannedRun, ...]
    baseline: int | None = None

    @property
    def is_central(self) -> bool:
        """Whether it is the central baseline of other entries."""
        return self.runs[0].is_central


@dataclass(frozen=True)
class SweepPlan:
    """All runs of a sweep.

    Attributes:
        rows, columns: the dimensions that the rows and the columns of the table stand for. Without ``columns``, the
            table has a column for each measure.
        measures: those that the sweep file asks for.
    """

    dimensions: tuple[Dimension, ...]
    entries: tuple[SweepEntry, ...]
    rows: tuple[str, ...]
    columns: tuple[str, ...] = ()
    measures: tuple[RunMeasure, ...] = ()

    @property
    def runs(self) -> list[PlannedRun]:
        """All runs, in the order of the table."""
        return [run for entry in self.entries for run in entry.runs]

    @property
    def runs_by_seed(self) -> list[PlannedRun]:
        """All runs, first those with the first seed. If the sweep is interrupted early, most settings have a result."""
        return [run for runs in zip(*(entry.runs for entry in self.entries), strict=True) for run in runs]


def read_sweep_file(
    path: Path, *, short: bool = False, preparer: RunPreparer | None = None, changes: Settings | None = None
) -> SweepPlan:
    """Read a sweep file. Relative paths start at its folder. This raises the same errors as ``sweep_of``.

    Args:
        changes: replace keys at the top of the file, unless they are empty or false.
    """
    return sweep_of(with_changes(read_toml(path), changes or {}), path.parent, short=short, preparer=preparer)


def with_changes(content: Settings, changes: Settings) -> dict[str, Any]:
    """Return the content of a sweep file with those of these keys that are neither empty nor false."""
    return {**content, **{name: value for name, value in changes.items() if value}}


def sweep_of(content: Settings, folder: Path, *, short: bool = False, preparer: RunPreparer | None = None) -> SweepPlan:
    """Return the runs that a sweep file describes.

    Args:
        content: the parsed file.
        folder: start of relative paths.
        short: whether the settings in ``[short]`` replace others.
        preparer: prepares data and models. Give it to hear of its choices.

    Raises:
        RunFileError: a setting is unknown or invalid, or there are too many runs.
        FedbusError: artifacts or data are missing, or two settings contradict each other.
    """
    preparer = preparer or RunPreparer()
    dimensions, named, seeds = _planned(content, short=short)
    entries = [
        SweepEntry(each.name, each.labels, each.settings, plan_runs(each.settings, seeds, folder, each.name, preparer))
        for each in named
    ]
    names = [dimension.name for dimension in dimensions]
    columns = _names(content, "columns", names)
    rows = [name for name in _names(content, "rows", names) if name not in columns]
    if not isinstance(central := content.get(CENTRAL, False), bool):
        raise RunFileError(f"{CENTRAL} is true or false, not {central!r}")
    sweep = SweepPlan(
        tuple(dimensions),
        tuple(entries),
        (*rows, *(name for name in names if name not in (*rows, *columns))),
        columns,
        measures_of(content.get("metric")),
    )
    return _with_central(sweep) if central else sweep


def _with_central(sweep: SweepPlan) -> SweepPlan:
    """Return the sweep with a further entry for each distinct central baseline of its entries.

    Raises:
        RunFileError: the users of an entry have too many examples for a baseline.
    """
    digests = [central_run(entry.runs[0]).digest for entry in sweep.entries]
    groups: dict[str, list[SweepEntry]] = {}
    for digest, entry in zip(digests, sweep.entries, strict=True):
        groups.setdefault(digest, []).append(entry)
    places = {digest: at for at, digest in enumerate(groups, len(sweep.entries))}
    entries = [replace(entry, baseline=places[digest]) for digest, entry in zip(digests, sweep.entries, strict=True)]
    for group in groups.values():
        labels = shared_labels(sweep, group, [dimension.name for dimension in sweep.dimensions])
        words = (in_words(each.name, label) for each, label in zip(sweep.dimensions, labels, strict=True) if label)
        name = ", ".join((CENTRAL, *words))
        runs = tuple(central_run(run, name) for run in group[0].runs)
        entries.append(SweepEntry(name, as_central(labels), group[0].settings, runs))
    return replace(sweep, entries=tuple(entries))


def shared_labels(sweep: SweepPlan, entries: Sequence[SweepEntry], names: Sequence[str]) -> tuple[str, ...]:
    """Return the labels that these entries have in each named dimension. The text is empty if they have all of them."""
    texts = {}
    for at, dimension in enumerate(sweep.dimensions):
        labels = dict.fromkeys(entry.labels[at] for entry in entries)
        texts[dimension.name] = "" if len(labels) == len(dimension.choices) else " / ".join(labels)
    return tuple(texts[name] for name in names)


def as_central(labels: Sequence[str]) -> tuple[str, ...]:
    """Return the labels of a baseline in a table: "central" fills the first empty one, or precedes the first one."""
    place = labels.index("") if "" in labels else 0
    return tuple(", ".join(filter(None, (CENTRAL, label))) if at == place else label for at, label in enumerate(labels))


def settings_in(content: Settings) -> list[NamedSettings]:
    """Return the settings of each entry of a sweep file, before a check of their values.

    Raises:
        RunFileError: the grid is invalid or too large.
    """
    return _planned({**content, "seeds": 1}, short=False)[1]


def _planned(content: Settings, *, short: bool) -> tuple[list[Dimension], list[NamedSettings], tuple[int, ...]]:
    """Return the dimensions of a sweep, the settings of its entries, and its seeds."""
    changes = _table(content, "short") if short else {}
    if short and not changes:
        raise RunFileError("the sweep has no short form", hint="write its settings under [short]")
    if useless := [name for name in SWEEP_KEYS if name in changes and name not in ("grid", "seeds")]:
        raise RunFileError(
            f"[short] cannot replace {useless[0]}",
            hint="write settings, seeds or lists under [short.grid]",
        )
    grid = tables_merged(nested(_table(content, "grid")), nested(_table(changes, "grid")))
    dimensions = dimensions_of(grid)
    if "runs" in content:
        if any(dimension.name == RUNS for dimension in dimensions):
            raise RunFileError(f"the grid has the dimension {RUNS}, as [[runs]] does", hint="rename that of the grid")
        dimensions.insert(0, named_choices(RUNS, _list(content, "runs")))
    base = config_names(nested({name: value for name, value in content.items() if name not in SWEEP_KEYS}))
    last = config_names(nested({name: value for name, value in changes.items() if name not in SWEEP_KEYS}))
    for dimension in dimensions:
        if dimension.name in ("seed", "seeds"):
            raise RunFileError("seeds do not belong in the grid", hint="write seeds = 5 above [grid]")
        if set_seed := [choice.label for choice in dimension.choices if "seed" in choice.settings]:
            raise RunFileError(
                f"{set_seed[0]} sets a seed, and all entries have the same seeds", hint="write seeds = 5 at the top"
            )
        if _has(last, config_names(nested({dimension.name: {}}))):
            raise RunFileError(
                f"[short] sets {dimension.name}, which the grid varies", hint="write a list under [short.grid]"
            )
    seeds = seeds_of(changes.get("seeds", content.get("seeds", 1)), first=merged(base, last).get("seed", 0))
    count = math.prod(len(dimension.choices) for dimension in dimensions) * len(seeds)
    if count > MAX_RUNS:
        raise RunFileError(f"the sweep has {count:,} runs, and the limit is {MAX_RUNS:,}", hint="use a smaller grid")
    entries = []
    for chosen in combinations(dimensions):
        # One dimension can have the strategy, and another one its settings.
        varied: Settings = {}
        for choice in chosen:
            varied = merged(varied, choice.settings)
        labels = tuple(choice.label for choice in chosen)
        name = ", ".join(
            in_words(dimension.name, choice.label) for dimension, choice in zip(dimensions, chosen, strict=True)
        )
        entries.append(NamedSettings(name, labels, merged(merged(base, varied), last)))
    return dimensions, entries, seeds


def plan_runs(
    settings: Settings, seeds: Sequence[int], folder: Path, label: str, preparer: RunPreparer
) -> tuple[PlannedRun, ...]:
    """Return a run for each seed. This raises the same errors as ``plan_run``, with the label in their message."""
    try:
        first = plan_run({**settings, "seed": seeds[0]}, folder, label, preparer)
        return (first, *(with_seed(first, seed) for seed in seeds[1:]))
    except FedbusError as error:
        if not label:
            raise
        raise RunFileError(f"{label}: {error.message}", hint=error.hint) from None


def seeds_of(seeds: Any, first: Any) -> tuple[int, ...]:
    """Return the seeds of an experiment. A number stands for so many seeds from ``first`` on.

    Raises:
        RunFileError: the list is empty, or a seed is impossible or occurs more than once.
    """
    if isinstance(seeds, int) and not isinstance(seeds, bool) and isinstance(first, int):
        if seeds > MAX_RUNS:
            raise RunFileError(f"{seeds:,} seeds are too many: the limit is {MAX_RUNS:,}", hint="write seeds = 5")
        seeds = range(first, first + seeds)
    elif not isinstance(seeds, list | tuple | range) or not all(type(seed) is int for seed in seeds):
        raise RunFileError("seeds is a number of seeds, or a list of whole numbers", hint="write seeds = 5")
    if not seeds:
        raise RunFileError("an experiment needs at least one seed", hint="write seeds = 5")
    if min(seeds) < 0 or max(seeds) >= MAX_SEED:
        raise RunFileError(f"a seed is a whole number from 0 to {MAX_SEED - 1:,}")
    if len(set(seeds)) < len(seeds):
        raise RunFileError("seeds has a seed more than once", hint="leave one of them out")
    return tuple(seeds)


def _has(settings: Any, name: Settings) -> bool:
    """Return whether the settings have this one, which is given as tables in tables with an empty table as value."""
    return isinstance(settings, Mapping) and all(
        key in settings and (not inner or _has(settings[key], inner)) for key, inner in name.items()
    )


def _names(content: Settings, key: str, dimensions: Sequence[str]) -> tuple[str, ...]:
    names = content.get(key, ())
    names = (names,) if isinstance(names, str) else names
    if not isinstance(names, list | tuple):
        raise RunFileError(f"{key} is the name of a dimension, or a list of them")
    for name in names:
        if name not in dimensions:
            raise RunFileError(
                f"{key} names {name!r}, which the sweep does not vary",
                hint=f"it varies {', '.join(dimensions) or 'nothing'}",
            )
    return tuple(names)


def _table(content: Settings, name: str) -> Settings:
    table = content.get(name, {})
    if not isinstance(table, Mapping):
        raise RunFileError(f"{name} is a table of settings", hint=f"write [{name}] and its settings below")
    return table


def _list(content: Settings, name: str) -> Sequence[Any]:
    entries = content[name]
    if not isinstance(entries, list | tuple) or not entries:
        raise RunFileError(f"{name} is a list of tables", hint=f"write [[{name}]] before the settings of each run")
    return entries
