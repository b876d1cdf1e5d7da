"""Compare two methods over the same seeds."""

from __future__ import annotations

import itertools
import math
import statistics
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from pathlib import Path
from typing import NamedTuple

from fedbus.agents.core.schemas.counting import number_of
from fedbus.agents.core.schemas.criterion import CLASS_MEASURES, Criterion
from fedbus.agents.core.schemas.measures import Measure
from fedbus.agents.core.schemas.run_dataset import CENTRAL
from fedbus.agents.core.schemas.setting_list import Settings, file_names, flat
from fedbus.agents.runtime.run_control.data_defaults import manifest_in
from fedbus.agents.runtime.run_control.run_file import RunFileError
from fedbus.agents.tools.analysis.text_tables import NONE
from fedbus.agents.tools.experiments.measures import BEST, FINAL, POINTS, USERS, RunMeasure, Unit
from fedbus.agents.tools.experiments.paired import PairedDifference, paired_difference
from fedbus.agents.tools.experiments.paired_text import column_texts, interval_text, verdict_text
from fedbus.agents.tools.experiments.planned_run import PlannedRun, same_evaluation
from fedbus.agents.tools.experiments.plotted import Method
from fedbus.agents.tools.experiments.scores import RunScores, comparable, size_of, values_of
from fedbus.agents.tools.experiments.shown import choose_measure, for_rare_class, notes_on, stall_notes
from fedbus.agents.tools.experiments.sides import DEFAULT_SEEDS, Side, both_sides
from fedbus.agents.tools.experiments.sweep_file import label_of, seeds_of
from fedbus.agents.tools.starting.preparer import RunPreparer
from fedbus.agents.tools.starting.request import PreparationListener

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
class MethodComparison:
    """A comparison of the methods A (``first``) and B (``second``), and its results so far.

    Attributes:
        scores: the scores of simulated runs, by digest.
        detect: the difference that a larger comparison should show, in the unit of the measure, or None.
        baselines: the central baseline that A and B share, or that of each, if they are wanted.
    """

    first: Side
    second: Side
    measure: RunMeasure = FINAL
    scores: Mapping[str, RunScores] = field(default_factory=dict)
    detect: float | None = None
    baselines: tuple[Side, ...] = ()

    @property
    def sides(self) -> tuple[Side, ...]:
        """A, B and the baselines."""
        return self.first, self.second, *self.baselines

    @cached_property
    def _by_seed(self) -> list[dict[int, RunScores]]:
        """The finished runs of each side by seed, with scores from the same held-out examples."""
        known = [side.scores_by_seed(self.scores) for side in self.sides]
        runs = comparable({(at, seed): run for at, side in enumerate(known) for seed, run in side.items()})
        return [{seed: runs[at, seed] for seed in side} for at, side in enumerate(known)]

    @property
    def methods(self) -> list[Method]:
        """The finished runs of all sides, for a figure."""
        names = [side.name for side in self.sides]
        if names[0] == names[1]:
            names[:2] = f"A: {names[0]}", f"B: {names[1]}"
        return list(map(Method, names, ([*side.values()] for side in self._by_seed)))

    @property
    def earlier_folders(self) -> list[Path]:
        """The folders of earlier sweeps that may have recordings of the runs."""
        return [side.earlier for side in (self.first, self.second) if side.earlier]

    @property
    def runs(self) -> list[PlannedRun]:
        """The runs to simulate. Both methods take turns, so that an early end leaves complete pairs."""
        both = itertools.zip_longest(*(side.runs for side in self.sides))
        return [run for pair in both for run in pair if run is not None]

    @cached_property
    def pairs(self) -> list[Pair]:
        """The seeds with which both methods have finished and have the measure, in order. The results need one.

        Raises:
            RunFileError: the runs have different metrics or numbers of held-out examples.
        """
        a, b, *_ = self._by_seed
        pairs = [Pair(seed, a[seed], b[seed]) for seed in sorted(a.keys() & b.keys())]
        if any((one.task_type, one.held_out) != (other.task_type, other.held_out) for _, one, other in pairs):
            raise RunFileError(_OTHER_EXAMPLES)
        return [pair for pair in pairs if None not in (pair.first.of(self.measure), pair.second.of(self.measure))]

    @property
    def why_no_pairs(self) -> str:
        """The reason why ``pairs`` is empty."""
        if not replace(self, measure=FINAL).pairs:
            if replace(self, measure=RunMeasure(criterion=Criterion("loss"))).pairs:
                return "the own code reports no accuracy: compare the runs with --metric loss"
            return "no seed has finished with both methods, so there is nothing to compare"
        if self.measure == USERS:
            return "no user has a held-back example, so there is nothing to compare: use more examples per user"
        if self.measure.kind in ("megabytes", "seconds"):
            return f"a central baseline has no {self.measure.kind}, so there is nothing to compare"
        return (
            f"the runs have no {self.measure.criterion} to compare: use more held-out examples, or simulate them anew "
            "if an earlier version of fedbus recorded them"
        )

    @property
    def metric(self) -> Measure:
        """The metric of the runs: accuracy or R²."""
        return self.pairs[0].first.metric

    @property
    def unit(self) -> Unit:
        """The unit of the differences."""
        return self.measure.unit(self.metric)

    @property
    def finished(self) -> list[RunScores]:
        """The scores of A and B with all seeds that count."""
        return [scores for pair in self.pairs for scores in (pair.first, pair.second)]

    @property
    def missed(self) -> str:
        """A text that counts the seeds with which A and B never reached the target. It is empty if all did."""
        a, b = (values_of(self.finished[at::2], self.measure).count(math.inf) for at in (0, 1))
        return (
            f"A missed the target with {a} of {number_of(len(self.pairs), 'seeds')}, and B with {b}" if a or b else ""
        )

    @cached_property
    def difference(self) -> PairedDifference:
        """The difference B minus A. It is NaN if a run missed its target."""
        if self.missed:
            return PairedDifference(len(self.pairs), math.nan, math.nan)
        rows = self.values()
        return paired_difference([first for _, first, _, _ in rows], [second for _, _, second, _ in rows])

    @property
    def verdict(self) -> str:
        """The result as one sentence."""
        if self.missed:
            return f"{self.missed}; use more rounds or an easier target"
        return verdict_text(self.difference, self.measure, self.metric, detect=self.detect or self._worth_detecting)

    @property
    def _worth_detecting(self) -> float:
        """The unit's usual difference, or about the weight of one held-out example if that is more."""
        run, criterion = self.finished[0], self.measure.criterion
        if self.unit is not POINTS or self.measure == USERS:
            return self.unit.detect
        examples = run.classes.get(criterion.class_name, run.held_out)
        if criterion.measure in CLASS_MEASURES and not criterion.class_name and run.classes:
            counts = [*filter(None, run.classes.values())]
            examples = min(counts) * len(counts)
        return max(self.unit.detect, 1 / max(1, examples / (2 if run.is_on_half(self.measure) else 1)))

    @property
    def interval(self) -> str:
        """Mean and interval of the difference, such as "+1.2 points (95% interval +0.4 to +2.0)"."""
        return "unknown" if self.missed else interval_text(self.difference, self.unit)

    @property
    def notes(self) -> list[str]:
        """What a reader of the result has to know."""
        notes = []
        has_personal = any(scores.has_personal for scores in self.finished)
        digests = [[run.digest for run in side.runs] for side in (self.first, self.second)]
        if digests[0] and digests[0] == digests[1]:
            notes.append("A and B have the same settings.")
        elif all(pair.first.model == pair.second.model for pair in self.pairs):
            shared = "shared " if has_personal else ""
            notes.append(f"A and B end with the same {shared}models, bit for bit.")
        is_central = any(scores.is_central for scores in self.finished)
        if not is_central and any(pair.first.dataset != pair.second.dataset for pair in self.pairs):
            notes.append("A and B train on different examples, so the same seed does not make their results similar.")
        if self.measure == BEST and len({each.is_on_half(BEST) for each in self.finished}) > 1:
            notes.append(MIXED_BEST)
        if self.measure != USERS and has_personal:
            notes.append("The results are those of the shared model, not of the users' personal models.")
        if self.measure == FINAL and (rare := for_rare_class(self.finished)):
            notes.append(f"A rare class hardly affects the accuracy. See the metric {rare[0].criterion}.")
        stalled = stall_notes([("A", self.finished[::2]), ("B", self.finished[1::2])])
        return notes + [f"Note: {note}." for note in (*notes_on([self.measure], self.finished), *stalled)]

    def values(self) -> list[tuple[int, float, float, float]]:
        """Return a row for each seed: the seed, both results, and the difference B minus A."""
        rows = []
        for pair in self.pairs:
            first, second = pair.first.of(self.measure), pair.second.of(self.measure)
            assert first is not None
            assert second is not None
            rows.append((pair.seed, first, second, second - first))
        return rows

    def central_values(self) -> list[tuple[float | None, ...]]:
        """Return the result of each baseline, for each row of ``values``."""
        known = self._by_seed[2:]
        return [
            tuple(run.of(self.measure) if (run := by.get(seed)) else None for by in known) for seed, *_ in self.pairs
        ]

    @property
    def central_means(self) -> list[str]:
        """A line with the means of A, B and the baselines, if there are baselines."""
        columns = [values_of(self.finished[at::2], self.measure) for at in (0, 1)]
        columns += [
            [value for value in column if value is not None] for column in zip(*self.central_values(), strict=True)
        ]
        names = ("A", "B", *(side.name for side in self.baselines))
        means = [
            f"{name} {self.measure.text(statistics.fmean(values), self.metric)}"
            for name, values in zip(names, columns, strict=True)
            if values and math.inf not in values
        ]
        return [f"means: {', '.join(means)}"] if self.baselines and means else []

    def texts(self) -> list[tuple[str, ...]]:
        """Return the rows of ``values`` and ``central_values`` for people."""
        text = partial(self.measure.text, metric=self.metric)
        rows = self.values()
        changes = iter(column_texts([change for *_, change in rows if math.isfinite(change)], self.unit))
        return [
            (str(seed), text(a), text(b), next(changes) if math.isfinite(change) else NONE, *map(text, central))
            for (seed, a, b, change), central in zip(rows, self.central_values(), strict=True)
        ]


def plan_comparison(
    methods: tuple[str | Settings, str | Settings],
    options: Settings,
    *,
    seeds: int | Sequence[int] | None,
    first_seed: int | None,
    measures: Sequence[RunMeasure],
    central: bool,
    listener: PreparationListener,
) -> MethodComparison:
    """Return a comparison whose runs have not been simulated yet.

    Args:
        methods, options: see ``both_sides``.
        seeds, first_seed: a list of seeds, or their number and the first one. Without both, see ``both_sides``.
        measures: see ``choose_measure``.
        central: whether to add the central baselines of both methods.
        listener: gets each choice and warning that users should read before the start.

    Raises:
        FedbusError: see ``both_sides``, ``check_sides`` and ``choose_measure``.
    """
    chosen = None
    if seeds is not None or first_seed is not None:
        chosen = seeds_of(DEFAULT_SEEDS if seeds is None else seeds, first_seed or 0)
    sides = both_sides(methods, chosen, folder=Path(), options=options, preparer=RunPreparer(listener))
    if differences := check_sides(*sides):
        listener.note(differences)
    measure = choose_measure(measures, [side.all_runs for side in sides], listener.note)
    return MethodComparison(*sides, measure, baselines=_baselines(*sides) if central and CENTRAL not in methods else ())


def _baselines(first: Side, second: Side) -> tuple[Side, ...]:
    a, b = first.central(), second.central()
    if a.runs[0].digest == b.runs[0].digest:
        return (a,)
    return first.central(f"{CENTRAL} of A"), second.central(f"{CENTRAL} of B")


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
        (kind, size), (other_kind, other_size) = _evaluation(first), _evaluation(second)
        is_same = kind == other_kind and (size == other_size or 0 in (size, other_size))
    if not is_same:
        raise RunFileError(_OTHER_EXAMPLES, hint="use the same held_out under [sources]")
    if first.runs and second.runs:
        if first.runs[0].is_central or second.runs[0].is_central:
            return ""
        if first.runs[0].config.fit or second.runs[0].config.fit:
            return "The interval covers the seeds, and not the choice of the held-out examples."
        return _differences(first.runs[0], second.runs[0])
    if any(run.is_central for side in (first, second) for run in side.finished.values()):
        return ""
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
    """Return the task type of a side, and the number of held-out examples or 0 if only own code knows it."""
    if side.runs:
        run = side.runs[0]
        return run.config.kind, sum(len(manifest_in(folder).images) for folder in run.sources.datasets[1:])
    scores = next(iter(side.finished.values()))
    return scores.task_type, scores.held_out


def _size(side: Side) -> str:
    """Return how much the runs of a side train."""
    size = size_of(side.runs[0].config) if side.runs else next(iter(side.finished.values())).size
    users, examples, rounds = (
        number_of(count, things) for count, things in zip(size, ("users", "examples", "rounds"), strict=True)
    )
    return f"{users}{f' with {examples} each' * bool(size[1])} and {rounds}"
