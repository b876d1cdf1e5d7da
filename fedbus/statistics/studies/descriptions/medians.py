"""Find the median survival and the median follow-up of one group, as far as its counts on the grid determine them.

The median follow-up is that of the *reverse* curve, in which censoring is the event. Where times lie inside a step, the
counts allow a lowest and a highest curve, and a median lies between theirs. If all times are on the grid, both curves
are equal, and the median is that of R's ``quantile.survfit``.
"""

from __future__ import annotations

from itertools import product
from typing import NamedTuple

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats, Integers
from fedbus.statistics.studies.descriptions.life_table import LifeTable, shares
from fedbus.statistics.studies.expressions import Mask
from fedbus.statistics.studies.results.descriptions import KnownTime, Medians
from fedbus.statistics.studies.results.inference import wald_estimate

_HALF = 0.5
_TOLERANCE = 2.0**-26
"""R takes a curve for exactly one half within this distance."""


class Grid(NamedTuple):
    """The times of all steps, whether any events or censoring lie inside steps, and whether it ends at ``until``."""

    times: Floats
    has_inner_events: bool
    has_inner_censoring: bool
    is_cut: bool


class _Range(NamedTuple):
    """The limits of a count in each step."""

    least: Integers
    most: Integers


class _Course(NamedTuple):
    """The survival after each step, and the standard error of its logarithm."""

    survival: Floats
    error: Floats


def medians_of(table: LifeTable, grid: Grid) -> Medians:
    """Return the medians of one group, whose ``table`` ends with its last step that has rows."""
    events, at_risk, halves = table
    entering = _entering(table, grid)
    inner_events = _Range(halves - at_risk - entering.most, halves - at_risk - entering.least)
    inner_censored = _Range(2 * entering.least - halves, 2 * entering.most - halves)
    staying = _Range(*map(_of_next_step, entering))
    censored = _Range(
        np.maximum(entering.least - staying.most - events, inner_censored.least), entering.most - staying.least - events
    )
    outlasts_grid = grid.is_cut and len(events) == len(grid.times) and censored.most[-1] > inner_censored.least[-1]
    if outlasts_grid:
        # These rows were censored by the plan. How long they were really followed is unknown.
        censored.least[-1], censored.most[-1] = inner_censored.least[-1], inner_censored.most[-1]

    times = grid.times[: len(events)]
    survival = _Curves(times, at_risk, entering.most, _Range(events, events), inner_events, outlasts_grid)
    reverse = _Curves(times, at_risk, entering.most, censored, inner_censored, outlasts_grid)
    low, high = survival.limits()
    # A row can be censored exactly at the end of the grid, but an event there has been counted.
    follow_up = reverse.median().model_copy(update={"is_later": False})
    return Medians(survival=survival.median(), low=low, high=high, follow_up=follow_up)


def _entering(table: LifeTable, grid: Grid) -> _Range:
    """Return the limits of the rows whose time is beyond the start of each step."""
    events, at_risk, halves = table
    # With n rows entering, 2 n - halves are censored inside the step, and halves - at_risk - n have an event inside it.
    without_censoring, without_events = (halves + 1) // 2, halves - at_risk
    if not grid.has_inner_events:
        return _Range(without_events, without_events)
    if not grid.has_inner_censoring:
        return _Range(without_censoring, without_censoring)
    least = np.maximum(without_censoring, without_events - events)
    # No fewer than 0 rows are censored on a time of the grid, which limits the rows that enter two successive steps.
    of_two_steps = halves - events
    most = np.minimum(without_events, of_two_steps - _of_next_step(least))
    most[1:] = np.minimum(most[1:], (of_two_steps - least)[:-1])
    return _Range(least, most)


def _of_next_step(counts: Integers) -> Integers:
    return np.append(counts[1:], 0)


class _Curves:
    """The lowest and the highest curve of the rows that end in one way: by the event, or by censoring.

    Args:
        entering: the most rows that can enter each step.
        ended, inner: the rows that end in this way in each step, and those among them that do so strictly inside.
        outlasts_grid: whether rows were followed beyond the last time.
    """

    def __init__(
        self, times: Floats, at_risk: Integers, entering: Integers, ended: _Range, inner: _Range, outlasts_grid: bool
    ) -> None:
        self._times = times
        self._outlasts_grid = outlasts_grid
        self._is_inner: Mask = inner.most > 0
        starts = np.append(times[0], times[:-1])
        self._earliest_times = np.where(self._is_inner, starts, times)
        self._earliest_end = times[-1] if at_risk[-1] else starts[-1]
        # A curve falls most if the other rows leave first, and least if they leave last.
        self._lowest = _course(ended.most, np.maximum(ended.most, at_risk + inner.least))
        self._highest = _course(ended.least, np.where(self._is_inner, entering, at_risk))

    def median(self) -> KnownTime:
        """Return the time at which the curve falls to one half."""
        return self._crossing(self._lowest.survival, self._highest.survival)

    def limits(self) -> tuple[KnownTime, KnownTime]:
        """Return Brookmeyer and Crowley's interval: the times at which the edges of the band fall to one half."""
        return self._limit(-1), self._limit(1)

    def _limit(self, side: int) -> KnownTime:
        courses = self._lowest, self._highest
        edges = np.array([_edge(one.survival, other.error, side) for one, other in product(courses, repeat=2)])
        # A survival of 0 has no band, but the edge can have fallen to any value earlier in that step.
        lowest = np.where(self._is_inner & (self._lowest.survival == 0), 0, edges.min(axis=0))
        return self._crossing(lowest, edges.max(axis=0))

    def _crossing(self, lowest: Floats, highest: Floats) -> KnownTime:
        is_exact = not self._is_inner.any()
        earliest = _halfway(lowest, self._earliest_times, self._earliest_end, is_exact=is_exact)
        if earliest is None:
            return KnownTime(earliest=self._times[-1], is_later=True) if self._outlasts_grid else KnownTime()
        end = np.inf if self._outlasts_grid else self._times[-1]
        latest = _halfway(highest, self._times, end, is_exact=is_exact)
        return KnownTime(earliest=earliest, latest=None if latest == np.inf else latest)


def _course(ended: Integers, exposed: Integers) -> _Course:
    # These are R's operations, because its rounding decides whether a curve that ends at one half has a median.
    factors = np.where(exposed > 0, shares(exposed - ended, exposed.astype(np.float64)), 1)
    variances = shares(ended, exposed.astype(np.float64) * (exposed - ended))
    return _Course(np.cumprod(factors, dtype=np.float64), np.sqrt(np.cumsum(variances)))


def _edge(survival: Floats, error: Floats, side: int) -> Floats:
    """Return the lower (-1) or the upper (1) edge of the log-log band. It is NaN at a survival of 0."""
    reach = side * wald_estimate(0, 1).high * error
    with np.errstate(all="ignore"):
        edge = survival ** np.exp(reach / np.log(survival))
    return np.where(survival > 0, edge, np.nan)


def _halfway(curve: Floats, times: Floats, end: float, *, is_exact: bool) -> float | None:
    """Return when a curve falls to one half, or the middle of the time that it stays there, at most until ``end``."""
    # R allows no tolerance here. Inside steps, its rounding is unknown.
    if not (1 - curve >= _HALF - (0 if is_exact else _TOLERANCE)).any():
        return None

    def time_below(level: float) -> float:
        steps = np.flatnonzero(curve <= level)
        if not len(steps):
            return end
        # The edge of a band can rise again. R then takes the step that is nearest to the level.
        return float(times[steps[curve[steps].argmax() if is_exact else 0]])

    return (time_below(_HALF + _TOLERANCE) + time_below(_HALF - _TOLERANCE)) / 2
