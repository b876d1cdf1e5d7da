"""Lay out the results of a sweep as a table for people, and write it as Markdown or LaTeX."""

from __future__ import annotations

from collections.abc import Sequence

from fedbus.agents.tools.analysis.text_tables import (
    NONE,
    TextTable,
)
from fedbus.agents.tools.experiments.grid import in_words
from fedbus.agents.tools.experiments.results import SweepResults
from fedbus.agents.tools.experiments.scores import (
    Measure,
    metric_for,
)
from fedbus.agents.tools.experiments.sweep_file import SweepEntry

SHARED = "final accuracy, best accuracy and loss are those of the shared model, not of the personal ones"


def text_table(results: SweepResults, measure: Measure = "final") -> TextTable:
    """Return the table of a sweep for people.

    If the sweep names ``columns``, each cell has the mean and the standard deviation of one measure. Otherwise, there
    is a row for each combination of settings and a column for each measure.
    """
    sweep, finished = results.sweep, results.scores.values()
    names = [dimension.name for dimension in sweep.dimensions]
    measures: list[Measure] = [measure] if sweep.columns else ["final", "best", "loss"]
    if not sweep.columns and any(scores.users is not None for scores in finished):
        measures.insert(0, "users")
    rows: dict[tuple[str, ...], list[str]] = {}
    columns: dict[tuple[str, ...], None] = {}
    # All rows meet their columns in the same order, because the entries are all combinations of the dimensions.
    for entry in sweep.entries:
        row, column = (tuple(entry.labels[names.index(name)] for name in part) for part in (sweep.rows, sweep.columns))
        columns[column] = None
        rows.setdefault(row, list(row)).extend(_cell(results, entry, each) for each in measures)
    metrics = [metric_for(each, results.metric) for each in measures]
    headings = [f"{metric.name}{' (%)' if metric.is_percentage else ''}" for metric in metrics]
    seeds = max(len(entry.runs) for entry in sweep.entries)
    caption = "one seed" if seeds == 1 else f"mean ± standard deviation over {seeds} seeds"
    if measures != ["users"] and any(scores.has_personal for scores in finished):
        caption += f"; {SHARED}"
    if sweep.columns:
        caption = f"{headings[0]}; {caption}"
        headings = [", ".join(map(in_words, sweep.columns, column)) for column in columns]
    labels = [_short_name(name, names) for name in sweep.rows]
    return TextTable(caption, labels + headings, list(rows.values()), len(labels))


def _cell(results: SweepResults, entry: SweepEntry, measure: Measure) -> str:
    """Format a result, such as "76.4 ± 0.5", and say so if some of its seeds are missing."""
    if (spread := results.spread(entry, measure)) is None:
        return NONE
    metric, seeds = metric_for(measure, results.metric), len(entry.runs)
    parts = [metric.text(value).removesuffix("%") for value in (spread.mean, spread.deviation) if value is not None]
    return " ± ".join(parts) + (f" ({spread.seeds} of {seeds} seeds)" if spread.seeds < seeds else "")


def _short_name(name: str, names: Sequence[str]) -> str:
    """Return the last part of a setting's dotted name, if no other name ends like it."""
    last = name.rpartition(".")[2]
    return last if [other.rpartition(".")[2] for other in names].count(last) == 1 else name
