"""Lay out the results of a sweep as a table for people, with cells such as "76.4 ± 0.5".

A cell summarises one measure over the seeds of one entry. Central baselines get the last rows.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

from fedbus.agents.core.schemas.measures import Measure
from fedbus.agents.core.schemas.run_dataset import CENTRAL
from fedbus.experiments.scores.measures import USERS, RunMeasure
from fedbus.experiments.scores.run_scores import RunScores, spread_of, values_of
from fedbus.experiments.sweeps.dimensions import in_words
from fedbus.experiments.sweeps.grid import SweepEntry, SweepGrid, as_central, shared_labels
from fedbus.result_tables.text import NONE, TextTable

if TYPE_CHECKING:
    from fedbus.experiments.sweeps.results import SweepResults


SHARED_MODEL_NOTE = "final accuracy, best accuracy and loss are those of the shared model, not of the personal ones"


class _Row(NamedTuple):
    """The labels at the start of a row, and the entry in each of its columns."""

    labels: tuple[str, ...]
    entries: list[SweepEntry]


def text_table(results: SweepResults) -> TextTable:
    """Return the table of a sweep for people. Each cell has the mean and the standard deviation of one measure.

    If the sweep names ``columns``, each measure gets its own rows. Otherwise, there is a row for each
    combination of settings and a column for each measure.
    """
    sweep = results.sweep
    names = [dimension.name for dimension in sweep.dimensions]
    label_headings = [_short_name(name, names) for name in sweep.rows]
    rows = _rows(sweep)
    # The baselines follow all other entries, so the last entry shows whether there are any.
    if not label_headings and sweep.entries[-1].is_central:
        # No setting would distinguish the baseline's row from the other one.
        label_headings = ["training"]
        rows = list(map(_labelled_by_training, rows))
    if sweep.columns:
        columns = [column_name(names, sweep.columns, entry.labels) for entry in rows[0].entries]
        return _with_settings_as_columns(results, label_headings, rows, columns)
    return _with_measures_as_columns(results, label_headings, rows)


def _labelled_by_training(row: _Row) -> _Row:
    label = CENTRAL if row.entries[0].is_central else "federated"
    return _Row((label,), row.entries)


def _with_measures_as_columns(results: SweepResults, label_headings: list[str], rows: Sequence[_Row]) -> TextTable:
    """Return a table with one entry in each row, and a column for each measure."""
    headings = [measure.heading(results.metric) for measure in results.shown]
    cells = []
    for row in rows:
        (entry,) = row.entries
        texts = [cell_text(results, entry, measure) for measure in results.shown]
        cells.append([*row.labels, *texts])
    return TextTable(_caption(results), label_headings + headings, cells, len(label_headings))


def _with_settings_as_columns(
    results: SweepResults, label_headings: list[str], rows: Sequence[_Row], columns: list[str]
) -> TextTable:
    """Repeat the rows for each measure. A first column names the measures, or the caption if there is only one."""
    is_stacked = len(results.shown) > 1
    cells = []
    for measure in results.shown:
        for index, row in enumerate(rows):
            line = [*row.labels, *(cell_text(results, entry, measure) for entry in row.entries)]
            if is_stacked:
                line.insert(0, measure.heading(results.metric) if index == 0 else "")
            cells.append(line)
    caption = _caption(results)
    if is_stacked:
        label_headings = ["metric", *label_headings]
    else:
        caption = f"{results.shown[0].heading(results.metric)}; {caption}"
    return TextTable(caption, label_headings + columns, cells, len(label_headings))


def _caption(results: SweepResults) -> str:
    """Return the caption: the number of seeds, and notes on how to read the cells."""
    seeds = max(len(entry.runs) for entry in results.sweep.entries)
    parts = ["one seed" if seeds == 1 else f"mean ± standard deviation over {seeds} seeds"]
    # If users have personal models, only the measure ``USERS`` is about these. All others are about the shared model.
    if results.shown != [USERS] and any(scores.has_personal for scores in results.scores.values()):
        parts.append(SHARED_MODEL_NOTE)
    return "; ".join(parts + results.notes)


def column_name(dimensions: Sequence[str], wanted: Sequence[str], labels: Sequence[str]) -> str:
    """Return the labels of the wanted dimensions in words, such as "IID, fraction 0.5"."""
    return ", ".join(in_words(name, labels[dimensions.index(name)]) for name in wanted)


def _rows(sweep: SweepGrid) -> list[_Row]:
    """Return the rows of the federated entries, and then those of their central baselines."""
    names = [dimension.name for dimension in sweep.dimensions]
    positions = [names.index(name) for name in sweep.rows]
    entries_by_labels: dict[tuple[str, ...], list[SweepEntry]] = {}
    # All rows meet their columns in the same order, because the entries are all combinations of the dimensions.
    for entry in sweep.entries:
        if not entry.is_central:
            labels = tuple(entry.labels[position] for position in positions)
            entries_by_labels.setdefault(labels, []).append(entry)
    federated = [_Row(labels, entries) for labels, entries in entries_by_labels.items()]
    return federated + _central_rows(sweep, federated)


def _central_rows(sweep: SweepGrid, federated: Sequence[_Row]) -> list[_Row]:
    """Return the rows of the baselines. Federated rows with the same baselines in all columns share one."""
    entries_by_baselines: dict[tuple[int, ...], list[SweepEntry]] = {}
    for row in federated:
        baselines = tuple(entry.baseline for entry in row.entries if entry.baseline is not None)
        if baselines:
            entries_by_baselines.setdefault(baselines, []).extend(row.entries)
    rows = []
    for baselines, entries in entries_by_baselines.items():
        # The labels say which federated rows the baseline belongs to, as in "central, 0.1 / 0.5".
        labels = as_central(shared_labels(sweep, entries, sweep.rows))
        rows.append(_Row(labels, [sweep.entries[index] for index in baselines]))
    return rows


def cell_text(results: SweepResults, entry: SweepEntry, measure: RunMeasure) -> str:
    """Format a result, such as "76.4 ± 0.5", and say so if some of its seeds are missing or missed the target."""
    return spread_text(results.finished(entry), measure, results.metric, len(entry.runs), "seeds")


def spread_text(runs: Sequence[RunScores], measure: RunMeasure, metric: Measure, expected: int, repeats: str) -> str:
    """Format the mean and the standard deviation of the finished runs among ``expected`` seeds or folds."""
    values = values_of(runs, measure)
    spread = spread_of(values)
    if spread is None:
        return NONE
    if never := values.count(math.inf):
        return f"never in {never} of {spread.seeds} {repeats}" if expected > 1 else "never"
    numbers = [spread.mean] if spread.deviation is None else [spread.mean, spread.deviation]
    text = " ± ".join(measure.number_texts(numbers, metric))
    if spread.seeds < expected:
        text += f" ({spread.seeds} of {expected} {repeats})"
    return text


def _short_name(name: str, names: Sequence[str]) -> str:
    """Return the last part of a setting's dotted name, if no other name ends like it."""
    last = name.rpartition(".")[2]
    all_last = [other.rpartition(".")[2] for other in names]
    return last if all_last.count(last) == 1 else name
