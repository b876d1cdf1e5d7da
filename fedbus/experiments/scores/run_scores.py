"""Hold the scores of an experiment's finished runs, and compute measures such as the best accuracy from them.

The selection half also decides when a run stops. Any round that it has chosen is scored on the report half.
"""

from __future__ import annotations

import math
import statistics
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.schemas.criterion import Criterion
from fedbus.agents.core.schemas.measures import Measure
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.views.metric import metric_of
from fedbus.experiments.scores.measures import COSTS, RunMeasure

_EXACT_DIGITS = 12
"""Decimal places to which a score is compared with a target, so that a rounding error does not miss it."""
LATE_ROUNDS = 10
"""Number of last rounds whose mean is ``late``, as papers report it for runs that swing between rounds."""
Curve = NDArray[np.float64]
"""A value for each round from 0. It is NaN where the run has none."""


@dataclass(frozen=True)
class RunScores:
    """The scores of a finished run, on the held-out examples unless stated otherwise.

    Attributes:
        seed: the run's random seed.
        model: SHA-256 of the last round's model.
        dataset: SHA-256 of the run's dataset. It is the same in runs whose users have the same examples.
        held_out: the number of held-out examples.
        curves: the scores on all held-out examples.
        best_round: the round that the run's criterion has chosen.
        reported: the scores on the report half.
        selection: the scores on the selection half.
        stops_by: the criteria with a target that stops this run, or any run that it is compared with.
        costs: the rounds, megabytes and seconds until each model. A central run has only rounds.
        classes: the number of held-out examples of each class.
        users: the mean accuracy of the users on their held-back examples, if it was measured.
            Each user counts with the personal model, if the run trained one.
        by_user: the accuracies of up to ``MAX_USERS`` users in ascending order. Without ``users``, they are those on
            the held-out examples, weighted by each user's classes.
        has_personal: whether the run trained personal models. The other scores are those of the shared model.
        size: the numbers of users, of examples of each, and of planned rounds.
        has_stop_rule: whether the run can stop early, or is compared with one that can (``comparable``).
        is_central: whether the run is a central baseline.
        is_virtual: whether the seconds are those of simulated devices.
        method: a text that runs share if their settings differ only in the seed.
        recording: the file that the scores are from.
        best_by: the criterion that chooses the best round.
        has_stalled: whether ``stop_after`` ended the run before any gain over the base model.
        fold: in a cross-validation, the name of the fold, or that of its only held-out user.
        needs_complete_rows: whether the scores leave out test rows with a missing value, like those of a linear model.
    """

    seed: int
    task_type: str
    model: str
    dataset: str
    held_out: int
    curves: Mapping[Criterion, Curve] = field(compare=False)
    best_round: int
    reported: Mapping[Criterion, Curve] = field(default_factory=dict, compare=False)
    costs: Mapping[str, Curve] = field(default_factory=dict, compare=False)
    classes: Mapping[str, int] = field(default_factory=dict)
    users: float | None = None
    by_user: tuple[float, ...] = ()
    has_personal: bool = False
    size: tuple[int, int, int] = (0, 0, 0)
    has_stop_rule: bool = False
    is_central: bool = False
    is_virtual: bool = False
    method: str = ""
    recording: Path = field(default=Path(), compare=False)
    selection: Mapping[Criterion, Curve] = field(default_factory=dict, compare=False)
    stops_by: frozenset[Criterion] = frozenset()
    best_by: Criterion = field(default_factory=Criterion)
    has_stalled: bool = False
    fold: str = ""
    needs_complete_rows: bool = False

    @property
    def metric(self) -> Measure:
        """Accuracy, or R² if the model estimates a number."""
        return metric_of(self.task_type)

    @property
    def rounds(self) -> int:
        """The last round whose model has scores."""
        return len(next(iter(self.curves.values()))) - 1

    @property
    def final(self) -> float:
        """The accuracy or R² of the last round's model."""
        value = self.of(RunMeasure())
        assert value is not None
        return value

    def is_on_half(self, measure: RunMeasure) -> bool:
        """Return whether the report half gives a measure, because the other half has chosen its round."""
        is_chosen = measure.kind == "best" or (self.has_stop_rule and measure.kind in ("final", "late"))
        return is_chosen and bool(self.reported)

    def of(self, measure: RunMeasure) -> float | None:
        """Return a measure, or None if the run does not have it. The cost until a target that it missed is infinite."""
        if measure.kind == "users":
            return self.users
        curves = self.reported if self.is_on_half(measure) else self.curves
        curve = curves.get(measure.criterion)
        if curve is None:
            return None
        if measure.kind in COSTS:
            return self._cost(measure, curve)
        if measure.kind == "final":
            return _mean(curve[-1:])
        if measure.kind == "best":
            return _mean(curve[[self.best_round]])
        # The kind is "late". The base model counts only if no round has a model.
        trained = curve[1:] if self.rounds else curve
        return _mean(trained[-LATE_ROUNDS:])

    def _cost(self, measure: RunMeasure, curve: Curve) -> float | None:
        """Return the cost of the whole run, or that until the curve first reaches the measure's target."""
        costs = self.costs.get(measure.kind)
        if costs is None:
            return None
        if measure.target is None:
            return _mean(costs[-1:])
        if measure.criterion in self.stops_by:
            # The run stops once the selection half reaches the target, which all examples together may not have yet.
            curve = self.selection.get(measure.criterion, curve)
        gap = np.round(curve - measure.target, _EXACT_DIGITS)
        reached = gap >= 0 if measure.criterion.is_more_better else gap <= 0
        if self.rounds:
            # An untrained model can reach a target by chance, such as a high recall by predicting only one class.
            reached[0] = False
        if not reached.any():
            return math.inf
        return _mean(costs[reached][:1])


def _mean(values: Curve) -> float | None:
    """Return the mean of the values that are not NaN, or None without any."""
    numbers = values[~np.isnan(values)].tolist()
    return statistics.fmean(numbers) if numbers else None


def comparable[K](runs: Mapping[K, RunScores]) -> dict[K, RunScores]:
    """Return the runs with the stop rules of all of them, so that all take a score from the same held-out examples.

    A run with a stop rule is scored on the report half. That half is easier or harder than all examples, by about the
    same amount with every seed. Beside a run without such a rule, this would look like a difference of the methods.
    """
    has_stop_rule = any(run.has_stop_rule for run in runs.values())
    stops_by = frozenset(criterion for run in runs.values() for criterion in run.stops_by)
    return {key: replace(run, has_stop_rule=has_stop_rule, stops_by=stops_by) for key, run in runs.items()}


def size_of(config: RunConfig) -> tuple[int, int, int]:
    """Return the numbers of users, of examples of each, and of rounds. The examples are 0 for sites and visitors."""
    examples = 0 if config.population.keeps_examples else config.images_per_user
    return config.users, examples, config.rounds


def values_of(runs: Iterable[RunScores], measure: RunMeasure) -> list[float]:
    """Return the measure of each run that has it."""
    values = [run.of(measure) for run in runs]
    return [value for value in values if value is not None]


def common_metric(scores: Iterable[RunScores]) -> Measure:
    """Return the metric of these runs. Several task types have nothing in common but that more is better."""
    metrics = {run.metric for run in scores}
    return metrics.pop() if len(metrics) == 1 else Measure("score", "plain", needs=None, key="score")


class Spread(NamedTuple):
    """Mean and sample standard deviation of one result over seeds or folds. A single value has no deviation.

    If a run never reached its target, the mean is infinite. A mean of only the others would flatter the method.
    """

    mean: float
    deviation: float | None
    seeds: int


def spread_of(values: Sequence[float]) -> Spread | None:
    """Return mean and standard deviation, or None without any value."""
    if not values:
        return None
    has_deviation = len(values) > 1 and math.inf not in values
    return Spread(statistics.fmean(values), statistics.stdev(values) if has_deviation else None, len(values))
