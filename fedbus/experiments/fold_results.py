"""Summarise the scores of a cross-validation over users, in sentences and tables.

The argument ``central`` chooses between the folds and their baselines.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from fedbus.agents.core.schemas.run_dataset import CENTRAL
from fedbus.data.wording import some_of
from fedbus.experiments.figures.plotted import Method
from fedbus.experiments.scores.captions import notes_on, stall_notes
from fedbus.experiments.scores.measures import FINAL, LOSS, RunMeasure
from fedbus.experiments.scores.run_scores import RunScores, Spread, common_metric, spread_of, values_of
from fedbus.experiments.scores.shown import further_measures
from fedbus.experiments.sweeps.results_text import spread_text
from fedbus.result_tables.text import TextTable
from fedbus.result_tables.typed import ResultTable

if TYPE_CHECKING:
    from fedbus.experiments.cross_validation import Fold

_SHOWN_USERS = 2
"""Held-out users that a row of the printed table names."""


@dataclass(frozen=True)
class FoldResults:
    """The results of a cross-validation so far.

    Attributes:
        scores: the scores of each finished run, by digest.
        wanted: the measures to show, if any were requested.
    """

    folds: Sequence[Fold]
    scores: Mapping[str, RunScores]
    wanted: Sequence[RunMeasure] = ()

    @property
    def measures(self) -> Sequence[RunMeasure]:
        """The wanted measures. Default: ``FINAL``, those that select the best round, and those of a rare class."""
        return self.wanted or [FINAL, *further_measures(self.scores.values())]

    @property
    def trainings(self) -> list[bool]:
        """The values of ``central`` to loop over: False for the federated runs, and True if they have baselines."""
        return [False, True] if self.folds[0].central else [False]

    def finished(self, *, central: bool = False) -> list[RunScores]:
        """Return the scores of the finished folds, or those of their baselines."""
        finished = []
        for fold in self.folds:
            if scores := self._scores_of(fold, central=central):
                finished.append(replace(scores, fold=fold.name))
        return finished

    def _scores_of(self, fold: Fold, *, central: bool) -> RunScores | None:
        run = fold.central if central else fold.run
        return self.scores.get(run.digest) if run else None

    @property
    def methods(self) -> list[Method]:
        """The finished folds and their baselines, for a figure."""
        return [
            Method(CENTRAL if central else "federated", self.finished(central=central)) for central in self.trainings
        ]

    @property
    def spread(self) -> Spread | None:
        """Mean and standard deviation of the first measure, or None if no fold has it."""
        return spread_of(values_of(self.finished(), self.measures[0]))

    @property
    def summary(self) -> str:
        """The mean and the spread of the first measure as a sentence, or an empty text if no fold has it."""
        return self._summary(self.measures[0], central=False)

    @property
    def summaries(self) -> list[str]:
        """The mean and the spread of each measure as a sentence, for the folds and for their baselines."""
        lines = [self._summary(measure, central=central) for measure in self.measures for central in self.trainings]
        return [*filter(None, lines), *self._notes]

    @property
    def _notes(self) -> list[str]:
        """The caveats about the measures, and about runs that stopped before any gain."""
        methods = [(f"{name} training", runs) for name, runs in self.methods]
        return [*notes_on(self.measures, self.scores.values()), *stall_notes(methods)]

    def name_of(self, measure: RunMeasure, *, central: bool) -> str:
        """Return the name of a measure, such as "accuracy" or "central loss"."""
        # All names and headings in this module omit "final".
        name = measure.name(common_metric(self.scores.values())).removeprefix("final ")
        return f"{CENTRAL} {name}" if central else name

    def _summary(self, measure: RunMeasure, *, central: bool) -> str:
        """Return the sentence on one measure, or an empty text if no finished run has that measure."""
        values = values_of(self.finished(central=central), measure)
        spread = spread_of(values)
        if spread is None:
            return ""
        name = f"{self.name_of(measure, central=central)} for new users"
        metric = common_metric(self.scores.values())
        if never := values.count(math.inf):
            return f"{name}: never in {never} of {len(values)} folds"
        mean, low, high = (measure.text(value, metric) for value in (spread.mean, min(values), max(values)))
        count = str(len(values))
        if len(values) < len(self.folds):
            count += f" of {len(self.folds)}"
        deviation = "" if spread.deviation is None else f", standard deviation {measure.text(spread.deviation, metric)}"
        return f"{name}: mean {mean}{deviation}, from {low} to {high} in {count} folds"

    def text_table(self) -> TextTable:
        """Return the table for people: a row for each finished run, then the federated and the central means."""
        metric = common_metric(self.scores.values())
        measures = [FINAL, LOSS] if self.measures == [FINAL] else self.measures
        rows = []
        for number, fold in enumerate(self.folds, 1):
            for run in fold.runs:
                scores = self.scores.get(run.digest)
                if scores is None:
                    continue
                if run.is_central:
                    # A baseline has the same users and examples as its fold, so these cells stay empty.
                    facts = [f"{number}, {CENTRAL}", "", "", ""]
                else:
                    facts = [
                        str(number),
                        some_of(fold.held_out, _SHOWN_USERS),
                        f"{run.config.users:,}",
                        # Unlike the fold's ``held_out``, this is a number of examples.
                        f"{scores.held_out:,}",
                    ]
                results = [measure.text(scores.of(measure), metric).rstrip("%") for measure in measures]
                rows.append(facts + results)
        for central in self.trainings:
            runs = self.finished(central=central)
            cells = (spread_text(runs, measure, metric, len(self.folds), "folds") for measure in measures)
            label = f"mean, {CENTRAL}" if central else "mean"
            rows.append([label, "", "", "", *cells])
        headings = ["fold", "held-out users", "users who train", "examples"]
        headings += [measure.heading(metric).removeprefix("final ") for measure in measures]
        caption = f"mean ± standard deviation over {len(self.folds)} folds"
        return TextTable("; ".join([caption, *self._notes]), headings, rows, labels=2)

    def table(self) -> ResultTable:
        """Return a row for each finished fold, with the results of its baseline. Accuracies are fractions of 1."""
        metric = common_metric(self.scores.values())
        measures = dict.fromkeys([FINAL, LOSS, *self.measures])
        columns: dict[str, type] = {"fold": int, "training_users": int, "held_out_users": str, "examples": int}
        for central in self.trainings:
            prefix = f"{CENTRAL}_" if central else ""
            for measure in measures:
                columns[prefix + measure.key(metric).removeprefix("final_")] = float
        rows = []
        for number, fold in enumerate(self.folds, 1):
            federated = self._scores_of(fold, central=False)
            if federated is None:
                continue
            values: list[float | None] = []
            for central in self.trainings:
                scores = self._scores_of(fold, central=central)
                values += [scores.of(measure) if scores else None for measure in measures]
            rows.append((number, fold.run.config.users, ", ".join(fold.held_out), federated.held_out, *values))
        return ResultTable(columns, rows)
