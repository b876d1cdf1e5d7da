"""Describe a regression's rows before its first step, and refuse a model that cannot have estimates."""

from __future__ import annotations

import math
from itertools import product
from typing import NamedTuple

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.statistics.fits.clusters import FEWEST_CLUSTERS
from fedbus.statistics.studies.models.design import (
    DesignColumn,
    UsedLevels,
    cell_name,
    cell_shape,
    column_values,
    design_columns,
    factors_of,
)
from fedbus.statistics.studies.models.families import FAMILIES
from fedbus.statistics.studies.models.rows import RegressionRows, events_name
from fedbus.statistics.studies.models.state import Pooled, Scale
from fedbus.statistics.studies.plan import PlanVariable, Regression
from fedbus.statistics.studies.refusals import AnalysisRefusedError

_SMALLEST_VARIANCE = 1e-14
"""As a share of the mean square. A smaller variance is only rounding."""
_LARGEST_EXPOSURE = 1e30
"""A larger one could not be sent. It means that the offset lacks its logarithm."""
_Tables = dict[tuple[PlanVariable, ...], Floats]


class _Totals(NamedTuple):
    rows: float
    incomplete: float
    events: float
    patients: float
    sites: float
    offsets: float
    exposure: float
    saturated: float
    sites_with_fractions: float
    outcomes: float
    squared_outcomes: float


class Moments:
    """The sums of the first round: totals, each column's sum and sum of squares, and each cell's rows and events."""

    def __init__(self, regression: Regression) -> None:
        self._regression = regression
        self._family = FAMILIES[regression.family]
        self._columns = design_columns(regression.terms)
        self._factors = factors_of(*regression.terms)
        self._has_site_intercepts = regression.has_site_intercepts and self._family.has_intercept
        # In a term without numbers, each cell has its own predictor.
        self._of_factors = [term.variables for term in regression.terms if factors_of(term) == term.variables]
        self._tables = list(dict.fromkeys([(factor,) for factor in self._factors] + self._of_factors))
        of_tables = [2 * math.prod(cell_shape(factors)) for factors in self._tables]
        self._lengths = [len(_Totals._fields), 2 * len(self._columns), *of_tables]
        self.length = sum(self._lengths)

    def of(self, rows: RegressionRows) -> Floats:
        """Return the moments of one site."""
        events = np.zeros(len(rows)) if self._family.is_least_squares else rows.events
        outcomes = self._scaled_outcomes(rows)
        exposure, saturated, has_fractions = self._family.count_sums(rows.outcome, rows.offset)
        totals = _Totals(
            rows=len(rows),
            incomplete=rows.incomplete,
            events=events.sum(),
            patients=rows.patients(),
            sites=self._has_site_intercepts and len(rows) > 0,
            offsets=rows.offset.sum(),
            exposure=min(exposure, _LARGEST_EXPOSURE),
            saturated=saturated,
            sites_with_fractions=has_fractions,
            outcomes=outcomes.sum(),
            squared_outcomes=(outcomes**2).sum(),
        )
        sums = list(totals)
        for values in column_values(self._columns, rows.values):
            sums += [values.sum(), (values**2).sum()]
        for factors in self._tables:
            cells, size = rows.cells(factors), math.prod(cell_shape(factors))
            sums += [*np.bincount(cells, minlength=size), *np.bincount(cells, events, size)]
        return np.array(sums, np.float64)

    def _scaled_outcomes(self, rows: RegressionRows) -> Floats:
        if self._family.is_least_squares:
            return rows.outcome - rows.offset
        return rows.outcome[rows.events > 0] if self._regression.event else np.zeros(0)

    def of_levels(self, total: Floats) -> Floats:
        """Return for each factor in turn the rows of its levels, and then their events."""
        start = sum(self._lengths[:2])
        return total[start : start + sum(2 * len(factor.levels) for factor in self._factors)]

    def pooled(self, total: Floats) -> tuple[Pooled, float]:
        """Return the description of all rows, and the first intercept. Raise AnalysisRefusedError if no model fits."""
        of_all, of_columns, *of_tables = np.split(total, np.cumsum(self._lengths)[:-1])
        totals = _Totals(*of_all.tolist())
        tables = {
            factors: sums.reshape(2, *cell_shape(factors))
            for factors, sums in zip(self._tables, of_tables, strict=True)
        }
        outcome = self._outcome_scale(totals)
        used = {factor: tuple(np.flatnonzero(tables[(factor,)][0]).tolist()) for factor in self._factors}
        columns = design_columns(self._regression.terms, used)
        self._check_totals(totals, len(columns))
        self._check_cells(tables, used)
        keys = [column.key for column in self._columns]
        by_key = dict(zip(keys, of_columns.reshape(-1, 2).tolist(), strict=True))
        pooled = Pooled(
            rows=round(totals.rows),
            incomplete=round(totals.incomplete),
            events=round(totals.events),
            patients=round(totals.patients),
            sites=round(totals.sites),
            saturated=None if totals.sites_with_fractions else totals.saturated,
            levels=tuple(used.values()),
            columns=tuple(_column_scale(column, totals.rows, *by_key[column.key]) for column in columns),
            outcome=outcome,
            mean_offset=totals.offsets / totals.rows,
        )
        return pooled, self._family.first_intercept(totals.rows, totals.events, totals.exposure, pooled.mean_offset)

    def _outcome_scale(self, totals: _Totals) -> Scale:
        name = events_name(self._regression)
        if totals.rows < 1:
            raise AnalysisRefusedError("no_complete_rows")
        if self._family.has_no_estimate(totals.rows, totals.events):
            raise AnalysisRefusedError("constant_outcome" if totals.events else "no_events", name)
        if not self._family.is_least_squares:
            return _scale(totals.events, totals.outcomes, totals.squared_outcomes) or Scale()
        if scale := _scale(totals.rows, totals.outcomes, totals.squared_outcomes):
            return scale
        raise AnalysisRefusedError("constant_outcome", name)

    def _check_totals(self, totals: _Totals, width: int) -> None:
        intercept = int(self._family.has_intercept)
        if totals.rows <= width + max(intercept, totals.sites):
            raise AnalysisRefusedError("no_freedom")
        cluster = self._regression.cluster
        is_clustered = cluster is not None or totals.patients < totals.rows
        if is_clustered and totals.patients < max(FEWEST_CLUSTERS, width + intercept + 1):
            raise AnalysisRefusedError("few_clusters", cluster or "the sites' column of persons")
        if self._family.has_counts and not 0 < totals.exposure < _LARGEST_EXPOSURE:
            raise AnalysisRefusedError("offset")

    def _check_cells(self, tables: _Tables, used: UsedLevels) -> None:
        for factor, levels in used.items():
            if len(levels) < 2:
                raise AnalysisRefusedError("single_level", factor.text)
        for factors in self._of_factors:
            rows, events = tables[factors]
            for cell in product(*(used[factor] for factor in factors)):
                if not rows[cell]:
                    raise AnalysisRefusedError("empty_cell", cell_name(factors, cell))
                if self._family.has_no_estimate(rows[cell], events[cell]):
                    raise AnalysisRefusedError("separated_cell", cell_name(factors, cell))


def _scale(rows: float, total: float, squares: float) -> Scale | None:
    """Return the mean and the standard deviation, or None for a constant."""
    mean = total / rows
    variance = squares / rows - mean * mean
    return Scale(centre=mean, spread=math.sqrt(variance)) if variance > _SMALLEST_VARIANCE * squares / rows else None


def _column_scale(column: DesignColumn, rows: float, total: float, squares: float) -> Scale:
    scale = _scale(rows, total, squares)
    if scale is None:
        raise AnalysisRefusedError("constant", column.name)
    # A flag is not scaled, so that the limit of a step applies to its whole effect.
    is_flag = total == squares
    return Scale(centre=scale.centre) if is_flag else scale
