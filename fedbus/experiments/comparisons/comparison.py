"""Compare two methods, A and B, over the same seeds, for ``fedbus compare`` and its Python function.

The verdict rests on the differences within the pairs (``paired.py``).
"""

from __future__ import annotations

import itertools
import math
import statistics
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from pathlib import Path
from typing import NamedTuple

from fedbus.agents.core.schemas.criterion import CLASS_MEASURES
from fedbus.agents.core.schemas.measures import Measure
from fedbus.agents.core.schemas.run_dataset import CENTRAL
from fedbus.agents.core.schemas.setting_tables import Settings
from fedbus.data.wording import number_of
from fedbus.experiments.comparisons.paired import PairedDifference, paired_difference
from fedbus.experiments.comparisons.paired_text import column_texts, interval_text, verdict_text
from fedbus.experiments.comparisons.side_checks import OTHER_EXAMPLES, check_sides
from fedbus.experiments.comparisons.sides import DEFAULT_SEEDS, Side, both_sides
from fedbus.experiments.experiment_run import ExperimentRun
from fedbus.experiments.figures.plotted import Method
from fedbus.experiments.scores.captions import notes_on, stall_notes
from fedbus.experiments.scores.measures import BEST, FINAL, LOSS, POINTS, USERS, RunMeasure, Unit
from fedbus.experiments.scores.run_scores import RunScores, comparable, values_of
from fedbus.experiments.scores.shown import choose_measure, for_rare_class
from fedbus.experiments.sweeps.sweep_file import seeds_of
from fedbus.preparing.listener import PreparationListener
from fedbus.preparing.preparer import RunPreparer
from fedbus.requests.parsing import RunFileError
from fedbus.result_tables.text import NONE

MIXED_BEST = (
    "Some of the runs have no test split. Their best accuracy was measured on the examples that chose the round, which "
    "makes them look better. Compare the metric final instead."
)


class Pair(NamedTuple):
    """The results of both methods with one seed."""

    seed: int
    first: RunScores
    second: RunScores


class SeedResult(NamedTuple):
    """The measure of A and of B with one seed, and the difference B minus A."""

    seed: int
    first: float
    second: float
    change: float


@dataclass(frozen=True)
class MethodComparison:
    """A comparison of the methods A (``first``) and B (``second``), and its results so far.

    Attributes:
        scores: the results of finished runs, by digest.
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
        all_runs = {}
        for index, side in enumerate(self.sides):
            for seed, run in side.scores_by_seed(self.scores).items():
                all_runs[index, seed] = run
        by_side: list[dict[int, RunScores]] = [{} for _ in self.sides]
        for (index, seed), run in comparable(all_runs).items():
            by_side[index][seed] = run
        return by_side

    @property
    def methods(self) -> list[Method]:
        """The finished runs of all sides, for a figure."""
        names = [side.name for side in self.sides]
        if names[0] == names[1]:
            names[:2] = f"A: {names[0]}", f"B: {names[1]}"
        return [Method(name, list(runs.values())) for name, runs in zip(names, self._by_seed, strict=True)]

    @property
    def earlier_folders(self) -> list[Path]:
        """The folders of earlier sweeps that may have recordings of the runs."""
        return [side.earlier for side in (self.first, self.second) if side.earlier]

    @property
    def runs(self) -> list[ExperimentRun]:
        """The runs to simulate. Both methods take turns, so that an early end leaves complete pairs."""
        turns = itertools.zip_longest(*(side.runs for side in self.sides))
        return [run for run in itertools.chain.from_iterable(turns) if run is not None]

    @cached_property
    def pairs(self) -> list[Pair]:
        """The seeds with which both methods have finished and have the measure, in order.

        The results below need at least one pair.

        Raises:
            RunFileError: the runs have different metrics or numbers of held-out examples.
        """
        runs_of_a, runs_of_b, *_ = self._by_seed
        common_seeds = sorted(runs_of_a.keys() & runs_of_b.keys())
        pairs = [Pair(seed, runs_of_a[seed], runs_of_b[seed]) for seed in common_seeds]
        if any((one.task_type, one.held_out) != (other.task_type, other.held_out) for _, one, other in pairs):
            raise RunFileError(OTHER_EXAMPLES)
        return [pair for pair in pairs if None not in (pair.first.of(self.measure), pair.second.of(self.measure))]

    @property
    def why_no_pairs(self) -> str:
        """The reason why ``pairs`` is empty. It is found by trying whether more basic measures have pairs."""
        if not replace(self, measure=FINAL).pairs:
            if replace(self, measure=LOSS).pairs:
                # The runs have a loss but no accuracy, because the user's own training code has scored them.
                return "the own code reports no accuracy: compare the runs with --metric loss"
            return "no seed has finished with both methods, so there is nothing to compare"
        if self.measure == USERS:
            return "no user has a local test example, so there is nothing to compare: use more examples per user"
        if self.measure.kind in ("megabytes", "seconds"):
            return f"a central baseline has no {self.measure.kind}, so there is nothing to compare"
        return f"the runs have no {self.measure.criterion} to compare: use more test examples, or simulate them again"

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
    def _runs_of_a(self) -> list[RunScores]:
        return [pair.first for pair in self.pairs]

    @property
    def _runs_of_b(self) -> list[RunScores]:
        return [pair.second for pair in self.pairs]

    @property
    def missed(self) -> str:
        """A text that counts the seeds with which A and B never reached the target. It is empty if all did."""
        misses_of_a = values_of(self._runs_of_a, self.measure).count(math.inf)
        misses_of_b = values_of(self._runs_of_b, self.measure).count(math.inf)
        if not misses_of_a and not misses_of_b:
            return ""
        seeds = number_of(len(self.pairs), "seeds")
        return f"A missed the target with {misses_of_a} of {seeds}, and B with {misses_of_b}"

    @cached_property
    def difference(self) -> PairedDifference:
        """The difference B minus A. It is NaN if a run missed its target."""
        if self.missed:
            return PairedDifference(len(self.pairs), math.nan, math.nan)
        rows = self.values()
        return paired_difference([row.first for row in rows], [row.second for row in rows])

    @property
    def verdict(self) -> str:
        """The result as one sentence."""
        if self.missed:
            return f"{self.missed}; use more rounds or an easier target"
        return verdict_text(self.difference, self.measure, self.metric, detect=self.detect or self._worth_detecting)

    @property
    def _worth_detecting(self) -> float:
        """The default of ``detect``: the smallest difference for which more seeds are worth suggesting.

        Each unit has a default. For percentage points, it is raised to the effect of a single held-out example, because
        a score cannot resolve less.
        """
        run = self.finished[0]
        criterion = self.measure.criterion
        if self.unit is not POINTS or self.measure == USERS:
            return self.unit.detect
        # A score of one class rests on that class's examples, and any other score on all held-out examples.
        examples: float = run.classes.get(criterion.class_name, run.held_out)
        if criterion.measure in CLASS_MEASURES and not criterion.class_name and run.classes:
            # In a mean over the classes, an example of the smallest class weighs the most.
            counts = [count for count in run.classes.values() if count]
            examples = min(counts) * len(counts)
        if run.is_on_half(self.measure):
            # Only the report half gives this score.
            examples /= 2
        return max(self.unit.detect, 1 / max(1, examples))

    @property
    def interval(self) -> str:
        """Mean and interval of the difference, such as "+1.2 points (95% interval +0.4 to +2.0)"."""
        return "unknown" if self.missed else interval_text(self.difference, self.unit)

    @property
    def notes(self) -> list[str]:
        """Sentences that warn of ways to misread the result."""
        notes = []
        has_personal = any(scores.has_personal for scores in self.finished)
        digests_of_a = [run.digest for run in self.first.runs]
        digests_of_b = [run.digest for run in self.second.runs]
        if digests_of_a and digests_of_a == digests_of_b:
            notes.append("A and B have the same settings.")
        elif all(pair.first.model == pair.second.model for pair in self.pairs):
            shared = "shared " if has_personal else ""
            notes.append(f"A and B end with the same {shared}models, bit for bit.")
        is_central = any(scores.is_central for scores in self.finished)
        if not is_central and any(pair.first.dataset != pair.second.dataset for pair in self.pairs):
            notes.append("A and B train on different examples, so the same seed does not make their results similar.")
        if self.measure == BEST and len({run.is_on_half(BEST) for run in self.finished}) > 1:
            notes.append(MIXED_BEST)
        if self.measure != USERS and has_personal:
            notes.append("The results are those of the shared model, not of the users' personal models.")
        rare_class_measures = for_rare_class(self.finished) if self.measure == FINAL else []
        if rare_class_measures:
            notes.append(
                f"A rare class hardly affects the accuracy. See the metric {rare_class_measures[0].criterion}."
            )
        stalled = stall_notes([("A", self._runs_of_a), ("B", self._runs_of_b)])
        return notes + [f"Note: {note}." for note in (*notes_on([self.measure], self.finished), *stalled)]

    def values(self) -> list[SeedResult]:
        """Return a row for each pair."""
        rows = []
        for pair in self.pairs:
            first = pair.first.of(self.measure)
            second = pair.second.of(self.measure)
            assert first is not None
            assert second is not None
            rows.append(SeedResult(pair.seed, first, second, second - first))
        return rows

    def central_values(self) -> list[tuple[float | None, ...]]:
        """Return the result of each baseline, for each row of ``values``."""
        _, _, *baselines = self._by_seed
        rows = []
        for pair in self.pairs:
            runs = [baseline.get(pair.seed) for baseline in baselines]
            rows.append(tuple(run.of(self.measure) if run else None for run in runs))
        return rows

    @property
    def central_means(self) -> list[str]:
        """A line with the means of A, B and the baselines, if there are baselines."""
        columns = [values_of(self._runs_of_a, self.measure), values_of(self._runs_of_b, self.measure)]
        for column in zip(*self.central_values(), strict=True):
            columns.append([value for value in column if value is not None])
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
        # The differences are formatted together, so that they get the same decimal places.
        finite_changes = [row.change for row in rows if math.isfinite(row.change)]
        change_texts = iter(column_texts(finite_changes, self.unit))
        texts = []
        for row, central in zip(rows, self.central_values(), strict=True):
            change = next(change_texts) if math.isfinite(row.change) else NONE
            texts.append((str(row.seed), text(row.first), text(row.second), change, *map(text, central)))
        return texts


def make_comparison(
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
        methods: A and B, each as a text from the command line or as changes to the settings.
        options: the settings of both methods.
        seeds, first_seed: a list of seeds, or their number and the first one. Default: the seeds of a method that has
            already finished, or else 0 to 9.
        measures: those that the user asks for, if any. The comparison gets the first one.
        central: whether to add the central baselines of both methods.
        listener: gets each choice and warning that users should read before the start.

    Raises:
        FedbusError: see ``both_sides``, ``check_sides`` and ``choose_measure``.
    """
    chosen_seeds = None
    if seeds is not None or first_seed is not None:
        chosen_seeds = seeds_of(DEFAULT_SEEDS if seeds is None else seeds, first_seed or 0)
    # Paths in the methods are relative to the current folder.
    sides = both_sides(methods, chosen_seeds, folder=Path(), options=options, preparer=RunPreparer(listener))
    if differences := check_sides(*sides):
        listener.note(differences)
    measure = choose_measure(measures, [side.all_runs for side in sides], listener.note)
    # A method can itself be the central baseline, by the name ``CENTRAL``. No further baseline is added then.
    if central and CENTRAL not in methods:
        return MethodComparison(*sides, measure, baselines=_baselines(*sides))
    return MethodComparison(*sides, measure)


def _baselines(first: Side, second: Side) -> tuple[Side, ...]:
    """Return one central baseline if the methods differ only in federated settings, and else one for each."""
    of_first = first.central()
    of_second = second.central()
    if of_first.runs[0].digest == of_second.runs[0].digest:
        return (of_first,)
    return first.central(f"{CENTRAL} of A"), second.central(f"{CENTRAL} of B")
