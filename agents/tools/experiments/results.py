"""Summarise the runs of a sweep: mean and standard deviation over the seeds, for each combination of settings."""

from __future__ import annotations

import hashlib
import statistics
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Literal, NamedTuple, get_args

from fedbus.agents.core.views.metric import Metric
from fedbus.agents.tools.analysis.tables import ResultTable
from fedbus.agents.tools.experiments.scores import RunScores
from fedbus.agents.tools.experiments.sweep_file import Sweep, SweepEntry

Measure = Literal["final", "best", "loss", "late", "users"]
"""What a table or a comparison shows: accuracy after the last round, the best of all rounds, the last loss, the mean
accuracy of the last ten rounds, or the mean accuracy of the users on their held-back examples."""
MEASURES: tuple[Measure, ...] = get_args(Measure)


class Spread(NamedTuple):
    """Mean and sample standard deviation of some values. A single value has no standard deviation."""

    mean: float
    deviation: float | None
    seeds: int


def spread_of(values: Sequence[float]) -> Spread | None:
    """Return mean and standard deviation, or None without any value."""
    if not values:
        return None
    return Spread(statistics.fmean(values), statistics.stdev(values) if len(values) > 1 else None, len(values))


def value_of(scores: RunScores, measure: Measure) -> float | None:
    """Return one of a run's scores, or None if it was not measured."""
    match measure:
        case "final" | "best" | "loss" | "late" | "users":
            return getattr(scores, measure)  # type: ignore[no-any-return]


def common_metric(scores: Iterable[RunScores]) -> Metric:
    """Return the metric of these runs. Several task types have nothing in common but that more is better."""
    metrics = {each.metric for each in scores}
    return metrics.pop() if len(metrics) == 1 else Metric("score", "score", False)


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
        return spread_of([value for scores in finished if (value := value_of(scores, measure)) is not None])

    @property
    def measures_users(self) -> bool:
        """Whether a run has measured the accuracy of its users."""
        return any(scores.users is not None for scores in self.scores.values())

    @property
    def has_personal(self) -> bool:
        """Whether a run has trained personal models."""
        return any(scores.has_personal for scores in self.scores.values())

    def best(self, measure: Measure) -> tuple[SweepEntry, Spread] | None:
        """Return the combination of settings with the best mean of a measure, or None without any result."""
        known = [(entry, spread) for entry in self.sweep.entries if (spread := self.spread(entry, measure))]
        sign = -1 if measure == "loss" else 1
        return max(known, key=lambda pair: sign * pair[1].mean, default=None)

    def _settings(self, entry: SweepEntry, *, typed: bool) -> Sequence[Any]:
        if not typed:
            return entry.labels
        return [dimension.value_of(label) for dimension, label in zip(self.sweep.dimensions, entry.labels, strict=True)]

    def table(self, *, typed: bool = False) -> ResultTable:
        """Return a row for each combination of settings. Accuracies are fractions of 1.

        Args:
            typed: whether the settings keep their types. Otherwise, they are texts, as in ``text_table``.
        """
        key = self.metric.key
        columns: dict[str, type] = {each.name: each.kind if typed else str for each in self.sweep.dimensions}
        columns["seeds"] = int
        for measure in (f"final_{key}", f"best_{key}", "final_loss", f"late_{key}", f"users_{key}"):
            columns |= {f"{measure}_mean": float, f"{measure}_std": float}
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
