"""Arrange the runs of an experiment into the panels and methods that ``figure.py`` draws.

``fedbus plot`` reads the runs of a finished experiment from its folder. A sweep's state file names the recordings
there. A comparison or a cross-validation leaves a list of them for this purpose (``METHODS``).
"""

from __future__ import annotations

import os
import re
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Literal, NamedTuple

from pydantic import ValidationError

from fedbus.agents.core.schemas.run_dataset import CENTRAL
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.outputs import Output
from fedbus.bus.recording.files import is_recording_name
from fedbus.bus.schemas.values import Frozen, optional
from fedbus.experiments.running.recordings import EXPERIMENTS
from fedbus.experiments.scores.reading import read_scores
from fedbus.experiments.scores.run_scores import RunScores
from fedbus.experiments.sweeps.grid import SweepEntry
from fedbus.experiments.sweeps.results_text import column_name
from fedbus.experiments.sweeps.state_file import STATE, EntryState, read_state

_LISTS = Output("list of methods", signature=r'\{"repeats":')
METHODS = "methods.json"
"""File in which the last comparison or cross-validation of a folder lists its recordings."""
_ENDING = re.compile(r"(-?seed-\d+)?(-[0-9a-f]{12})?\.jsonl(\.gz)?$")
"""The end of a recording's name that a legend leaves out: seed, digest and suffix."""
Repeats = Literal["seeds", "folds"]


class PlotError(FedbusError):
    """The figure cannot be drawn; the message says why.

    For example, the sweep has not been simulated, its runs lack the metric, or there are too many curves.
    """

    code = "plot_impossible"


class Method(NamedTuple):
    """The finished runs of one curve, which differ only in their seeds or folds."""

    name: str
    runs: Sequence[RunScores]

    @property
    def is_central(self) -> bool:
        """Whether it is a central baseline. This needs at least one run."""
        return self.runs[0].is_central


class Plotted(NamedTuple):
    """The methods in each panel, by the panel's title, and what the runs of a method differ in."""

    panels: Mapping[str, Sequence[Method]]
    repeats: Repeats = "seeds"


class _Methods(Frozen):
    """The content of ``METHODS``: the recordings of each method, from the file's folder."""

    repeats: Repeats
    methods: tuple[tuple[str, tuple[str, ...]], ...]
    folds: Mapping[str, str] = optional({}, "the name of each recording's fold, by the name of its file")


def of_sweep(
    dimensions: Sequence[str],
    columns: Sequence[str],
    entries: Sequence[SweepEntry | EntryState],
    scores: Sequence[Sequence[RunScores]],
) -> Plotted:
    """Return a panel for each column of a sweep's table of results, with its entries and their baselines.

    Args:
        dimensions: the names of the settings that the sweep varies.
        columns: the dimensions that choose the panel. The other ones name the curves in it.
        scores: the scores of each entry's finished runs, in the order of ``entries``.
    """
    curve_dimensions = [name for name in dimensions if name not in columns]
    indices_by_title: dict[str, list[int]] = {}
    for index, entry in enumerate(entries):
        if not entry.is_central:
            title = column_name(dimensions, columns, entry.labels)
            indices_by_title.setdefault(title, []).append(index)
    panels = {}
    for title, indices in indices_by_title.items():
        names = {
            index: column_name(dimensions, curve_dimensions, entries[index].labels) or "federated" for index in indices
        }
        names |= _baseline_names(entries, names)
        panels[title] = [Method(name, scores[index]) for index, name in names.items()]
    return Plotted(panels)


def _baseline_names(entries: Sequence[SweepEntry | EntryState], names: Mapping[int, str]) -> dict[int, str]:
    """Return the names of a panel's baselines, given those of its methods. Both are keyed by index in ``entries``.

    A single baseline is called "central". If there are several, each is named after the methods that it belongs to.
    """
    methods_by_baseline: dict[int, list[str]] = {}
    for index, name in names.items():
        baseline = entries[index].baseline
        if baseline is not None:
            methods_by_baseline.setdefault(baseline, []).append(name)
    if len(methods_by_baseline) == 1:
        return dict.fromkeys(methods_by_baseline, CENTRAL)
    return {index: f"{CENTRAL}, {' / '.join(methods)}" for index, methods in methods_by_baseline.items()}


def check_methods(folder: Path) -> None:
    """Raise OutputTakenError if ``write_methods`` would replace a file that is foreign or edited."""
    _LISTS.check(folder / METHODS)


def write_methods(folder: Path, methods: Sequence[Method], repeats: Repeats) -> None:
    """List the recordings of a comparison or cross-validation in its folder, for ``read_plotted``."""
    listed = []
    folds: dict[str, str] = {}
    for name, runs in methods:
        files = tuple(os.path.relpath(run.recording, folder) for run in runs)
        listed.append((name, files))
        folds |= {run.recording.name: run.fold for run in runs if run.fold}
    content = _Methods(repeats=repeats, methods=tuple(listed), folds=folds)
    _LISTS.write(folder / METHODS, content.model_dump_json().encode())


def read_plotted(paths: Sequence[Path], *, short: bool = False) -> Plotted:
    """Read the runs in some recordings, or those of one sweep file or of one experiment's folder.

    Args:
        short: for a sweep file, read the results of ``fedbus sweep --short``, which have a folder of their own.

    Raises:
        PlotError: the paths have no runs to draw, or the sweep has not been simulated.
        FedbusError: a file is damaged.
    """
    if all(map(is_recording_name, paths)):
        return _of_recordings(paths)
    if len(paths) > 1:
        raise PlotError("a figure shows one experiment, or several recordings", hint="name only one file or folder")
    path = paths[0]
    folder = sweep_folder(path, short=short) if path.suffix == ".toml" else path
    if (folder / STATE).is_file():
        return _of_sweep_folder(folder)
    if (folder / METHODS).is_file():
        return _of_listed_methods(folder)
    hint = "name the folder that fedbus sweep, compare or cross-validate has written"
    if path != folder:
        option = " --short" if short else ""
        hint = f"run fedbus sweep {path}{option} first, or {hint}"
    raise PlotError(f"{folder} has no results of an experiment", hint=hint)


def _of_sweep_folder(folder: Path) -> Plotted:
    state = read_state(folder)
    scores = []
    for entry in state.entries:
        scores.append([read_scores(folder / run.recording) for run in entry.runs if run.recording])
    return of_sweep(state.dimensions, state.columns, state.entries, scores)


def _of_listed_methods(folder: Path) -> Plotted:
    """Read the runs that the folder's file ``METHODS`` lists, as one panel without a title."""
    try:
        listed = _Methods.model_validate_json((folder / METHODS).read_bytes())
    except ValidationError:
        raise PlotError(f"{folder / METHODS} is damaged", hint="run the same command again") from None

    def scores_in(file: str) -> RunScores:
        fold = listed.folds.get(Path(file).name, "")
        return replace(read_scores(folder / file), fold=fold)

    methods = [Method(name, list(map(scores_in, files))) for name, files in listed.methods]
    return Plotted({"": methods}, listed.repeats)


def sweep_folder(file: Path, *, short: bool) -> Path:
    """Return the default folder for the results of a sweep file."""
    return EXPERIMENTS / f"{file.stem}{'-short' if short else ''}"


def _of_recordings(paths: Sequence[Path]) -> Plotted:
    """Return one panel, in which recordings that differ only in their seeds form a method, named after the first."""
    groups: dict[tuple[str, int], dict[Path, RunScores]] = {}
    repeats = Counter[tuple[str, int]]()
    for path in dict.fromkeys(paths):
        scores = read_scores(path)
        # Two runs that share method and seed must differ in something else, such as their data. So the second one goes
        # into a second group, and so on.
        repeats[scores.method, scores.seed] += 1
        repeat = repeats[scores.method, scores.seed]
        groups.setdefault((scores.method, repeat), {})[path] = scores
    firsts = [next(iter(group)) for group in groups.values()]
    names = [_ENDING.sub("", path.name) for path in firsts]
    if len(set(names)) < len(names) or "" in names:
        # The short names do not tell the methods apart, so the legend gets the whole paths.
        names = list(map(str, firsts))
    return Plotted({"": [Method(name, [*runs.values()]) for name, runs in zip(names, groups.values(), strict=True)]})
