"""Give each model of a study the rows and events of its factors' levels, without the counts that must stay hidden.

A model hides its small counts as Table 1 does, with further ones that would give them away. Two tables of the same rows
can choose different further counts, and would then complete each other. So a model also hides what the others hide.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

import numpy as np

from fedbus.agents.core.learning.integer_sums import Integers
from fedbus.agents.core.learning.small_cells import are_small
from fedbus.statistics.studies.descriptions.alternatives import with_alternatives
from fedbus.statistics.studies.expressions import Mask, columns_of
from fedbus.statistics.studies.models.design import factors_of
from fedbus.statistics.studies.plan import BaselineEntry, Entry, ModelEntry, PlanVariable
from fedbus.statistics.studies.results import AnalysisResult, RefusedResult
from fedbus.statistics.studies.results.descriptions import BaselineResult
from fedbus.statistics.studies.results.models import LevelCount, ModelResult, ShownCount

_Result = AnalysisResult | RefusedResult
_Columns = frozenset[str]
_ROWS: _Columns = frozenset()


class _Hidden(NamedTuple):
    """A hidden count of a level, among the rows that meet ``where``.

    Attributes:
        factor: its columns, which stay the same if a formula reorders the levels.
        outcome: the columns of the counted events, or ``_ROWS``.
        rows: those of the model that hides it, or None for Table 1.
    """

    where: tuple[PlanVariable, ...]
    factor: _Columns
    level: str
    outcome: _Columns
    rows: int | None = None


class _Counts(NamedTuple):
    """One kind of count for each level that has rows, with the counts that are hidden, and those known to be small."""

    values: Integers
    is_hidden: Mask
    is_small: Mask


class _FactorCounts(NamedTuple):
    """The levels that have rows, and their counts by ``_Hidden.outcome``."""

    factor: PlanVariable
    levels: list[str]
    by_outcome: dict[_Columns, _Counts]


def with_level_counts(
    entries: Sequence[Entry], results: Sequence[_Result], sums: Mapping[int, Sequence[float]], minimum: int
) -> Iterator[_Result]:
    """Yield the results. ``sums`` has the ``Moments.of_levels`` of models, by their index in the plan."""
    hidden: set[_Hidden] = set()
    counted: dict[int, list[_FactorCounts]] = {}
    for index, (entry, result) in enumerate(zip(entries, results, strict=True)):
        if isinstance(entry, BaselineEntry) and isinstance(result, BaselineResult):
            hidden.update(_hidden_in_baseline(entry, result))
        if isinstance(entry, ModelEntry) and isinstance(result, ModelResult) and _may_be_counts(sums.get(index)):
            counted[index] = list(_counted(entry, result, sums[index], minimum))
            hidden.update(_hidden_in_model(entry, result, counted[index]))
    for index, (entry, result) in enumerate(zip(entries, results, strict=True)):
        if index in counted and isinstance(result, ModelResult):
            alike = [one for one in hidden if one.where == entry.where and one.rows in (None, result.rows)]
            levels = tuple(level for counts in counted[index] for level in _shown(counts, alike))
            yield result.model_copy(update={"levels": levels})
        else:
            yield result


def _may_be_counts(sums: Sequence[float] | None) -> bool:
    """Return False if an earlier version has run the model's first round, or if a site has sent impossible sums."""
    return sums is not None and all(count >= 0 for count in sums)


def _columns_of(variable: PlanVariable) -> _Columns:
    # The site is a variable without a column.
    return frozenset(columns_of(variable.expression)) or frozenset([variable.text])


def _hidden_in_baseline(entry: BaselineEntry, result: BaselineResult) -> Iterator[_Hidden]:
    columns = {variable.text: _columns_of(variable) for variable in entry.variables}
    by = _columns_of(entry.by) if entry.by else _ROWS
    groups = entry.by.levels if entry.by else ()
    for line in result.lines:
        if line.kind == "missing":
            continue
        variable = columns.get(line.variable, _ROWS)
        if line.kind == "level" and line.cells[-1].rows is None:
            yield _Hidden(entry.where, variable, line.level, _ROWS)
        for group, cell in zip(groups, line.cells, strict=False):
            is_hidden = cell.mean is None and cell.rows != 0 if line.kind == "number" else cell.rows is None
            # A cell counts a model's events if the table's groups or its variable are that model's outcome.
            if is_hidden:
                yield _Hidden(entry.where, by, group, variable)
            if is_hidden and line.kind == "level":
                yield _Hidden(entry.where, variable, line.level, by)


def _hidden_in_model(entry: ModelEntry, result: ModelResult, counted: Sequence[_FactorCounts]) -> Iterator[_Hidden]:
    for factor, levels, by_outcome in counted:
        for outcome, counts in by_outcome.items():
            for index in np.flatnonzero(counts.is_hidden):
                yield _Hidden(entry.where, _columns_of(factor), levels[index], outcome, result.rows)


def _counted(entry: ModelEntry, result: ModelResult, sums: Sequence[float], minimum: int) -> Iterator[_FactorCounts]:
    regression = entry.regression
    outcome = _columns_of(regression.event or regression.outcome)
    rest = np.rint(sums).astype(np.int64)
    for factor in factors_of(*regression.terms):
        rows, events, rest = np.split(rest, [len(factor.levels), 2 * len(factor.levels)])
        used = np.flatnonzero(rows)
        rows, events = rows[used], events[used]
        if result.events is None:
            by_outcome = {_ROWS: _protected(_alone(rows, minimum), minimum)}
        else:
            of_rows, of_events = _with_events(rows, events, minimum)
            by_outcome = {_ROWS: of_rows, outcome: of_events}
        yield _FactorCounts(factor, [factor.levels[level] for level in used], by_outcome)


def _alone(counts: Integers, minimum: int) -> Integers:
    """Return the true counts and their alternatives [table, level], which all have the same total."""
    return with_alternatives(counts[:, None], minimum)[:, :, 0]


def _with_events(rows: Integers, events: Integers, minimum: int) -> tuple[_Counts, _Counts]:
    # If each row may have at most one event, a few rows without one must not follow by subtraction either.
    if (events <= rows).all():
        tables = with_alternatives(np.column_stack([events, rows - events]), minimum)
        return _protected(tables[:, :, -1], minimum), _protected(tables[:, :, 0], minimum)
    of_rows, of_events = (_protected(_alone(counts, minimum), minimum) for counts in (rows, events))
    # However many events a few rows have, their number describes these rows.
    return of_rows, of_events._replace(is_hidden=of_events.is_hidden | of_rows.is_hidden)


def _protected(tables: Integers, minimum: int) -> _Counts:
    """Hide what differs between the true counts and their alternatives."""
    truth = tables[0]
    is_always_small = np.asarray(are_small(tables, minimum).all(axis=0))
    return _Counts(truth, (tables != truth).any(axis=0), is_always_small)


def _shown(counted: _FactorCounts, hidden: Sequence[_Hidden]) -> Iterator[LevelCount]:
    factor = _columns_of(counted.factor)
    columns = []
    for outcome, counts in counted.by_outcome.items():
        elsewhere = {one.level for one in hidden if (one.factor, one.outcome) == (factor, outcome)}
        is_hidden = counts.is_hidden | [level in elsewhere for level in counted.levels]
        if is_hidden.sum() == 1:
            # Table 1 hides this level beside a few missing values. Here it follows from the model's total anyway.
            is_hidden = counts.is_hidden
        cells = zip(counts.values, is_hidden, counts.is_small, strict=True)
        columns.append(
            [ShownCount(is_small=small) if hides else ShownCount(value=value) for value, hides, small in cells]
        )
    for level, rows, *events in zip(counted.levels, *columns, strict=True):
        yield LevelCount(variable=counted.factor.text, level=level, rows=rows, events=events[0] if events else None)
