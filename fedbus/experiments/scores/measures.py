"""Define the measures by which experiments compare runs, which users choose with ``--metric``.

A measure is ``[final-|best-|late-]SCORE``, ``users``, or ``COST[-until-[SCORE=]VALUE]``. A score is a ``Criterion``,
and accuracy if it is left out. A cost is ``rounds``, ``megabytes`` or ``seconds``. For example, ``best-f1`` is the F1
of the best round, and ``rounds-until-0.8`` counts the rounds until 80 % accuracy.

Three types have similar names. A ``Criterion`` selects a score of one model, such as ``recall:fraud``. A ``Measure``
has a score's name and format. A ``RunMeasure``, which this module defines, reduces a whole run to one number.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import NamedTuple

from fedbus.agents.core.schemas.criterion import CRITERIA, DEFAULT_CRITERION, Criterion
from fedbus.agents.core.schemas.measures import Measure
from fedbus.requests.parsing import RunFileError
from fedbus.result_tables.text import NONE

# These are the scores that only classifiers have, such as F1. The last one is split off to follow an "or".
*_SCORES, _LAST_SCORE = (key for key in CRITERIA if Criterion(key).needs_classes)
FORMS = (
    f"final, best, late, loss, users, {', '.join(_SCORES)} or {_LAST_SCORE}; one class as in recall:fraud; best- or "
    "late- before a score, as in late-f1; rounds, megabytes or seconds, also as in megabytes-until-0.8 or "
    "rounds-until-f1=0.7"
)
"""The accepted forms of a measure, for the help and for error messages."""
MOMENTS = ("final", "best", "late")
"""The rounds that a score can be from: the last, the run's best, or the mean of the last ten."""


class Unit(NamedTuple):
    """How differences of a measure are written.

    Attributes:
        factor: multiplies a value, such as 100 for percentage points.
        digits: the usual decimal places.
        detect: the smallest difference worth detecting, before ``factor``. A comparison that finds no significant
            difference says how many seeds it would need to detect this one.
    """

    factor: int
    digits: int
    suffix: str
    detect: float


POINTS = Unit(factor=100, digits=1, suffix=" points", detect=0.005)
PLAIN = Unit(factor=1, digits=3, suffix="", detect=0.01)
COSTS = {
    "rounds": Unit(factor=1, digits=1, suffix=" rounds", detect=1),
    "megabytes": Unit(factor=1, digits=2, suffix=" MB", detect=1),
    "seconds": Unit(factor=1, digits=1, suffix=" s", detect=1),
}


class RunMeasure(NamedTuple):
    """One number of a finished run.

    The argument ``metric`` of its methods is the run's metric, for which the default ``Criterion()`` stands.

    Attributes:
        kind: one of ``MOMENTS`` or ``COSTS``, or ``users`` for the users' mean accuracy on held-back examples.
        criterion: the score to read, or the one that has to reach ``target``.
        target: the value of the criterion until which a cost counts. Without it, the cost is that of the whole run.
    """

    kind: str = "final"
    criterion: Criterion = Criterion()
    target: float | None = None

    @classmethod
    def parse(cls, text: str) -> RunMeasure:
        """Read a measure. Raise RunFileError if the text names no measure."""
        kind, dash, rest = text.partition("-")
        try:
            if not dash and kind in (*MOMENTS, *COSTS, "users"):
                return cls(kind)
            if kind in MOMENTS:
                return cls(kind, Criterion.parse(rest))
            has_target = kind in COSTS and rest.startswith("until-")
            if not has_target:
                return cls("final", Criterion.parse(text))
            score, _, value = rest.removeprefix("until-").rpartition("=")
            criterion = Criterion.parse(score or DEFAULT_CRITERION)
            target = float(value)
        except ValueError:
            raise RunFileError(f"metric is the name of a result, not {text!r}", hint=f"use {FORMS}") from None
        if not 0 <= target < math.inf or (criterion.is_at_most_one and target > 1):
            raise RunFileError(f"no run can reach {value} in the metric {text}", hint="write 80 % as 0.8")
        return cls(kind, criterion, target)

    @property
    def is_more_better(self) -> bool:
        """Whether the better of two runs has the higher value."""
        return self.kind not in COSTS and self.criterion.is_more_better

    def name(self, metric: Measure) -> str:
        """Return its name in texts, such as "best accuracy" or "rounds until mean F1 70.0%"."""
        score = self.criterion.metric(metric)
        if self.kind in COSTS:
            return self.kind if self.target is None else f"{self.kind} until {score.named(self.target)}"
        if self.kind == "best" and self.criterion != Criterion():
            # The run may have selected its best round by another score, so "best F1" would be misleading.
            return f"{score.name} in the best round"
        return f"users' {score.name}" if self.kind == "users" else f"{self.kind} {score.name}"

    def heading(self, metric: Measure) -> str:
        """Return its name above a column of ``number_texts``."""
        return self.name(metric) + (" (%)" if self.unit(metric) is POINTS else "")

    def key(self, metric: Measure) -> str:
        """Return its name in files for programs, such as ``final_recall:fraud`` or ``rounds_until_accuracy_0.8``."""
        if self.kind not in COSTS:
            return f"{self.kind}_{self.criterion.metric(metric).key}"
        if self.target is None:
            return f"total_{self.kind}"
        return f"{self.kind}_until_{self.criterion.metric(metric).key}_{self.target}"

    def unit(self, metric: Measure) -> Unit:
        """Return the unit of its differences."""
        if self.kind in COSTS:
            return COSTS[self.kind]
        return POINTS if self.criterion.metric(metric).is_percentage else PLAIN

    def number_texts(self, values: Sequence[float], metric: Measure) -> list[str]:
        """Format finite values without their unit. A cost below 0.1 keeps two significant digits of the first value."""
        unit = self.unit(metric)
        digits = unit.digits
        if self.kind in COSTS and values[0] > 0:
            digits = max(digits, 1 - math.floor(math.log10(values[0])))
        return [f"{unit.factor * value:.{digits}f}" for value in values]

    def text(self, value: float | None, metric: Measure) -> str:
        """Format a value, such as "74.2%". An infinite cost is that of a target which the run never reached."""
        if value is None:
            return NONE
        if math.isinf(value):
            return "never"
        (number,) = self.number_texts([value], metric)
        return f"{number}%" if self.unit(metric) is POINTS else number


FINAL = RunMeasure("final")
BEST = RunMeasure("best")
LATE = RunMeasure("late")
USERS = RunMeasure("users")
LOSS = RunMeasure("final", Criterion("loss"))
BASIC_MEASURES = {"final": FINAL, "best": BEST, "loss": LOSS, "late": LATE, "users": USERS}
"""The measures that the first columns of the CSV files and the dashboard have, by name."""
Metrics = str | Sequence[str] | None
"""The name of a measure, or several names."""


def measures_of(names: Metrics) -> tuple[RunMeasure, ...]:
    """Return the measures with these names, each once. Raise RunFileError if one is unknown."""
    if names is None:
        return ()
    listed = names if isinstance(names, list | tuple) else [names]
    return tuple(dict.fromkeys(RunMeasure.parse(str(name)) for name in listed))
