"""Compare two methods over the same seeds."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from typing import NamedTuple

from fedbus.agents.core.schemas.counting import number_of
from fedbus.agents.core.schemas.setting_list import Settings, file_names, flat
from fedbus.agents.core.views.metric import Metric
from fedbus.agents.runtime.run_control.data_defaults import DataModels, manifest_in
from fedbus.agents.runtime.run_control.run_file import RunFileError
from fedbus.agents.tools.experiments.paired import (
    PairedDifference,
    column_texts,
    interval_text,
    paired_difference,
    verdict,
)
from fedbus.agents.tools.experiments.planned_run import PlannedRun, same_evaluation
from fedbus.agents.tools.experiments.scores import Measure, RunScores, choose_measure, metric_for, size_of
from fedbus.agents.tools.experiments.sides import DEFAULT_SEEDS, Side, both_sides
from fedbus.agents.tools.experiments.sweep_file import label_of, seeds_of

_OTHER_EXAMPLES = "A and B are evaluated on different examples, so their results cannot be compared"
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
    """A comparison of the methods A (``first``) and B (``second``), and its results so far.

    Attributes:
        scores: the scores of simulated runs, by digest.
        detect: the difference that a larger comparison should show, in the unit of the measure, or None.
    """

    first: Side
    second: Side
    measure: Measure = "final"
    scores: Mapping[str, RunScores] = field(default_factory=dict)
    detect: float | None = None

    @property
    def earlier_folders(self) -> list[Path]:
        """The folders of earlier sweeps that may have recordings of the runs."""
        return [side.earlier for side in (self.first, self.second) if side.earlier]

    @property
    def runs(self) -> list[PlannedRun]:
        """The runs to simulate. Both methods take turns, so that an early end leaves complete pairs."""
        both = itertools.zip_longest(self.first.runs, self.second.runs)
        return [run for pair in both for run in pair if run is not None]

    @cached_property
    def pairs(self) -> list[Pair]:
        """The seeds with which both methods have finished and have the measure, in order. The results need one.

        Raises:
            RunFileError: the runs have different metrics or numbers of held-out examples.
        """
        a, b = (side.scores_by_seed(self.scores) for side in (self.first, self.second))
        pairs = [Pair(seed, a[seed], b[seed]) for seed in sorted(a.keys() & b.keys())]
        if any((one.task_type, one.held_out) != (other.task_type, other.held_out) for _, one, other in pairs):
            raise RunFileError(_OTHER_EXAMPLES)
        return [pair for pair in pairs if None not in (pair.first.of(self.measure), pair.second.of(self.measure))]

    @property
    def why_no_pairs(self) -> str:
        """The reason why ``pairs`` is empty."""
        if replace(self, measure="final").pairs:
            return "no user has a held-back example, so there is nothing to compare: use more examples per user"
        return "no seed has finished with both methods, so there is nothing to compare"

    @property
    def metric(self) -> Metric:
        """The name and the format of the measure."""
        return metric_for(self.measure, self.pairs[0].first.metric)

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
        return interval_text(self.difference, points=self.metric.is_percentage)

    @property
    def notes(self) -> list[str]:
        """What a reader of the result has to know."""
        notes = []
        has_personal = any(scores.has_personal for pair in self.pairs for scores in (pair.first, pair.second))
        digests = [[run.digest for run in side.runs] for side in (self.first, self.second)]
        if digests[0] and digests[0] == digests[1]:
            notes.append("A and B have the same settings.")
        elif all(pair.first.model == pair.second.model for pair in self.pairs):
            shared = "shared " if has_personal else ""
            notes.append(f"A and B end with the same {shared}models, bit for bit.")
        if any(pair.first.dataset != pair.second.dataset for pair in self.pairs):
            notes.append("A and B train on different examples, so the same seed does not make their results similar.")
        if self.measure == "best" and len({each.best_is_independent for pair in self.pairs for each in pair[1:]}) > 1:
            notes.append(MIXED_BEST)
        if self.measure != "users" and has_personal:
            notes.append("The results are those of the shared model, not of the users' personal models.")
        return notes

    def values(self) -> list[tuple[int, float, float, float]]:
        """Return a row for each seed: the seed, both results, and the difference B minus A."""
        rows = []
        for pair in self.pairs:
            first, second = pair.first.of(self.measure), pair.second.of(self.measure)
            assert first is not None
            assert second is not None
            rows.append((pair.seed, first, second, second - first))
        return rows

    def texts(self) -> list[tuple[str, str, str, str]]:
        """Return the same rows for people."""
        rows = self.values()
        changes = column_texts([change for *_, change in rows], points=self.metric.is_percentage)
        return [
            (str(seed), self.metric.text(first), self.metric.text(second), change)
            for (seed, first, second, _), change in zip(rows, changes, strict=True)
        ]


def plan_comparison(
    methods: tuple[str | Settings, str | Settings],
    options: Settings,
    *,
    seeds: int | Sequence[int] | None,
    first_seed: int | None,
    measure: Measure | None,
    report: Callable[[str], object],
) -> Comparison:
    """Return a comparison whose runs have not been simulated yet.

    Args:
        methods, options: see ``both_sides``.
        seeds, first_seed: a list of seeds, or their number and the first one. Without both, see ``both_sides``.
        measure: see ``choose_measure``.
        report: called with each choice and warning that users should read before the start.

    Raises:
        FedbusError: see ``both_sides``, ``check_sides`` and ``choose_measure``.
    """
    chosen = None
    if seeds is not None or first_seed is not None:
        chosen = seeds_of(DEFAULT_SEEDS if seeds is None else seeds, first_seed or 0)
    sides = both_sides(methods, chosen, folder=Path(), options=options, models=DataModels(report))
    if differences := check_sides(*sides):
        report(differences)
    return Comparison(*sides, choose_measure(measure, [side.configs_or_scores for side in sides], report))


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
        raise RunFileError(_OTHER_EXAMPLES, hint="use the same held_out under [sources]")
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
    return scores.task_type, scores.held_out


def _size(side: Side) -> str:
    """Return how much the runs of a side train."""
    size = size_of(side.runs[0].config) if side.runs else next(iter(side.finished.values())).size
    users, examples, rounds = (
        number_of(count, things) for count, things in zip(size, ("users", "examples", "rounds"), strict=True)
    )
    return f"{users} with {examples} each and {rounds}"
