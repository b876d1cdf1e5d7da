"""Compute Cox's partial likelihood of one stratum. The *risk* of a row is the exponential of its linear predictor.

Efron's method lets the events of one time leave the risk set in equal shares. So each event has its own *size*: the sum
of the risks at that time, less its *share* of the risks of that time's events.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import pairwise

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.statistics.fits.basis import BLOCK_ROWS
from fedbus.statistics.fits.likelihoods.derivatives import Derivatives

Indices = NDArray[np.intp]
_LOWEST_LOG_RISK = -300.0
"""Lowest log risk, relative to the highest one. Below it, the square of a risk set's sum could underflow to 0."""


class RiskSets:
    """The risk sets of the ``members`` among some rows, which need an event. They do not depend on any coefficients.

    Attributes:
        order: the members from the longest time to the shortest. All other arrays of rows have this order.
        bounds: the first row of each distinct time, and then the number of rows.
        time_of_row, time_of_event: indices among the distinct times.
        ties, shares: for each event, d and k / d if it is number k, from 0, of the d events at its time.
        blocks: the distinct times in blocks with about ``BLOCK_ROWS`` rows, which limit the design matrix's memory.
    """

    def __init__(self, times: Floats, events: Floats, members: Indices) -> None:
        self.order = members[np.argsort(-times[members], kind="stable")]
        self.events = events[self.order]
        _, first_rows, self.time_of_row = np.unique(-times[self.order], return_index=True, return_inverse=True)
        self.bounds = np.append(first_rows, len(members))
        self.time_of_event = self.time_of_row[self.events > 0]
        self.ties = np.add.reduceat(self.events, first_rows)[self.time_of_event]
        earlier_ties = np.arange(len(self.ties)) - self.time_of_event.searchsorted(self.time_of_event)
        self.shares = earlier_ties / self.ties
        cuts = self.bounds.searchsorted(np.arange(0, len(members), BLOCK_ROWS))
        self.blocks = [slice(first, end) for first, end in pairwise(np.union1d(cuts, len(first_rows)))]

    def by_event(self, of_rows: Floats) -> Floats:
        """Return for each event the sum over its risk set."""
        # ``reduceat`` sums the rows of each time, and the cumulative sum adds all longer times.
        first_rows = self.bounds[:-1]
        at_risk = np.add.reduceat(of_rows, first_rows).cumsum()[self.time_of_event]
        leaving = np.add.reduceat(of_rows * self.events, first_rows)[self.time_of_event]
        return np.asarray(at_risk - self.shares * leaving)

    def by_time(self, of_events: Floats) -> Floats:
        """Return for each distinct time the sum over its events."""
        return np.bincount(self.time_of_event, of_events, len(self.bounds) - 1).astype(np.float64)


class PartialLikelihood:
    """The likelihood at some linear predictors. Its arguments have a value for every row, in the original order."""

    def __init__(self, sets: RiskSets, predictors: Floats) -> None:
        self.sets = sets
        predictors = predictors[sets.order]
        log_risks = relative_log_risks(predictors, predictors.max())
        self._risks = np.exp(log_risks)
        self._sizes = sets.by_event(self._risks)
        self._deviance = -2 * float(log_risks @ sets.events - np.log(self._sizes).sum())
        self.expected_events = self._expected(1.0)

    def _expected(self, of_events: Floats | float) -> Floats:
        """Return each row's risk times its cumulative baseline hazard, in which the events have these weights."""
        sets = self.sets
        until_time = sets.by_time(of_events / self._sizes)[::-1].cumsum()[::-1]
        # A row with an event is only partly at risk for the tied events, so that part of their hazard is subtracted.
        after_leaving = sets.by_time(of_events * sets.shares / self._sizes)
        return np.asarray(self._risks * (until_time[sets.time_of_row] - sets.events * after_leaving[sets.time_of_row]))

    def derivatives(
        self, design_of: Callable[[Indices], Floats], width: int, time_weights: Floats | None = None
    ) -> Derivatives:
        """Return the deviance, the gradient and the Hessian.

        Args:
            design_of: returns the design matrix [width, n] of some rows.
            time_weights: a function of each row's time, which multiplies its event's share in gradient and Hessian.
        """
        sets = self.sets
        observed, expected = sets.events, self.expected_events
        of_events: Floats | float = 1.0
        if time_weights is not None:
            observed = sets.events * time_weights[sets.order]
            of_events = observed[sets.events > 0]
            expected = self._expected(of_events)
        total = Derivatives.zeros(width)
        total.deviance = self._deviance
        # The Hessian subtracts the square of each event's mean input, (at_risk - share * leaving) / size. Expanding it
        # gives at_risk², at_risk * leaving and leaving², with these three factors for each time.
        at_risk_factors, mixed_factors, leaving_factors = (
            sets.by_time(of_events * sets.shares**power / self._sizes**2) for power in range(3)
        )
        # The rows of earlier blocks have longer times, so their weighted sum is in every risk set of a later block.
        longer_lived = np.zeros((width, 1))
        for times in sets.blocks:
            block = slice(sets.bounds[times.start], sets.bounds[times.stop])
            first_rows = sets.bounds[times] - block.start
            design = design_of(sets.order[block])
            weighted = design * self._risks[block]
            at_risk = longer_lived + np.add.reduceat(weighted, first_rows, axis=1).cumsum(axis=1)
            leaving = np.add.reduceat(weighted * sets.events[block], first_rows, axis=1)
            longer_lived = at_risk[:, -1:]
            mixed = (at_risk * mixed_factors[times]) @ leaving.T
            total.gradient += design @ (observed[block] - expected[block])
            total.hessian += (design * expected[block]) @ design.T
            total.hessian -= (at_risk * at_risk_factors[times]) @ at_risk.T
            total.hessian -= (leaving * leaving_factors[times]) @ leaving.T
            total.hessian += mixed + mixed.T
        return total

    def score_residuals(self, column: Floats) -> Floats:
        """Return each row's share in one column's gradient (Lin and Wei 1989), in the order of the risk sets."""
        sets = self.sets
        values = column[sets.order]
        means = sets.by_event(values * self._risks) / self._sizes
        mean_at_own_time = sets.by_time(means / sets.ties)[sets.time_of_row]
        as_event = sets.events * (values - mean_at_own_time)
        while_at_risk = values * self.expected_events - self._expected(means)
        return np.asarray(as_event - while_at_risk)


def relative_log_risks(predictors: Floats, highest: float) -> Floats:
    """Return the predictors relative to the highest, so that ``exp`` cannot overflow. The shift cancels in ratios."""
    return np.clip(predictors - highest, _LOWEST_LOG_RISK, -_LOWEST_LOG_RISK)
