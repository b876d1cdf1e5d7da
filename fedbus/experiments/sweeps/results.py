"""Summarise the scores of a sweep's runs as tables of numbers, for CSV files and data frames."""

from __future__ import annotations

import hashlib
import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Any

from fedbus.agents.core.schemas.criterion import CRITERIA, Criterion
from fedbus.agents.core.schemas.measures import Measure
from fedbus.agents.core.schemas.run_dataset import CENTRAL
from fedbus.data.plots import MAX_COLUMNS
from fedbus.experiments.scores.captions import notes_on, stall_notes
from fedbus.experiments.scores.measures import (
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
from fedbus.experiments.scores.run_scores import RunScores, common_metric, comparable, spread_of, values_of
from fedbus.experiments.scores.shown import deciding_measure, for_rare_class, further_measures
from fedbus.experiments.sweeps.grid import SweepEntry, SweepGrid
from fedbus.result_tables.typed import ResultTable


@dataclass(frozen=True)
class SweepResults:
    """The results of a sweep so far.

    Attributes:
        scores: the scores of the finished runs, by the digest of the run.
        lead: the measure that decides which settings are the best.
    """

    sweep: SweepGrid
    scores: Mapping[str, RunScores]
    lead: RunMeasure = FINAL

    def __post_init__(self) -> None:
        object.__setattr__(self, "scores", comparable(self.scores))

    @cached_property
    def metric(self) -> Measure:
        """The metric of all runs."""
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
            # The sweep spreads one dimension over the table's columns. Each measure then needs a whole block of rows,
            # so only a few are shown.
            return [*further, self.lead]
        measures = [*further, FINAL]
        if any(scores.users is not None for scores in runs):
            measures.insert(0, USERS)
        # Show the best round's accuracy and the final loss, unless the scores of a rare class need the room.
        if not for_rare_class(runs):
            measures += [BEST, LOSS]
        return list(dict.fromkeys(measures))

    @property
    def notes(self) -> list[str]:
        """The caveats of the table, as parts of a caption."""
        entries = ((entry.name, self.finished(entry)) for entry in self.sweep.entries)
        return [*notes_on(self.shown, self.scores.values()), *stall_notes(entries)]

    @cached_property
    def _criteria(self) -> list[Criterion]:
        """The scores in the CSV files. Those of single classes are included if the classes are few, or are shown."""
        runs = self.scores.values()
        criteria = []
        # ``CRITERIA`` are the scores over all classes. The keys of ``run.curves`` also include those of single classes.
        for criterion in map(Criterion, CRITERIA):
            if any(criterion in run.curves for run in runs):
                criteria.append(criterion)
        for run in runs:
            if len(run.classes) <= MAX_COLUMNS:
                criteria.extend(run.curves)
        criteria += [measure.criterion for measure in self.shown]
        return list(dict.fromkeys(criteria))

    @cached_property
    def _further(self) -> list[RunMeasure]:
        """The measures that follow the fixed first columns (``BASIC_MEASURES``) in the CSV files."""
        scores = [RunMeasure(moment, criterion) for moment in MOMENTS for criterion in self._criteria]
        measures = dict.fromkeys([*map(RunMeasure, COSTS), *self.shown, *scores])
        return [measure for measure in measures if measure not in BASIC_MEASURES.values()]

    def finished(self, entry: SweepEntry) -> list[RunScores]:
        """Return the scores of an entry's finished seeds."""
        return [self.scores[run.digest] for run in entry.runs if run.digest in self.scores]

    def best_so_far(self) -> str:
        """Return a text with the federated settings that have the best mean, or an empty text without any result."""
        # Without a choice of measures, rank by one that suits the runs, such as the F1 of a rare class.
        is_chosen = self.sweep.measures or self.lead != FINAL
        measure = self.lead if is_chosen else deciding_measure(self.scores.values())
        federated = [entry for entry in self.sweep.entries if not entry.is_central]
        spreads = [(entry, spread_of(values_of(self.finished(entry), measure))) for entry in federated]
        means = [(entry, spread.mean) for entry, spread in spreads if spread]
        if not means:
            return ""
        best_of = max if measure.is_more_better else min
        entry, mean = best_of(means, key=lambda pair: pair[1])
        return f"{entry.name or 'this run'}, {measure.name(self.metric)} {measure.text(mean, self.metric)}"

    def _setting_columns(self, *, typed: bool) -> dict[str, type]:
        """Return the columns of the dimensions. One with the name of another column, such as loss, gets a prefix."""
        taken = {*CRITERIA, CENTRAL, "round", "megabytes", "seconds"}
        columns = {}
        for dimension in self.sweep.dimensions:
            name = f"grid.{dimension.name}" if dimension.name in taken else dimension.name
            columns[name] = dimension.kind if typed else str
        return columns

    def _settings(self, entry: SweepEntry, *, typed: bool) -> Sequence[Any]:
        """Return the entry's value in each dimension."""
        if not typed:
            return entry.labels
        return [dimension.value_of(label) for dimension, label in zip(self.sweep.dimensions, entry.labels, strict=True)]

    def table(self, *, typed: bool = False, only: Sequence[RunMeasure] = ()) -> ResultTable:
        """Return a row for each combination of settings. Accuracies are fractions of 1.

        Args:
            typed: whether the settings keep their types, such as float. Otherwise, they are texts.
            only: the measures that get columns. Default: all.
        """
        columns = self._setting_columns(typed=typed) | {"seeds": int}
        measures = list(dict.fromkeys(only)) or [*BASIC_MEASURES.values(), *self._further]
        for measure in measures:
            key = measure.key(self.metric)
            columns |= {f"{key}_mean": float, f"{key}_std": float}
            if measure.target is not None:
                columns[f"{key}_never"] = int
        rows = []
        for entry in self.sweep.entries:
            finished = self.finished(entry)
            cells = [cell for measure in measures for cell in _summary_cells(finished, measure)]
            rows.append((*self._settings(entry, typed=typed), len(finished), *cells, entry.is_central))
        return ResultTable(columns | {CENTRAL: bool}, rows)

    def run_table(self, *, typed: bool = False) -> ResultTable:
        """Return a row for each run, with its seed, its scores and the SHA-256 of its final model.

        ``typed`` is that of ``table``.
        """
        before_digests = [FINAL, BEST, LOSS]
        after_digests = [LATE, USERS, *self._further]
        columns = self._setting_columns(typed=typed) | {"seed": int}
        columns |= {measure.key(self.metric): float for measure in before_digests}
        columns |= {"model_sha256": str, "run_digest": str}
        columns |= {measure.key(self.metric): float for measure in after_digests}
        rows: list[tuple[Any, ...]] = []
        for entry in self.sweep.entries:
            for run in entry.runs:
                scores = self.scores.get(run.digest)
                before = [scores.of(measure) if scores else None for measure in before_digests]
                after = [scores.of(measure) if scores else None for measure in after_digests]
                model = scores.model if scores else None
                settings = self._settings(entry, typed=typed)
                rows.append((*settings, run.config.seed, *before, model, run.digest, *after, entry.is_central))
        return ResultTable(columns | {CENTRAL: bool}, rows)

    def curve_table(self, *, typed: bool = False) -> ResultTable:
        """Return a row for each round of each run, with its costs so far and its scores on all held-out examples."""
        columns = self._setting_columns(typed=typed) | {"seed": int, CENTRAL: bool, "round": int}
        columns |= {"megabytes": float, "seconds": float}
        columns |= {criterion.metric(self.metric).key: float for criterion in self._criteria}
        rows: list[tuple[Any, ...]] = []
        for entry in self.sweep.entries:
            for run in self.finished(entry):
                curves = [run.costs.get("megabytes"), run.costs.get("seconds"), *map(run.curves.get, self._criteria)]
                missing = [math.nan] * (run.rounds + 1)
                lists = [missing if curve is None else curve.tolist() for curve in curves]
                run_cells = (*self._settings(entry, typed=typed), run.seed, entry.is_central)
                for round_number, values in enumerate(zip(*lists, strict=True)):
                    cells = [None if math.isnan(value) else value for value in values]
                    rows.append((*run_cells, round_number, *cells))
        return ResultTable(columns, rows)


def _summary_cells(runs: Sequence[RunScores], measure: RunMeasure) -> list[float | None]:
    """Return mean and standard deviation. For a cost until a target, add the number of runs that never reached it.

    The cost of such a run is infinite, and leaves the first two cells empty.
    """
    values = values_of(runs, measure)
    spread = spread_of(values)
    cells: list[float | None] = [None, None]
    if spread and math.inf not in values:
        cells = [spread.mean, spread.deviation]
    if measure.target is not None:
        cells.append(values.count(math.inf))
    return cells
