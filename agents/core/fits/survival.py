"""Compute the derivatives and the scores of Cox's model on the rows of one contributor.

These rows are one stratum with its own baseline hazard, so no risk set spans two sites, and the server can add up their
derivatives. ``rows.labels`` are the times. The *risk* of a row is the exponential of its linear predictor.
"""

from __future__ import annotations

from itertools import pairwise

import numpy as np

from fedbus.agents.core.fits.basis import BLOCK_ROWS, Basis
from fedbus.agents.core.fits.derivatives import Derivatives
from fedbus.agents.core.fits.formula import Formula, Rows
from fedbus.agents.core.fits.interface import Floats
from fedbus.agents.core.fits.row_support import Support
from fedbus.data.tables.schema import EVENT

_LOWEST_LOG_RISK = -300.0
"""Lowest log risk, relative to the highest one. Below it, the square of a risk set's sum could underflow to 0."""


class _RiskSets:
    """The risk sets of rows that are sorted from the longest time to the shortest.

    Efron's method lets the events of one time leave the risk set in equal shares. So each event has its own *size*:
    the sum of the risks at that time, less its *share* of the risks of that time's events.

    Attributes:
        bounds: the first row of each distinct time, and then the number of rows.
        shares: for each event, k / d if it is number k, from 0, of the d events at its time.
        sizes: for each event, its denominator in the partial likelihood.
    """

    def __init__(self, times: Floats, events: Floats, risks: Floats) -> None:
        # Times are referred to by their index among the distinct times. ``reduceat`` sums the rows of each time, and
        # the cumulative sum adds all longer times. ``at_risk``, ``leaving`` and ``ties`` have a value for each event.
        _, first_rows, self._time_of_row = np.unique(-times, return_index=True, return_inverse=True)
        self.bounds = np.append(first_rows, len(times))
        self._events = events
        self._time_of_event = self._time_of_row[events > 0]
        at_risk = np.add.reduceat(risks, first_rows).cumsum()[self._time_of_event]
        leaving = np.add.reduceat(risks * events, first_rows)[self._time_of_event]
        ties = np.add.reduceat(events, first_rows)[self._time_of_event]
        earlier_ties = np.arange(len(ties)) - self._time_of_event.searchsorted(self._time_of_event)
        self.shares = earlier_ties / ties
        self.sizes = at_risk - self.shares * leaving

    def by_time(self, of_events: Floats) -> Floats:
        """Return for each distinct time the sum of ``of_events``, which contains one value for each event."""
        return np.bincount(self._time_of_event, of_events, len(self.bounds) - 1).astype(np.float64)

    def hazards(self) -> Floats:
        """Return the cumulative baseline hazard to which each row was exposed."""
        until_time = self.by_time(1 / self.sizes)[::-1].cumsum()[::-1]
        # A row with an event is only partly at risk for the tied events, so that part of their hazard is subtracted.
        after_leaving = self.by_time(self.shares / self.sizes)
        return np.asarray(until_time[self._time_of_row] - self._events * after_leaving[self._time_of_row])

    def blocks(self) -> list[slice]:
        """Divide the distinct times into blocks with about ``BLOCK_ROWS`` rows, to limit the design matrix's memory."""
        cuts = self.bounds.searchsorted(np.arange(0, self.bounds[-1], BLOCK_ROWS))
        return [slice(first, end) for first, end in pairwise(np.union1d(cuts, len(self.bounds) - 1))]


def cox_derivatives(rows: Rows, basis: Basis, coefficients: Floats, support: Support) -> Derivatives:
    """Return the deviance, gradient and Hessian of the partial likelihood, with Efron's method for ties.

    The rows' weights are also added to ``support``.
    """
    total = Derivatives.zeros(len(coefficients))
    if not rows.outcome(EVENT).any():
        return total
    order = np.argsort(-rows.labels, kind="stable")
    events = rows.outcome(EVENT)[order]
    predictors = basis.predictors(rows, coefficients)[0, order]
    log_risks = _log_risks(predictors, predictors.max())
    risks = np.exp(log_risks)
    sets = _RiskSets(rows.labels[order], events, risks)
    expected_events = risks * sets.hazards()
    support.add(expected_events[None], predictors[None])
    total.deviance = -2 * float(log_risks @ events - np.log(sets.sizes).sum())

    # The Hessian subtracts the square of each event's mean input, (at_risk - share * leaving) / size. Expanding it
    # gives at_risk², at_risk * leaving and leaving², with these three factors for each time.
    at_risk_factors, mixed_factors, leaving_factors = (
        sets.by_time(sets.shares**power / sets.sizes**2) for power in range(3)
    )
    # The rows of earlier blocks have longer times, so their weighted sum belongs to every risk set of a later block.
    longer_lived = np.zeros((basis.width, 1))
    for times in sets.blocks():
        block = slice(sets.bounds[times.start], sets.bounds[times.stop])
        first_rows = sets.bounds[times] - block.start
        design = basis.design(rows[order[block]])
        weighted = design * risks[block]
        at_risk = longer_lived + np.add.reduceat(weighted, first_rows, axis=1).cumsum(axis=1)
        leaving = np.add.reduceat(weighted * events[block], first_rows, axis=1)
        longer_lived = at_risk[:, -1:]
        mixed = (at_risk * mixed_factors[times]) @ leaving.T
        total.gradient += design @ (events[block] - expected_events[block])
        total.hessian += (design * expected_events[block]) @ design.T
        total.hessian -= (at_risk * at_risk_factors[times]) @ at_risk.T
        total.hessian -= (leaving * leaving_factors[times]) @ leaving.T
        total.hessian += mixed + mixed.T
    return total


def _log_risks(predictors: Floats, highest: float) -> Floats:
    """Return the predictors relative to the highest, so that ``exp`` cannot overflow. The shift cancels in ratios."""
    return np.clip(predictors - highest, _LOWEST_LOG_RISK, -_LOWEST_LOG_RISK)


def horizon_of(formula: Formula) -> float:
    """Return the *horizon*, the time at which predicted and observed probabilities of an event are compared.

    It is the mean time in the formula's description of the label, rounded to two significant digits.
    """
    return float(f"{formula.label.centre:.2g}")


def predicted_risks(predictors: Floats, training: Rows, training_predictors: Floats) -> Floats:
    """Return the probability of an event until the horizon, with Breslow's baseline hazard of the training rows.

    ``predictors`` belong to the rows to predict, and ``training_predictors`` to the training rows.
    """
    highest = training_predictors.max()
    baseline = _hazards_until_horizon(training, np.exp(_log_risks(training_predictors, highest))).sum()
    return np.asarray(-np.expm1(-baseline * np.exp(_log_risks(predictors, highest))))


def observed_risk(rows: Rows) -> float:
    """Return the Kaplan-Meier estimate of the probability of an event until the horizon."""
    return 1 - float(np.prod(1 - _hazards_until_horizon(rows, np.ones(len(rows)))))


def _hazards_until_horizon(rows: Rows, risks: Floats) -> Floats:
    """Return for each distinct time up to the horizon its number of events, divided by the sum of its risk set."""
    times, time_of_row = np.unique(rows.labels, return_inverse=True)
    at_risk = np.bincount(time_of_row, risks)[::-1].cumsum()[::-1]
    hazards = np.bincount(time_of_row, rows.outcome(EVENT)) / at_risk
    return np.asarray(hazards[times <= horizon_of(rows.formula)])
