"""Summarise a sweep by mean and standard deviation over its seeds, and write its tables as CSV, Markdown and LaTeX."""

from __future__ import annotations

import hashlib
import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Any

from fedbus.agents.core.schemas.criterion import CRITERIA, Criterion
from fedbus.agents.core.schemas.measures import Measure
from fedbus.agents.core.schemas.run_dataset import CENTRAL
from fedbus.agents.tools.analysis.result_table import ResultTable, as_csv
from fedbus.agents.tools.analysis.text_tables import NONE, TextTable, as_latex, as_markdown
from fedbus.agents.tools.experiments.measures import (
    BASIC_MEASURES,
    BEST,
    COSTS,
    FINAL,
    LATE,
    LOSS,
    MOMENTS,
    USERS,
    RunMeasure,
)
from fedbus.agents.tools.experiments.scores import RunScores, common_metric, comparable, spread_of, values_of
from fedbus.agents.tools.experiments.shown import (
    deciding_measure,
    for_rare_class,
    further_measures,
    notes_on,
    stall_notes,
)
from fedbus.agents.tools.experiments.sweep_file import SweepEntry, SweepPlan, as_central, in_words, shared_labels
from fedbus.bus.process.files import HEAD_BYTES, check_output, write_atomically
from fedbus.data.plots import MAX_COLUMNS

SHARED_MODEL_NOTE = "final accuracy, best accuracy and loss are those of the shared model, not of the personal ones"
_CAPTION = r"[^\n]*(?:one seed|standard deviation over \d+ (?:seeds|folds))"
_OWN_FILE_PATTERNS = {
    "results.csv": r"(?:[^\n]*,)?seeds,final_\w+_mean,final_\w+_std,|fold,training_users,",
    "runs.csv": r"(?:[^\n]*,)?seed,final_\w+,best_\w+,final_loss,",
    "curves.csv": r"(?:[^\n]*,)?seed,central,round,megabytes,seconds\b",
    # The caption follows the rows. If the table is too large for it to be read, the rows have to suffice.
    "table.md": rf"(?:\|[^\n]*\n)+\n{_CAPTION}|(?=.{{{HEAD_BYTES}}})(?:\|[^\n]*\n)+(?:\|[^\n]*)?\Z",
    "table.tex": rf"% {_CAPTION}[^\n]*\n% \\usepackage\{{booktabs\}}\n",
}
"""For each table, a regular expression for the beginning of those that a sweep or a cross-validation has written."""


@dataclass(frozen=True)
class SweepResults:
    """The results of a sweep so far.

    Attributes:
        scores: the scores of the finished runs, by the digest of the run.
        lead: the measure that decides which settings are the best.
    """

    sweep: SweepPlan
    scores: Mapping[str, RunScores]
    lead: RunMeasure = FINAL

    def __post_init__(self) -> None:
        object.__setattr__(self, "scores", comparable(self.scores))

    @cached_property
    def metric(self) -> Measure:
        """The metric of all runs: accuracy, or R² if the models estimate a quantity."""
        return common_metric(self.scores.values())

    @cached_property
    def digest(self) -> str:
        """SHA-256 of the digests of all final models. The same sweep ends with the same one."""
        models = [self.scores[run.digest].model if run.digest in self.scores else "" for run in self.sweep.runs]
        return hashlib.sha256("\n".join(models).encode()).hexdigest()

    @cached_property
    def shown(self) -> list[RunMeasure]:
        """The measures of the table for people: those of the sweep, or else those that suit its runs."""
        if self.sweep.measures:
            return list(self.sweep.measures)
        runs = self.scores.values()
        further = further_measures(runs)
        if self.sweep.columns:
            return [*further, self.lead]
        has_users = any(scores.users is not None for scores in runs)
        return [
            *dict.fromkeys([*[USERS] * has_users, *further, FINAL, *([] if for_rare_class(runs) else [BEST, LOSS])])
        ]

    @property
    def notes(self) -> list[str]:
        """What a reader of the table has to know, as parts of a caption."""
        entries = ((entry.name, self.finished(entry)) for entry in self.sweep.entries)
        return [*notes_on(self.shown, self.scores.values()), *stall_notes(entries)]

    @cached_property
    def _criteria(self) -> list[Criterion]:
        """The scores in the CSV files. Single classes have their own only if they are few, or in the table."""
        known = [each for run in self.scores.values() for each in run.curves if len(run.classes) <= MAX_COLUMNS]
        means = [each for each in map(Criterion, CRITERIA) if any(each in run.curves for run in self.scores.values())]
        return list(dict.fromkeys([*means, *known, *(measure.criterion for measure in self.shown)]))

    @cached_property
    def _further(self) -> list[RunMeasure]:
        """The measures that follow ``BASIC_MEASURES`` in the CSV files."""
        scores = [RunMeasure(moment, criterion) for moment in MOMENTS for criterion in self._criteria]
        return [
            each
            for each in dict.fromkeys([*map(RunMeasure, COSTS), *self.shown, *scores])
            if each not in BASIC_MEASURES.values()
        ]

    def finished(self, entry: SweepEntry) -> list[RunScores]:
        """Return the scores of an entry's finished seeds."""
        return [self.scores[run.digest] for run in entry.runs if run.digest in self.scores]

    def best_so_far(self) -> str:
        """Return a text with the federated settings that have the best mean, or an empty text without any result."""
        measure = self.lead if self.sweep.measures or self.lead != FINAL else deciding_measure(self.scores.values())
        federated = [entry for entry in self.sweep.entries if not entry.is_central]
        spreads = [(entry, spread_of(values_of(self.finished(entry), measure))) for entry in federated]
        if not (known := [(entry, spread.mean) for entry, spread in spreads if spread]):
            return ""
        entry, mean = (max if measure.is_more_better else min)(known, key=lambda pair: pair[1])
        return f"best so far: {entry.name or 'this run'}, {measure.name(self.metric)} {measure.text(mean, self.metric)}"

    def _setting_columns(self, *, typed: bool) -> dict[str, type]:
        """Return the columns of the dimensions. One with the name of another column, such as loss, gets a prefix."""
        taken = {*CRITERIA, CENTRAL, "round", "megabytes", "seconds"}
        return {
            "grid." * (each.name in taken) + each.name: each.kind if typed else str for each in self.sweep.dimensions
        }

    def _settings(self, entry: SweepEntry, *, typed: bool) -> Sequence[Any]:
        if not typed:
            return entry.labels
        return [dimension.value_of(label) for dimension, label in zip(self.sweep.dimensions, entry.labels, strict=True)]

    def table(self, *, typed: bool = False, only: Sequence[RunMeasure] = ()) -> ResultTable:
        """Return a row for each combination of settings. Accuracies are fractions of 1.

        Args:
            typed: whether the settings keep their types. Otherwise, they are texts, as in ``text_table``.
            only: the measures that get columns. Default: all.
        """
        columns = self._setting_columns(typed=typed) | {"seeds": int}
        measures = list(dict.fromkeys(only)) or [*BASIC_MEASURES.values(), *self._further]
        for measure in measures:
            key = measure.key(self.metric)
            columns |= {f"{key}_mean": float, f"{key}_std": float}
            columns |= {} if measure.target is None else {f"{key}_never": int}
        rows = []
        for entry in self.sweep.entries:
            finished, cells = self.finished(entry), list[Any]()
            for measure in measures:
                spread = spread_of(values := values_of(finished, measure))
                cells += spread[:2] if spread and math.inf not in values else (None, None)
                cells += [] if measure.target is None else [values.count(math.inf)]
            rows.append((*self._settings(entry, typed=typed), len(finished), *cells, entry.is_central))
        return ResultTable(columns | {CENTRAL: bool}, rows)

    def run_table(self, *, typed: bool = False) -> ResultTable:
        """Return a row for each run, with its seed, its scores and the SHA-256 of its final model.

        ``typed`` is that of ``table``. The cost until a target that the run never reached is infinite.
        """
        first, rest = [FINAL, BEST, LOSS], [LATE, USERS, *self._further]
        columns = self._setting_columns(typed=typed) | {"seed": int} | {each.key(self.metric): float for each in first}
        columns |= {"model_sha256": str, "run_digest": str} | {each.key(self.metric): float for each in rest}
        rows: list[tuple[Any, ...]] = []
        for entry in self.sweep.entries:
            for run in entry.runs:
                scores = self.scores.get(run.digest)
                before, after = ([scores and scores.of(each) for each in part] for part in (first, rest))
                named = (*self._settings(entry, typed=typed), run.config.seed)
                rows.append((*named, *before, scores and scores.model, run.digest, *after, entry.is_central))
        return ResultTable(columns | {CENTRAL: bool}, rows)

    def curve_table(self, *, typed: bool = False) -> ResultTable:
        """Return a row for each round of each run, with its costs so far and its scores on all held-out examples."""
        columns = self._setting_columns(typed=typed) | {"seed": int, CENTRAL: bool, "round": int}
        columns |= {"megabytes": float, "seconds": float}
        columns |= {each.metric(self.metric).key: float for each in self._criteria}
        rows: list[tuple[Any, ...]] = []
        for entry in self.sweep.entries:
            for run in self.finished(entry):
                curves = [run.costs.get("megabytes"), run.costs.get("seconds"), *map(run.curves.get, self._criteria)]
                lists = [[math.nan] * (run.rounds + 1) if curve is None else curve.tolist() for curve in curves]
                named = (*self._settings(entry, typed=typed), run.seed, entry.is_central)
                for at, values in enumerate(zip(*lists, strict=True)):
                    rows.append((*named, at, *(None if math.isnan(value) else value for value in values)))
        return ResultTable(columns, rows)


def text_table(results: SweepResults) -> TextTable:
    """Return the table of a sweep for people. Each cell has the mean and the standard deviation of one measure.

    If the sweep names ``columns``, each measure gets its own rows. Otherwise, there is a row for each
    combination of settings and a column for each measure.
    """
    sweep, finished, measures = results.sweep, results.scores.values(), results.shown
    names = [dimension.name for dimension in sweep.dimensions]
    labels, rows = [_short_name(name, names) for name in sweep.rows], _rows(sweep)
    if not labels and sweep.entries[-1].is_central:
        labels = ["training"]
        rows = [((CENTRAL if entries[0].is_central else "federated",), entries) for _, entries in rows]
    headings = [measure.heading(results.metric) for measure in measures]
    seeds = max(len(entry.runs) for entry in sweep.entries)
    caption = ["one seed" if seeds == 1 else f"mean ± standard deviation over {seeds} seeds"]
    if measures != [USERS] and any(scores.has_personal for scores in finished):
        caption.append(SHARED_MODEL_NOTE)
    caption += results.notes
    if not sweep.columns:
        cells = [[*row, *(cell_text(results, entry, each) for each in measures)] for row, (entry,) in rows]
        return TextTable("; ".join(caption), labels + headings, cells, len(labels))
    is_stacked = len(measures) > 1
    cells = [
        [*["" if at else heading] * is_stacked, *row, *(cell_text(results, entry, measure) for entry in entries)]
        for heading, measure in zip(headings, measures, strict=True)
        for at, (row, entries) in enumerate(rows)
    ]
    labels, caption = (["metric", *labels], caption) if is_stacked else (labels, [*headings, *caption])
    columns = [column_name(names, sweep.columns, entry.labels) for entry in rows[0][1]]
    return TextTable("; ".join(caption), labels + columns, cells, len(labels))


def column_name(dimensions: Sequence[str], wanted: Sequence[str], labels: Sequence[str]) -> str:
    """Return the labels of the wanted dimensions in words, such as "IID, fraction 0.5"."""
    return ", ".join(in_words(name, labels[dimensions.index(name)]) for name in wanted)


def _rows(sweep: SweepPlan) -> list[tuple[tuple[str, ...], list[SweepEntry]]]:
    """Return the labels of each row, and its entry in each column. Rows with the same baselines share a central row."""
    places = [[dimension.name for dimension in sweep.dimensions].index(name) for name in sweep.rows]
    rows: dict[tuple[str, ...], list[SweepEntry]] = {}
    # All rows meet their columns in the same order, because the entries are all combinations of the dimensions.
    for entry in sweep.entries:
        if not entry.is_central:
            rows.setdefault(tuple(entry.labels[at] for at in places), []).append(entry)
    sharing: dict[tuple[int, ...], list[SweepEntry]] = {}
    for entries in rows.values():
        if baselines := tuple(entry.baseline for entry in entries if entry.baseline is not None):
            sharing.setdefault(baselines, []).extend(entries)
    central = [
        (as_central(shared_labels(sweep, entries, sweep.rows)), [sweep.entries[at] for at in baselines])
        for baselines, entries in sharing.items()
    ]
    return [*rows.items(), *central]


def cell_text(results: SweepResults, entry: SweepEntry, measure: RunMeasure) -> str:
    """Format a result, such as "76.4 ± 0.5", and say so if some of its seeds are missing or missed the target."""
    return spread_text(results.finished(entry), measure, results.metric, len(entry.runs), "seeds")


def spread_text(runs: Sequence[RunScores], measure: RunMeasure, metric: Measure, planned: int, repeats: str) -> str:
    """Format the mean and the standard deviation of the finished runs among ``planned`` seeds or folds."""
    if (spread := spread_of(values := values_of(runs, measure))) is None:
        return NONE
    if never := values.count(math.inf):
        return f"never in {never} of {spread.seeds} {repeats}" if planned > 1 else "never"
    parts = measure.number_texts([value for value in spread[:2] if value is not None], metric)
    return " ± ".join(parts) + (f" ({spread.seeds} of {planned} {repeats})" if spread.seeds < planned else "")


def _short_name(name: str, names: Sequence[str]) -> str:
    """Return the last part of a setting's dotted name, if no other name ends like it."""
    last = name.rpartition(".")[2]
    return last if [other.rpartition(".")[2] for other in names].count(last) == 1 else name


def check_tables(folder: Path) -> None:
    """Check that an experiment may write its tables into this folder.

    Raises:
        OutputTakenError: one of the files exists, and no experiment has written it.
    """
    for name, ours in _OWN_FILE_PATTERNS.items():
        check_output(folder / name, ours)


def write_tables(results: SweepResults, folder: Path) -> list[Path]:
    """Write ``results.csv``, ``runs.csv``, ``curves.csv``, ``table.md`` and ``table.tex``. See ``write_files``."""
    tables = {"results": results.table(), "runs": results.run_table(), "curves": results.curve_table()}
    return write_files(folder, text_table(results), **tables)


def write_files(folder: Path, table: TextTable, **data: ResultTable) -> list[Path]:
    """Write a CSV file for each name in ``data``, and ``table`` as Markdown and LaTeX. Return their paths.

    Raises:
        OutputTakenError: one of the files exists, and no experiment has written it.
    """
    check_tables(folder)
    texts = {f"{name}.csv": as_csv(rows) for name, rows in data.items()}
    texts |= {"table.md": as_markdown(table), "table.tex": as_latex(table)}
    folder.mkdir(parents=True, exist_ok=True)
    for name, text in texts.items():
        write_atomically(folder / name, text.encode())
    return [folder / name for name in texts]
