"""Fix what each round of a fit with noise asks for, and which share of the study's budget it costs.

Every sum that a site sends costs privacy budget. So the schedule is fixed beforehand, and each site can check a request
against it.

The first rounds count a histogram of each column. Newton steps follow, each with a new gradient. The Hessian is
measured only twice: at the first model, and again near the optimum.
"""

from __future__ import annotations

from typing import Literal, NamedTuple

from fedbus.agents.core.schemas.fits import FitName

Kind = Literal["counts", "hessian", "gradient"]
COUNT_ROUNDS = 3
"""Rounds of histograms.

Each moves their knots nearer to the quantiles. One is not enough, because at first only the order of magnitude of each
column may be known.
"""
_EARLY_STEPS = 5
"""Cheap steps that lead near the optimum, where the second Hessian is measured."""
_LATE_STEPS = 10
"""Steps whose gradients are averaged. They split a fixed share, so their number does not change the average's noise."""


class Stage(NamedTuple):
    """One round: the kind of sums that it asks for, and the share of the whole budget that they cost."""

    kind: Kind
    share: float


class Shares(NamedTuple):
    """The shares of the budget for the parts of a fit. They add up to 1."""

    counts: float
    first_hessian: float
    early_steps: float
    second_hessian: float
    late_steps: float

    @property
    def stages(self) -> list[Stage]:
        """The rounds, in their order."""
        return [
            *_divided("counts", self.counts, COUNT_ROUNDS),
            Stage("hessian", self.first_hessian),
            *_divided("gradient", self.early_steps, _EARLY_STEPS),
            Stage("hessian", self.second_hessian),
            *_divided("gradient", self.late_steps, _LATE_STEPS),
        ]


def _divided(kind: Kind, share: float, rounds: int) -> list[Stage]:
    return [Stage(kind, share / rounds)] * rounds


SHARES: dict[FitName, Shares] = {
    "additive": Shares(counts=0.12, first_hessian=0.03, early_steps=0.08, second_hessian=0.09, late_steps=0.68),
    # A linear model serves confidence intervals, which need a better Hessian than the additive model's predictions.
    # It spends less on counts, because it has no curves whose knots have to be placed well.
    "linear": Shares(counts=0.06, first_hessian=0.04, early_steps=0.10, second_hessian=0.25, late_steps=0.55),
}
ROUNDS = len(SHARES["linear"].stages)
"""The number of rounds, which is the same for both models."""
