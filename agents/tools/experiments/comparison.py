"""Compare two methods over the same seeds."""

from __future__ import annotations

import itertools
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import NamedTuple

from fedbus.agents.core.schemas.counting import number_of
from fedbus.agents.core.views.metric import Metric
from fedbus.agents.runtime.run_control.data_models import manifest_in
from fedbus.agents.runtime.run_control.run_file import RunFileError, file_names
from fedbus.agents.tools.experiments.chosen_measure import ChosenMeasure, choose_measure, user_models
from fedbus.agents.tools.experiments.grid import flat, label_of
from fedbus.agents.tools.experiments.paired import (
    PairedDifference,
    column_texts,
    interval_text,
    paired_difference,
    verdict,
)
from fedbus.agents.tools.experiments.planned_run import PlannedRun, same_evaluation
from fedbus.agents.tools.experiments.results import Measure, value_of
from fedbus.agents.tools.experiments.scores import RunScores, size_of
from fedbus.agents.tools.experiments.sides import Side

MIXED_BEST = (
    "An earlier version of fedbus recorded some of the runs. It measured the best accuracy on the examples that chose "
    "the round, which makes these runs look better. Compare the metric final instead."
)


class Pair(NamedTuple):
    """The results of both methods with one seed."""

    seed: int
    first: RunScores
    second: RunScores


@dataclass(frozen=True)
class Comparison:
    """The result of a comparison of A (``first``) and B (``second``).

    Attributes:
        pairs: the seeds with which both have finished. All have the measure.
        detect: the difference that a larger comparison should show, in the unit of the measure, or None.
    """

    first: Side
    second: Side
    pairs: tuple[Pair, ...]
    measure: Measure = "final"
    detect: float | None = None

    @property
    def metric(self) -> Metric:
        """Accuracy, or R² if the models estimate a quantity."""
        return self.pairs[0].first.metric

    @property
    def has_points(self) -> bool:
        """Whether differences are percentage points."""
        return self.measure != "loss" and self.metric.is_percentage

    @cached_property
    def difference(self) -> PairedDifference:
        """The difference B minus A."""
        rows = self.values()
        return paired_difference([first for _, first, _, _ in rows], [second for _, _, second, _ in rows])

    @property
    def verdict(self) -> str:
        """The result as one sentence."""
        return verdict(self.difference, self.measure, self.metric, detect=self.detect)

    @property
    def interval(self) -> str:
        """Mean and interval of the difference, such as "+1.2 points (95% interval +0.4 to +2.0)"."""
        return interval_text(self.difference, points=self.has_points)

    @property
    def has_personal(self) -> bool:
        """Whether A or B trains personal models."""
        return any(scores.has_personal for pair in self.pairs for scores in (pair.first, pair.second))

    @property
    def notes(self) -> list[str]:
        """What a reader of the result has to know."""
        notes = []
        digests = [[run.digest for run in side.runs] for side in (self.first, self.second)]
        if digests[0] and digests[0] == digests[1]:
            notes.append("A and B have the same settings.")
        elif all(pair.first.model == pair.second.model for pair in self.pairs):
            shared = "shared " if self.has_personal else ""
            notes.append(f"A and B end with the same {shared}models, bit for bit.")
        if any(pair.first.dataset != pair.second.dataset for pair in self.pairs):
            notes.append("A and B train on different examples, so the same seed does not make their results similar.")
        if self.measure == "best" and len({each.best_is_independent for pair in self.pairs for each in pair[1:]}) > 1:
            notes.append(MIXED_BEST)
        if self.measure != "users" and self.has_personal:
            notes.append("The results are those of the shared model, not of the users' personal models.")
        return notes

    def values(self) -> list[tuple[int, float, float, float]]:
        """Return a row for each seed: the seed, both results, and the difference B minus A."""
        rows = []
        for pair in self.pairs:
            first, second = value_of(pair.first, self.measure), value_of(pair.second, self.measure)
            assert first is not None
            assert second is not None
            rows.append((pair.seed, first, second, second - first))
        return rows

    def texts(self) -> list[tuple[str, str, str, str]]:
        """Return the same rows for people."""
        rows = self.values()
        changes = column_texts([change for *_, change in rows], points=self.has_points)
        return [
            (str(seed), self._text(first), self._text(second), change)
            for (seed, first, second, _), change in zip(rows, changes, strict=True)
        ]

    def _text(self, value: float) -> str:
        return f"{value:.3f}" if self.measure == "loss" else self.metric.text(value)


def check_sides(first: Side, second: Side) -> str:
    """Check that both methods are evaluated on the same examples, as far as it is known before the start.

    Return a sentence if they differ in more than one setting. If one of them has finished, it is about the numbers of
    users, examples and rounds.

    Raises:
        RunFileError: they are not.
    """
    if first.runs and second.runs:
        is_same = same_evaluation(first.runs[0], second.runs[0])
    else:
        is_same = _evaluation(first) == _evaluation(second)
    if not is_same:
        raise RunFileError(
            "A and B are evaluated on different examples, so their results cannot be compared",
            hint="use the same held_out under [sources]",
        )
    if first.runs and second.runs:
        return _differences(first.runs[0], second.runs[0])
    sizes = [_size(side) for side in (first, second)]
    return "" if sizes[0] == sizes[1] else f"A has {sizes[0]}, and B has {sizes[1]}."


def _differences(first: PlannedRun, second: PlannedRun) -> str:
    """Name the settings that differ, if there are several. A run file has other defaults than the command line."""
    a, b = (
        dict(flat({**file_names(run.config.model_dump(mode="json")), "sources.partition": run.sources.partition}))
        for run in (first, second)
    )
    values = {name: (a.get(name), b.get(name)) for name in a | b if a.get(name) != b.get(name)}
    texts = {name: ["none" if value is None else label_of(value) for value in both] for name, both in values.items()}
    shown = ", ".join(f"{name} ({' and '.join(both)})" for name, both in texts.items())
    return f"A and B differ in {shown}." if len(texts) > 1 else ""


def _evaluation(side: Side) -> tuple[str, int]:
    """Return the task type of a side, and the number of held-out examples."""
    if side.runs:
        run = side.runs[0]
        return run.config.kind, len(manifest_in(run.sources.evaluated_on).images)
    scores = next(iter(side.finished.values()))
    return scores.kind, scores.held_out


def _size(side: Side) -> str:
    """Return how much the runs of a side train."""
    size = size_of(side.runs[0].config) if side.runs else next(iter(side.finished.values())).size
    users, examples, rounds = (
        number_of(count, things) for count, things in zip(size, ("users", "examples", "rounds"), strict=True)
    )
    return f"{users} with {examples} each and {rounds}"


def measure_for(wanted: Measure | None, first: Side, second: Side) -> ChosenMeasure:
    """Return the measure to compare. This raises the same errors as ``choose_measure``."""
    return choose_measure(wanted, [user_models(side.runs, side.finished.values()) for side in (first, second)])


def runs_of(first: Side, second: Side) -> list[PlannedRun]:
    """Return the runs to simulate. Both methods take turns, so that an early end leaves complete pairs."""
    both = itertools.zip_longest(first.runs, second.runs)
    return [run for pair in both for run in pair if run is not None]


def why_no_pairs(first: Side, second: Side, scores: Mapping[str, RunScores]) -> str:
    """Explain why ``pairs_of`` has found no pair."""
    if pairs_of(first, second, scores):
        return "no user has a held-back example, so there is nothing to compare: use more examples per user"
    return "no seed has finished with both methods, so there is nothing to compare"


def pairs_of(
    first: Side, second: Side, scores: Mapping[str, RunScores], measure: Measure = "final"
) -> tuple[Pair, ...]:
    """Return the pairs of which both runs have finished and have the measure, sorted by seed.

    Args:
        scores: the scores of simulated runs, by digest.

    Raises:
        RunFileError: the runs have different metrics or numbers of held-out examples.
    """
    known = [
        {**side.finished, **{run.config.seed: scores[run.digest] for run in side.runs if run.digest in scores}}
        for side in (first, second)
    ]
    pairs = tuple(Pair(seed, known[0][seed], known[1][seed]) for seed in sorted(known[0].keys() & known[1].keys()))
    for pair in pairs:
        if (pair.first.kind, pair.first.held_out) != (pair.second.kind, pair.second.held_out):
            raise RunFileError("A and B are evaluated on different examples, so their results cannot be compared")
    return tuple(pair for pair in pairs if None not in (value_of(pair.first, measure), value_of(pair.second, measure)))
