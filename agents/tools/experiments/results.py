"""Summarise the runs of a sweep: mean and standard deviation over the seeds, for each combination of settings."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Any

from fedbus.agents.core.views.metric import Metric
from fedbus.agents.tools.analysis.tables import ResultTable
from fedbus.agents.tools.experiments.scores import (
    MEASURES,
    Measure,
    RunScores,
    Spread,
    common_metric,
    metric_for,
    spread_of,
)
from fedbus.agents.tools.experiments.sweep_file import Sweep, SweepEntry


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
