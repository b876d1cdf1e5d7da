"""Estimate survival from counts on a grid.

Sites send only the three counts that a figure needs. In particular, they do not count the few rows that end exactly
on a time of a coarse grid.
"""

from __future__ import annotations

from typing import NamedTuple

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats, Integers
from fedbus.statistics.studies.descriptions.counting import cross_table
from fedbus.statistics.studies.expressions import Mask
from fedbus.statistics.studies.results.inference import Estimate, wald_estimate


class LifeTable(NamedTuple):
    """Counts by group and step.

    Attributes:
        at_risk: the rows whose time is at least that of the step.
        halves: 2 for each row that enters the step, but 1 if it is censored strictly inside.
    """

    events: Integers
    at_risk: Integers
    halves: Integers

    @classmethod
    def of(cls, cells: tuple[Integers, Integers], shape: tuple[int, int], is_event: Mask, is_inner: Mask) -> LifeTable:
        """Count rows, for which ``cells`` has the groups and the steps."""

        def counted(is_counted: Mask) -> Integers:
            return cross_table([indices[is_counted] for indices in cells], shape)

        entering = from_here_on(cross_table(cells, shape))
        return cls(counted(is_event), entering - counted(is_inner), 2 * entering - counted(is_inner & ~is_event))

    @property
    def most_censored(self) -> Integers:
        """An upper limit of the rows censored inside each step. It is exact if no row ends on the time before."""
        earlier_at_risk = np.hstack([self.at_risk[:, :1], self.at_risk[:, :-1]])
        next_halves = np.pad(self.halves[:, 1:], ((0, 0), (0, 1)))
        # With n rows entering and c censored, halves = 2 n - c. Now n is at most the earlier number at risk, and the
        # n - c other rows include those still at risk. They also include the events and all rows of the next step.
        by_entering = 2 * earlier_at_risk - self.halves
        by_staying = self.halves - np.maximum(2 * self.at_risk, 2 * self.events + next_halves)
        return np.asarray(np.minimum(by_entering, by_staying))

    @property
    def largest_distance(self) -> float:
        """How far the life-table estimate can be from Kaplan and Meier's at a time of the grid.

        Theirs is lowest if each step's censoring comes before all its events, and highest if it comes after them.
        """
        estimate = _survival(self.events, self.halves / 2)
        lowest = _survival(self.events, (self.halves - self.most_censored) / 2)
        highest = _survival(self.events, (self.halves + self.most_censored) / 2)
        return float(np.maximum(estimate - lowest, highest - estimate).max())


def from_here_on(counts: Integers) -> Integers:
    """Return for each group and time the sum of its count and all later ones."""
    return np.cumsum(counts[:, ::-1], axis=1)[:, ::-1]


def survival_estimates(events: Integers, exposed: Floats) -> list[Estimate]:
    """Return one group's survival after each step, with Greenwood's error and the log-log interval."""
    survival = _survival(events, exposed)
    errors_of_log = np.sqrt(np.cumsum(shares(events, exposed * (exposed - events))))
    return list(map(_estimate, survival, errors_of_log, strict=True))


def _estimate(survival: float, error_of_log: float) -> Estimate:
    if survival in (0, 1):
        return Estimate(value=survival, standard_error=0, low=survival, high=survival)
    hazard = -np.log(survival)
    log_hazard = wald_estimate(np.log(hazard), error_of_log / hazard)
    low, high = np.exp(-np.exp([log_hazard.high, log_hazard.low]))
    return Estimate(value=survival, standard_error=survival * error_of_log, low=low, high=high)


def _survival(events: Integers, exposed: Floats) -> Floats:
    return np.asarray(np.cumprod(1 - shares(events, exposed), axis=-1), np.float64)


def shares(events: Integers, wholes: Floats) -> Floats:
    """Return each count's share of its whole, and 0 where that is empty."""
    return np.asarray(events / np.where(wholes > 0, wholes, np.inf), np.float64)
