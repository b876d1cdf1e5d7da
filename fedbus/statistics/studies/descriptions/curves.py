"""Compute survival curves on a grid, and their log-rank tests, in one round.

The minimum applies to the events of a step and to the numbers at risk. Censoring is a missing outcome, and like other
missing values it makes no small cell. Otherwise the few patients that any trial loses early would stop every curve.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from decimal import ROUND_UP, Context
from functools import cached_property
from typing import NamedTuple

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats, Integers
from fedbus.agents.core.learning.small_cells import are_small, is_small
from fedbus.bus.schemas.values import Frozen
from fedbus.data.person_counts import UNKNOWN, Persons
from fedbus.data.wording import listed, number_of
from fedbus.statistics.studies.analysis import (
    Analysis,
    Part,
    SmallCount,
    StepGuard,
    are_complete,
    are_selected,
    until_first_selected,
)
from fedbus.statistics.studies.descriptions.counting import (
    as_counts,
    cross_table,
    group_indices,
    group_names,
    group_subsets,
)
from fedbus.statistics.studies.descriptions.grid import NEARLY_ONE, grid_times, placed, step_count
from fedbus.statistics.studies.descriptions.life_table import LifeTable, from_here_on, survival_estimates
from fedbus.statistics.studies.descriptions.log_rank import exact_counts, log_rank_length, log_rank_sums, log_rank_test
from fedbus.statistics.studies.descriptions.medians import Grid, medians_of
from fedbus.statistics.studies.expressions import Frame, Mask, values_of
from fedbus.statistics.studies.limits import MAX_OPEN_STEPS
from fedbus.statistics.studies.plan import CurvesEntry
from fedbus.statistics.studies.refusals import AnalysisRefusedError
from fedbus.statistics.studies.results.descriptions import CurvePoint, CurvesResult, Medians, SurvivalCurve
from fedbus.statistics.studies.results.inference import Significance

_REASONS = {
    "negative_time": "{subject} has negative times. Have the site correct them, or exclude them with 'where'",
    "not_an_event": "{subject} has other values than 0 and 1. Name the event, as in Surv(time, status == 2)",
    "beyond_grid": (
        f"{{subject}} has times beyond the grid, which has at most {MAX_OPEN_STEPS:,} steps without 'until'. "
        "Set 'until', or raise 'every'"
    ),
}
_KAPLAN_MEIER = "Kaplan-Meier curves have log-log intervals from Greenwood's variance."
_LIFE_TABLE = (
    "Life-table (actuarial) curves count a row as half in the interval inside which it was censored, "
    "and have log-log intervals from Greenwood's variance."
)
_MEDIANS = "Median survival has Brookmeyer and Crowley's interval, and median follow-up is by reverse Kaplan-Meier."
_LOG_RANK = "Log-rank tests used the exact times."


def without_tests(result: CurvesResult) -> CurvesResult:
    """Return curves whose groups share persons, as with a treated and an untreated eye."""
    if not result.tests:
        return result
    note = "There is no log-rank test, because a person can be in several groups. Cox's model allows for that."
    method = tuple(sentence for sentence in result.method if sentence != _LOG_RANK)
    return result.model_copy(update={"tests": (), "method": method, "notes": (*result.notes, note)})


class _Totals(NamedTuple):
    """The rows with a missing value, and the sites that have events or censoring strictly inside any step."""

    incomplete: int = 0
    with_inner_events: int = 0
    with_inner_censoring: int = 0


class CurvesState(Frozen):
    """The total of the sums. ``table`` is a ``LifeTable`` up to the last step that has rows."""

    totals: _Totals = _Totals()
    table: tuple[tuple[tuple[int, ...], ...], ...] = ()
    log_rank: tuple[float, ...] = ()


@dataclass(frozen=True)
class _CurvesPart(Part[CurvesState]):
    frame: Frame
    row_sets: Mapping[str, Mask]
    totals: _Totals
    table: LifeTable
    log_rank: Floats
    persons: Integers

    def subsets(self) -> Mapping[str, Mask]:
        return self.row_sets

    def counts(self) -> Floats:
        return self.persons.ravel().astype(np.float64)

    def sums(self, state: CurvesState, guard: StepGuard) -> Floats:
        return np.concatenate([self.totals, np.ravel(self.table), self.log_rank])


class CurvesAnalysis(Analysis[CurvesEntry, CurvesState]):
    """Gives Kaplan and Meier's estimate if the grid determines it, and otherwise that of the life table."""

    state_type = CurvesState
    reasons = _REASONS

    @cached_property
    def _grid(self) -> Floats:
        return grid_times(self.entry)

    @property
    def _shape(self) -> tuple[int, int]:
        return len(group_names(self.entry.by)), step_count(self.entry) + 1

    @property
    def releases(self) -> str:
        """Counts for each step, and the sums of the test."""
        counts = (
            "its number of incomplete rows, whether any times lie between those of the grid, and for each step the "
            "numbers of events and of rows at risk during it and at its end"
        )
        if self.entry.by:
            counts += ", by group and with the sums of a log-rank test"
        return f"{counts}; these can show how many rows were censored in a step or ended on its last time, however few"

    def are_considered(self, frame: Frame) -> Mask:
        """Leave out a person's later rows in each group, if the plan says so."""
        if self.entry.rows == "first":
            return until_first_selected(self.criteria, frame, self.entry.by)
        return super().are_considered(frame)

    def part_of(self, frame: Frame) -> Part[CurvesState]:
        """Count a site's rows. Refuse for an impossible time or event."""
        entry = self.entry
        is_selected = are_selected(self.criteria, frame) & self.are_considered(frame)
        has_event = ~np.isnan(values_of(entry.event.expression, frame))
        others = [entry.time, entry.by] if entry.by else [entry.time]
        is_used = are_complete(others, frame, is_selected & has_event)
        used = frame[is_used]
        times, is_event = self._follow_up(used)
        groups = group_indices(entry.by, used)
        steps, is_inner = placed(times, self._grid)
        totals = _Totals(
            incomplete=int(is_selected.sum()) - used.rows,
            with_inner_events=int(is_inner[is_event].any()),
            with_inner_censoring=int(is_inner[~is_event].any()),
        )
        table = LifeTable.of((groups, steps), self._shape, is_event, is_inner)
        log_rank = log_rank_sums(*exact_counts(times, is_event, groups, len(table.events)))
        persons = np.array([table.events, table.at_risk])
        if frame.persons.recur:
            events = cross_table([groups[is_event], steps[is_event]], self._shape, used.persons[is_event])
            persons = np.array([events, self._persons_at_risk(groups, steps - is_inner, used.persons)])
        return _CurvesPart(frame, group_subsets(entry.by, frame, is_used), totals, table, log_rank, persons)

    def _persons_at_risk(self, groups: Integers, last_steps: Integers, persons: Persons) -> Integers:
        """Count each person of a group up to the latest step at which any of the person's rows is at risk."""
        assert persons.indices is not None
        latest_first = np.argsort(-last_steps, kind="stable")
        _, firsts = np.unique((persons.indices * self._shape[0] + groups)[latest_first], return_index=True)
        latest = latest_first[firsts]
        latest = latest[persons.indices[latest] != UNKNOWN]
        known = from_here_on(cross_table([groups[latest], last_steps[latest]], self._shape))
        is_unknown = persons.indices == UNKNOWN
        unknown_rows = from_here_on(cross_table([groups[is_unknown], last_steps[is_unknown]], self._shape))
        return np.maximum(known, np.ceil(unknown_rows / persons.most_rows).astype(np.int64))

    def _follow_up(self, used: Frame) -> tuple[Floats, Mask]:
        """Return the times, and which have ended in the event, after censoring at the end of the grid."""
        entry = self.entry
        times, events = values_of(entry.time.expression, used), values_of(entry.event.expression, used)
        if not np.isin(events, (0, 1)).all():
            raise AnalysisRefusedError("not_an_event", entry.event.text)
        if (times < 0).any():
            raise AnalysisRefusedError("negative_time", entry.time.text)
        end = self._grid[-1]
        is_beyond = times * NEARLY_ONE > end
        if entry.until is None and is_beyond.any():
            raise AnalysisRefusedError("beyond_grid", entry.time.text)
        return np.minimum(times, end), (events == 1) & ~is_beyond

    @property
    def counts_length(self) -> int:
        """The events and the numbers at risk."""
        return 2 * math.prod(self._shape)

    def small_cells(self, counts: Floats, minimum: int, unit: str = "rows") -> Iterator[SmallCount]:
        """Yield at most one summary for the events, and one for the numbers at risk."""
        events, at_risk = counts.astype(np.int64).reshape(2, *self._shape)
        rows = int(at_risk[:, 0].sum())
        if is_small(rows, minimum):
            yield SmallCount("", number_of(rows, f"usable {unit}"))
            return
        of_events = self.entry.event, events, "events" if unit == "rows" else f"{unit} with an event"
        for variable, cells, things in of_events, (self.entry.time, at_risk, f"{unit} at risk"):
            is_few = are_small(cells, minimum)
            times = self._grid[is_few.any(axis=0)]
            if len(times):
                amount = f"fewer than {minimum} {things} in {number_of(len(times), 'steps')} of a curve"
                details = f"first at the time {times[0]:g}, and as few as {cells[is_few].min()}"
                yield SmallCount(variable.text, f"{amount}, {details}")

    def sums_length(self, state: CurvesState) -> int:
        """Ask for the sums once."""
        if state.table:
            return 0
        groups, steps = self._shape
        return len(_Totals._fields) + len(LifeTable._fields) * groups * steps + log_rank_length(groups)

    def advanced(self, state: CurvesState, total: Floats) -> CurvesState:
        """Keep the total, without the empty steps at the end."""
        groups, steps = self._shape
        totals, counts, log_rank = np.split(total, [len(_Totals._fields), -log_rank_length(groups)])
        table = LifeTable(*as_counts(counts).reshape(-1, groups, steps))
        if (table.most_censored < 0).any():
            raise ValueError("the counts contradict each other")
        reached = np.count_nonzero(table.halves.any(axis=0))
        if not reached:
            raise AnalysisRefusedError("no_rows")
        return CurvesState(
            totals=_Totals(*as_counts(totals).tolist()),
            table=tuple(counts[:, :reached].tolist() for counts in table),
            log_rank=log_rank.tolist(),
        )

    def result(self, state: CurvesState, minimum: int) -> CurvesResult:
        """Return a curve for each group that has rows. Its counts would follow from it, so none is hidden."""
        table = LifeTable(*np.array(state.table))
        totals = state.totals
        medians = list(self._medians(table, totals))
        if not totals.with_inner_events:
            # Each event lies on the grid, where the rows at risk are known.
            table = table._replace(halves=2 * table.at_risk)
        is_order_unknown = totals.with_inner_events and totals.with_inner_censoring
        distance = table.largest_distance if is_order_unknown else 0.0
        curves = tuple(self._curves(table, medians))
        tests = tuple(filter(None, self._tests(state, table)))
        estimator = _LIFE_TABLE if distance else _KAPLAN_MEIER
        return CurvesResult(
            is_kaplan_meier=not distance,
            incomplete=totals.incomplete,
            curves=curves,
            tests=tests,
            method=(estimator, _MEDIANS, _LOG_RANK) if tests else (estimator, _MEDIANS),
            notes=tuple(self._notes(curves, distance, is_tested=bool(tests))),
        )

    def _medians(self, table: LifeTable, totals: _Totals) -> Iterator[Medians | None]:
        is_cut = self.entry.until is not None
        grid = Grid(self._grid, bool(totals.with_inner_events), bool(totals.with_inner_censoring), is_cut)
        for events, at_risk, halves in zip(*table, strict=True):
            has_rows = halves > 0
            of_group = LifeTable(events[has_rows], at_risk[has_rows], halves[has_rows])
            yield medians_of(of_group, grid) if has_rows.any() else None

    def _curves(self, table: LifeTable, all_medians: list[Medians | None]) -> Iterator[SurvivalCurve]:
        names = group_names(self.entry.by)
        for name, medians, events, at_risk, halves in zip(names, all_medians, *table, strict=True):
            has_rows = halves > 0
            estimates = survival_estimates(events[has_rows], halves[has_rows] / 2)
            points = tuple(
                CurvePoint(time=self._grid[step], at_risk=at_risk[step], events=events[step], survival=estimate)
                for step, estimate in enumerate(estimates)
            )
            if points:
                yield SurvivalCurve(group=name, rows=at_risk[0], events=events.sum(), points=points, medians=medians)

    def _tests(self, state: CurvesState, table: LifeTable) -> Iterator[Significance | None]:
        if by := self.entry.by:
            groups = len(by.levels)
            yield log_rank_test("log-rank, stratified by site", by.text, np.array(state.log_rank), groups)
            if not state.totals.with_inner_events:
                yield log_rank_test("log-rank", by.text, log_rank_sums(table.events, table.at_risk), groups)

    def _notes(self, curves: tuple[SurvivalCurve, ...], distance: float, *, is_tested: bool) -> Iterator[str]:
        if self.entry.rows:
            yield "A person counts once in a curve, with the first selected row in the site's table."
        if distance:
            rounded_up = Context(prec=2, rounding=ROUND_UP).create_decimal(distance)
            yield (
                f"These are life-table estimates. At the times of the grid, they are within {rounded_up:f} of the "
                "Kaplan-Meier estimates. An 'every' as fine as the recorded times removes the difference."
            )
        if self.entry.until is not None:
            yield f"Follow-up was censored at the time {self.entry.until:.15g}."
        drawn = {curve.group for curve in curves}
        if empty := [name for name in group_names(self.entry.by) if name not in drawn]:
            yield f"Groups without rows have no curve: {listed(empty)}."
        if len(curves) > 1 and not is_tested:
            yield "There is no log-rank test, because no site has an event while two groups are at risk."
        if any(curve.points[-1].survival.value == 0 for curve in curves):
            yield "A survival of 0 has no interval."
