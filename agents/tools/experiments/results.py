"""Summarise a sweep by mean and standard deviation over its seeds, and write its tables as CSV, Markdown and LaTeX."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Any

from fedbus.agents.core.views.metric import Metric
from fedbus.agents.tools.analysis.tables import ResultTable, as_csv
from fedbus.agents.tools.analysis.text_tables import NONE, TextTable, as_latex, as_markdown
from fedbus.agents.tools.experiments.scores import (
    MEASURES,
    Measure,
    RunScores,
    Spread,
    common_metric,
    metric_for,
    spread_of,
)
from fedbus.agents.tools.experiments.sweep_file import Sweep, SweepEntry, in_words
from fedbus.bus.process.files import HEAD_BYTES, check_output, write_atomically

SHARED = "final accuracy, best accuracy and loss are those of the shared model, not of the personal ones"
FORMULA = ("=", "+", "-", "@", "\t", "\r")
"""First characters of texts that a spreadsheet would read as a formula."""
_CAPTION = r"[^\n]*(?:one seed|standard deviation over \d+ seeds)"
_OURS = {
    "results.csv": r"(?:[^\n]*,)?seeds,final_\w+_mean,final_\w+_std,",
    "runs.csv": r"(?:[^\n]*,)?seed,final_\w+,best_\w+,final_loss,",
    # The caption follows the rows. If the table is too large for it to be read, the rows have to suffice.
    "table.md": rf"(?:\|[^\n]*\n)+\n{_CAPTION}|(?=.{{{HEAD_BYTES}}})(?:\|[^\n]*\n)+(?:\|[^\n]*)?\Z",
    "table.tex": rf"% {_CAPTION}[^\n]*\n% \\usepackage\{{booktabs\}}\n",
}
"""For each table, a regular expression for the beginning of those that a sweep has written."""


@dataclass(frozen=True)
class SweepResults:
    """The results of a sweep so far.

    Attributes:
        scores: the scores of the finished runs, by the digest of the run.
    """

    sweep: Sweep
    scores: Mapping[str, RunScores]

    @cached_property
    def metric(self) -> Metric:
        """The metric of all runs: accuracy, or R² if the models estimate a quantity."""
        return common_metric(self.scores.values())

    @cached_property
    def digest(self) -> str:
        """SHA-256 of the digests of all final models. The same sweep ends with the same one."""
        models = [self.scores[run.digest].model if run.digest in self.scores else "" for run in self.sweep.runs]
        return hashlib.sha256("\n".join(models).encode()).hexdigest()

    def spread(self, entry: SweepEntry, measure: Measure) -> Spread | None:
        """Return mean and standard deviation of a measure over the finished seeds."""
        finished = [self.scores[run.digest] for run in entry.runs if run.digest in self.scores]
        return spread_of([value for scores in finished if (value := scores.of(measure)) is not None])

    def best_so_far(self, measure: Measure) -> str:
        """Return a text with the settings that have the best mean of a measure, or an empty text without any result."""
        known = [(entry, spread.mean) for entry in self.sweep.entries if (spread := self.spread(entry, measure))]
        if not known:
            return ""
        entry, mean = (min if measure == "loss" else max)(known, key=lambda pair: pair[1])
        return f"best so far: {entry.name or 'this run'}, {metric_for(measure, self.metric).named(mean)}"

    def _settings(self, entry: SweepEntry, *, typed: bool) -> Sequence[Any]:
        if not typed:
            return entry.labels
        return [dimension.value_of(label) for dimension, label in zip(self.sweep.dimensions, entry.labels, strict=True)]

    def table(self, *, typed: bool = False) -> ResultTable:
        """Return a row for each combination of settings. Accuracies are fractions of 1.

        Args:
            typed: whether the settings keep their types. Otherwise, they are texts, as in ``text_table``.
        """
        columns: dict[str, type] = {each.name: each.kind if typed else str for each in self.sweep.dimensions}
        columns["seeds"] = int
        for key in (metric_for(measure, self.metric).key for measure in MEASURES):
            columns |= {f"{key}_mean": float, f"{key}_std": float}
        rows = []
        for entry in self.sweep.entries:
            spreads = [self.spread(entry, measure) for measure in MEASURES]
            values = [value for spread in spreads for value in (spread[:2] if spread else (None, None))]
            rows.append((*self._settings(entry, typed=typed), spreads[0].seeds if spreads[0] else 0, *values))
        return ResultTable(columns, rows)

    def run_table(self, *, typed: bool = False) -> ResultTable:
        """Return a row for each run, with its seed, its scores and the SHA-256 of its final model.

        ``typed`` is that of ``table``.
        """
        key = self.metric.key
        columns: dict[str, type] = {each.name: each.kind if typed else str for each in self.sweep.dimensions}
        columns |= {"seed": int, f"final_{key}": float, f"best_{key}": float, "final_loss": float}
        columns |= {"model_sha256": str, "run_digest": str, f"late_{key}": float, f"users_{key}": float}
        rows: list[tuple[Any, ...]] = []
        for entry in self.sweep.entries:
            for run in entry.runs:
                scores = self.scores.get(run.digest)
                values = (scores.final, scores.best, scores.loss, scores.model) if scores else (None,) * 4
                late, users = (scores.late, scores.users) if scores else (None, None)
                settings = self._settings(entry, typed=typed)
                rows.append((*settings, run.config.seed, *values, run.digest, late, users))
        return ResultTable(columns, rows)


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


def check_tables(folder: Path) -> None:
    """Check that a sweep may write its tables into this folder.

    Raises:
        OutputTakenError: one of the files exists, and no sweep has written it.
    """
    for name, ours in _OURS.items():
        check_output(folder / name, ours)


def write_tables(results: SweepResults, folder: Path, measure: Measure = "final") -> list[Path]:
    """Write ``results.csv``, ``runs.csv``, ``table.md`` and ``table.tex``, and return their paths.

    Raises:
        OutputTakenError: one of the files exists, and no sweep has written it.
    """
    check_tables(folder)
    table = text_table(results, measure)
    texts = {
        "results.csv": safe_csv(results.table()),
        "runs.csv": safe_csv(results.run_table()),
        "table.md": as_markdown(table),
        "table.tex": as_latex(table),
    }
    folder.mkdir(parents=True, exist_ok=True)
    for name, text in texts.items():
        write_atomically(folder / name, text.encode())
    return [folder / name for name in texts]


def safe_csv(table: ResultTable) -> str:
    """Return the table as CSV. An apostrophe precedes texts that a spreadsheet would read as a formula."""
    rows = [tuple(_text(cell) for cell in row) for row in table.rows]
    return as_csv(ResultTable({_text(name): kind for name, kind in table.columns.items()}, rows))


def _text(cell: Any) -> Any:
    if not (isinstance(cell, str) and cell.startswith(FORMULA)):
        return cell
    try:
        float(cell)
    except ValueError:
        return f"'{cell}"
    return cell
