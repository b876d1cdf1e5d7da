"""Fix what each round of a fit with noise asks for, and which share of the study's budget it costs.

Such a fit is a regression whose sites add noise to their sums, for the differential privacy of each row. Every answer
costs privacy budget. So the plan is fixed beforehand, and each site can check a request against it.
"""

from __future__ import annotations

from typing import Literal, NamedTuple

from fedbus.agents.core.schemas.fits import FitName

Kind = Literal["counts", "hessian", "gradient"]
COUNT_ROUNDS = 3
"""Each of these rounds moves the knots nearer to the quantiles. A schema from noisy summaries knows only magnitudes."""
_EARLY_STEPS = 5
"""Cheap steps that lead near the optimum, where the second Hessian is measured."""
_LATE_STEPS = 10
"""Steps whose gradients are averaged. Their number does not change the noise of the average."""


class Stage(NamedTuple):
    """A round of the plan."""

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
    # Intervals need a better Hessian than predictions do, and slopes need no knots.
    "linear": Shares(counts=0.06, first_hessian=0.04, early_steps=0.10, second_hessian=0.25, late_steps=0.55),
}
ROUNDS = len(SHARES["linear"].stages)
