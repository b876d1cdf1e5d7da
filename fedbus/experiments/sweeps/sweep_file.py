"""Read a sweep file, and return the grid of its runs.

A sweep file is a run file (TOML) with further keys. Each list under ``[grid]`` is a dimension, and so are the tables
``[[runs]]`` together. ``[short]`` has the changes for a quick trial with ``--short``.

``rows``, ``columns`` and ``metric`` lay out the table of results. ``central = true`` adds central baselines.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, NamedTuple

from fedbus.agents.core.schemas.run_dataset import CENTRAL
from fedbus.agents.core.schemas.setting_tables import Settings, nested, tables_merged
from fedbus.bus.errors import FedbusError
from fedbus.experiments.experiment_run import ExperimentRun, on_complete_rows, resolve_run, with_seed
from fedbus.experiments.scores.measures import measures_of
from fedbus.experiments.sweeps.dimensions import Dimension, combinations, dimensions_of, in_words, named_choices
from fedbus.experiments.sweeps.grid import SweepEntry, SweepGrid, with_central
from fedbus.preparing.preparer import RunPreparer
from fedbus.requests.parsing import RunFileError, config_names
from fedbus.requests.request import read_toml

MAX_RUNS = 10_000
"""Runs of a sweep. More are usually a mistake in the grid, and would take days."""
MAX_SEED = 2**32
"""Seeds are smaller, because events contain them as 32 bits."""
RUNS = "run"
"""Name of the dimension whose values are the entries of ``[[runs]]``."""
SWEEP_KEYS = ("grid", "runs", "seeds", "short", "rows", "columns", "metric", CENTRAL)
"""Keys that describe the sweep itself. All other keys are passed on as settings of its runs."""


def merged(settings: Settings, changes: Settings) -> dict[str, Any]:
    """Return the settings with these changes. Tables are merged, and other values are replaced.

    A change of the strategy drops the earlier ``strategy_settings``. They are kept if ``settings`` name no strategy.
    """
    result = dict(settings)
    if "strategy" in settings and changes.get("strategy", settings["strategy"]) != settings["strategy"]:
        result.pop("strategy_settings", None)
    return tables_merged(result, changes)


class NamedSettings(NamedTuple):
    """An entry of a sweep, before its runs are resolved.

    ``labels`` has a text for its value in each dimension. ``name`` joins them, as in "FedProx, fraction 0.5".
    """

    name: str
    labels: tuple[str, ...]
    settings: Settings


def read_sweep_file(
    path: Path, *, short: bool = False, preparer: RunPreparer | None = None, changes: Settings | None = None
) -> SweepGrid:
    """Read a sweep file. Relative paths start at its folder. This raises the same errors as ``sweep_of``.

    Args:
        changes: replace keys at the top of the file, unless they are empty or false.
    """
    return sweep_of(with_changes(read_toml(path), changes or {}), path.parent, short=short, preparer=preparer)


def with_changes(content: Settings, changes: Settings) -> dict[str, Any]:
    """Return the content of a sweep file with those of these keys that are neither empty nor false."""
    return {**content, **{name: value for name, value in changes.items() if value}}


def sweep_of(content: Settings, folder: Path, *, short: bool = False, preparer: RunPreparer | None = None) -> SweepGrid:
    """Return the runs that a sweep file describes.

    Args:
        content: the parsed file.
        folder: start of relative paths.
        short: whether the settings in ``[short]`` replace others.
        preparer: prepares data and models, and reports its choices to its listener.

    Raises:
        RunFileError: a setting is unknown or invalid, or there are too many runs.
        FedbusError: artifacts or data are missing, or two settings contradict each other.
    """
    preparer = preparer or RunPreparer()
    dimensions, named, seeds = _expanded(content, short=short)
    entries = []
    for entry in named:
        runs = resolve_runs(entry.settings, seeds, folder, entry.name, preparer)
        entries.append(SweepEntry(entry.name, entry.labels, entry.settings, runs))
    if any(run.needs_complete_rows for entry in entries for run in entry.runs):
        entries = [replace(entry, runs=on_complete_rows(entry.runs)) for entry in entries]
    names = [dimension.name for dimension in dimensions]
    columns = _names(content, "columns", names)
    rows = [name for name in _names(content, "rows", names) if name not in columns]
    unplaced = [name for name in names if name not in (*rows, *columns)]
    central = content.get(CENTRAL, False)
    if not isinstance(central, bool):
        raise RunFileError(f"{CENTRAL} is true or false, not {central!r}")
    sweep = SweepGrid(
        dimensions=tuple(dimensions),
        entries=tuple(entries),
        rows=(*rows, *unplaced),
        columns=columns,
        measures=measures_of(content.get("metric")),
    )
    return with_central(sweep) if central else sweep


def settings_in(content: Settings) -> list[NamedSettings]:
    """Return the settings of each entry of a sweep file, before a check of their values.

    Raises:
        RunFileError: the grid is invalid or too large.
    """
    _, entries, _ = _expanded({**content, "seeds": 1}, short=False)
    return entries


def _expanded(content: Settings, *, short: bool) -> tuple[list[Dimension], list[NamedSettings], tuple[int, ...]]:
    """Return the dimensions of a sweep, the settings of its entries, and its seeds."""
    short_form = _short_form(content) if short else {}
    dimensions = _dimensions(content, short_form)
    base = _run_settings(content)
    short_settings = _run_settings(short_form)
    for dimension in dimensions:
        _check_dimension(dimension, short_settings)
    wanted_seeds = short_form.get("seeds", content.get("seeds", 1))
    seeds = seeds_of(wanted_seeds, first=merged(base, short_settings).get("seed", 0))
    count = math.prod(len(dimension.choices) for dimension in dimensions) * len(seeds)
    if count > MAX_RUNS:
        raise RunFileError(f"the sweep has {count:,} runs, and the limit is {MAX_RUNS:,}", hint="use a smaller grid")
    entries = []
    for chosen in combinations(dimensions):
        # One dimension can have the strategy, and another one its settings. Merge them with each other first, because
        # changing the strategy of ``base`` would drop those settings.
        varied: Settings = {}
        for choice in chosen:
            varied = merged(varied, choice.settings)
        labels = tuple(choice.label for choice in chosen)
        words = [in_words(dimension.name, label) for dimension, label in zip(dimensions, labels, strict=True)]
        settings = merged(merged(base, varied), short_settings)
        entries.append(NamedSettings(", ".join(words), labels, settings))
    return dimensions, entries, seeds


def _short_form(content: Settings) -> Settings:
    """Return the checked table ``[short]``."""
    table = _table(content, "short")
    if not table:
        raise RunFileError("the sweep has no short form", hint="write its settings under [short]")
    for name in SWEEP_KEYS:
        if name in table and name not in ("grid", "seeds"):
            raise RunFileError(
                f"[short] cannot replace {name}", hint="write settings, seeds or lists under [short.grid]"
            )
    return table


def _dimensions(content: Settings, short_form: Settings) -> list[Dimension]:
    """Return the dimension of ``[[runs]]``, if there is one, and those of the grid."""
    grid = tables_merged(nested(_table(content, "grid")), nested(_table(short_form, "grid")))
    dimensions = dimensions_of(grid)
    if "runs" in content:
        if any(dimension.name == RUNS for dimension in dimensions):
            raise RunFileError(f"the grid has the dimension {RUNS}, as [[runs]] does", hint="rename that of the grid")
        dimensions.insert(0, named_choices(RUNS, _list(content, "runs")))
    return dimensions


def _run_settings(table: Settings) -> Settings:
    """Return the settings of a table that a run file could have too, as nested tables."""
    settings = {name: value for name, value in table.items() if name not in SWEEP_KEYS}
    return config_names(nested(settings))


def _check_dimension(dimension: Dimension, short_settings: Settings) -> None:
    """Refuse a dimension that varies the seed, or a setting that ``[short]`` fixes."""
    if dimension.name in ("seed", "seeds"):
        raise RunFileError("seeds do not belong in the grid", hint="write seeds = 5 above [grid]")
    for choice in dimension.choices:
        if "seed" in choice.settings:
            raise RunFileError(
                f"{choice.label} sets a seed, and all entries have the same seeds", hint="write seeds = 5 at the top"
            )
    # A dimension is named after its setting. Spell that name like the keys of ``short_settings`` to look it up.
    if _has(short_settings, config_names(nested({dimension.name: {}}))):
        raise RunFileError(
            f"[short] sets {dimension.name}, which the grid varies", hint="write a list under [short.grid]"
        )


def resolve_runs(
    settings: Settings, seeds: Sequence[int], folder: Path, label: str, preparer: RunPreparer
) -> tuple[ExperimentRun, ...]:
    """Return a run for each seed. This raises the same errors as ``resolve_run``, with the label in their message."""
    try:
        first = resolve_run({**settings, "seed": seeds[0]}, folder, label, preparer)
        return (first, *(with_seed(first, seed) for seed in seeds[1:]))
    except FedbusError as error:
        if not label:
            raise
        raise RunFileError(f"{label}: {error.message}", hint=error.hint) from None


def seeds_of(seeds: Any, first: Any) -> tuple[int, ...]:
    """Return the seeds of an experiment. A number stands for this many seeds from ``first`` on.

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
    """Return whether the settings have this one. ``training.epochs`` is named as ``{"training": {"epochs": {}}}``."""
    if not isinstance(settings, Mapping):
        return False
    for key, inner in name.items():
        if key not in settings:
            return False
        if inner and not _has(settings[key], inner):
            return False
    return True


def _names(content: Settings, key: str, dimensions: Sequence[str]) -> tuple[str, ...]:
    """Return the dimensions that the key ``rows`` or ``columns`` names."""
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
