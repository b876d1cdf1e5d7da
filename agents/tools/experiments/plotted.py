"""Arrange the runs of an experiment into the panels and the curves of a figure, also from an experiment's folder."""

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
from fedbus.agents.tools.experiments.results import column_name
from fedbus.agents.tools.experiments.scores import RunScores, read_scores
from fedbus.agents.tools.experiments.sides import EXPERIMENTS
from fedbus.agents.tools.experiments.state_file import STATE, EntryState, read_state
from fedbus.agents.tools.experiments.sweep_file import SweepEntry
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.files import check_output, write_atomically
from fedbus.bus.recording.files import is_recording_name
from fedbus.bus.schemas.values import Frozen, optional

METHODS = "methods.json"
"""File in which the last comparison or cross-validation of a folder lists its recordings."""
_ENDING = re.compile(r"(-?seed-\d+)?(-[0-9a-f]{12})?\.jsonl(\.gz)?$")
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
    """Return a panel for each column of a sweep, with its entries and their baselines.

    Args:
        scores: those of each entry's finished runs.
    """
    rows = [name for name in dimensions if name not in columns]
    places: dict[str, list[int]] = {}
    for at, entry in enumerate(entries):
        if not entry.is_central:
            places.setdefault(column_name(dimensions, columns, entry.labels), []).append(at)
    panels = {}
    for title, own in places.items():
        names = {at: column_name(dimensions, rows, entries[at].labels) or "federated" for at in own}
        served: dict[int, list[str]] = {}
        for at in own:
            if (baseline := entries[at].baseline) is not None:
                served.setdefault(baseline, []).append(names[at])
        names |= {at: CENTRAL if len(served) == 1 else f"{CENTRAL}, {' / '.join(own)}" for at, own in served.items()}
        panels[title] = [Method(name, scores[at]) for at, name in names.items()]
    return Plotted(panels)


def check_methods(folder: Path) -> None:
    """Raise OutputTakenError if ``write_methods`` would replace a file that fedbus did not write."""
    check_output(folder / METHODS, r'\{"repeats":')


def write_methods(folder: Path, methods: Sequence[Method], repeats: Repeats) -> None:
    """List the recordings of a comparison or cross-validation in its folder, for ``read_plotted``."""
    listed = [(name, tuple(os.path.relpath(run.recording, folder) for run in runs)) for name, runs in methods]
    folder.mkdir(parents=True, exist_ok=True)
    folds = {run.recording.name: run.fold for _, runs in methods for run in runs if run.fold}
    write_atomically(
        folder / METHODS, _Methods(repeats=repeats, methods=tuple(listed), folds=folds).model_dump_json().encode()
    )


def read_plotted(paths: Sequence[Path], *, short: bool = False) -> Plotted:
    """Read the runs in some recordings, or those of one sweep file or of one experiment's folder.

    Args:
        short: whether a sweep file stands for its short form.

    Raises:
        PlotError: the paths have no runs to draw, or the sweep has not been simulated.
        FedbusError: a file is damaged.
    """
    if all(map(is_recording_name, paths)):
        return _of_recordings(paths)
    if len(paths) > 1:
        raise PlotError("a figure shows one experiment, or several recordings", hint="name only one file or folder")
    path = folder = paths[0]
    if path.suffix == ".toml":
        folder = sweep_folder(path, short=short)
    if (folder / STATE).is_file():
        state = read_state(folder)
        scores = [[read_scores(folder / run.recording) for run in each.runs if run.recording] for each in state.entries]
        return of_sweep(state.dimensions, state.columns, state.entries, scores)
    if not (folder / METHODS).is_file():
        first = f"run fedbus sweep {path}{' --short' * short} first, or name" if path != folder else "name"
        raise PlotError(
            f"{folder} has no results of an experiment",
            hint=f"{first} the folder that fedbus sweep, compare or cross-validate has written",
        )
    try:
        listed = _Methods.model_validate_json((folder / METHODS).read_bytes())
    except ValidationError:
        raise PlotError(f"{folder / METHODS} is damaged", hint="run the same command again") from None
    methods = [
        Method(
            name, [replace(read_scores(folder / file), fold=listed.folds.get(Path(file).name, "")) for file in files]
        )
        for name, files in listed.methods
    ]
    return Plotted({"": methods}, listed.repeats)


def sweep_folder(file: Path, *, short: bool) -> Path:
    """Return the default folder for the results of a sweep file."""
    return EXPERIMENTS / f"{file.stem}{'-short' if short else ''}"


def _of_recordings(paths: Sequence[Path]) -> Plotted:
    """Return a method for all recordings whose runs differ only in their seeds. It is named after the first."""
    groups: dict[tuple[str, int], dict[Path, RunScores]] = {}
    repeats = Counter[tuple[str, int]]()
    for path in dict.fromkeys(paths):
        scores = read_scores(path)
        # Runs with the same settings and the same seed differ in something else, such as their data.
        repeats[scores.method, scores.seed] += 1
        groups.setdefault((scores.method, repeats[scores.method, scores.seed]), {})[path] = scores
    firsts = [next(iter(group)) for group in groups.values()]
    names = [_ENDING.sub("", path.name) for path in firsts]
    if len(set(names)) < len(names) or "" in names:
        names = list(map(str, firsts))
    return Plotted({"": [Method(name, [*runs.values()]) for name, runs in zip(names, groups.values(), strict=True)]})
