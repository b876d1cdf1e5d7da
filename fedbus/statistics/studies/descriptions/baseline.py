"""Compute the table of the patients: counts in one round, and means in two.

As in a linear fit, a few missing values make no small cell at a site. The result hides their number all the same.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property, partial

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats, Integers
from fedbus.agents.core.learning.small_cells import are_small, dominating, is_nearly_constant, is_small, usual_value
from fedbus.bus.schemas.values import Frozen
from fedbus.data.person_counts import EACH_ROW, Persons
from fedbus.data.wording import number_of, quoted, some_of
from fedbus.statistics.studies.analysis import (
    Analysis,
    Part,
    SmallCount,
    StepGuard,
    are_complete,
    are_selected,
    until_first_selected,
)
from fedbus.statistics.studies.descriptions.baseline_cells import BaselineCells, Cells
from fedbus.statistics.studies.descriptions.counting import (
    ALL_ROWS,
    as_counts,
    cross_table,
    group_indices,
    group_names,
    group_subsets,
)
from fedbus.statistics.studies.descriptions.moments import Moments, Scale, SiteMoments
from fedbus.statistics.studies.expressions import Frame, Mask, values_of
from fedbus.statistics.studies.plan import BaselineEntry, PlanVariable
from fedbus.statistics.studies.refusals import AnalysisRefusedError
from fedbus.statistics.studies.results.descriptions import BaselineLine, BaselineResult
from fedbus.statistics.studies.standing_out import all_and_unusual
from fedbus.statistics.studies.wide_sums import WIDTH, narrowed, widened

_COUNTS_OF_NUMBER = 2
"""A group's rows with a value, and those among them that differ from its most frequent value at their site."""
_SUMS_OF_MEAN = 2
_SHOWN_CELLS = 20
_METHOD = (
    "Numbers were described by their mean and standard deviation, and categories by their count and their "
    "percentage of the rows with a value."
)
_ON_ROWS = {
    "first": "Each person counts once, with the first selected row in the site's table.",
    "all": "The table describes rows, not persons: a person counts once for each row, also in the means.",
}


class BaselineState(Frozen):
    """The totals so far. ``scales`` and ``moments`` have an item for each group of each number.

    Attributes:
        ungrouped: the selected rows that lack a value of ``by``.
        counts: a flat table [line, group], with the groups' sizes and then the lines of each variable.
    """

    ungrouped: int = 0
    counts: tuple[int, ...] = ()
    scales: tuple[Scale, ...] = ()
    moments: tuple[Moments, ...] = ()


@dataclass(frozen=True)
class _BaselinePart(Part[BaselineState]):
    """``table`` counts rows, and ``persons`` the persons in the same cells."""

    frame: Frame
    ungrouped: int
    table: Integers
    persons: Integers
    moments: list[SiteMoments]
    row_sets: Mapping[str, Mask]
    summed: Mapping[str, Sequence[PlanVariable]]
    dominating_persons: Sequence[tuple[PlanVariable, int]]

    def subsets(self) -> Mapping[str, Mask]:
        return self.row_sets

    def summed_over(self, phrase: str) -> Sequence[PlanVariable]:
        return self.summed[phrase]

    def counts(self) -> Floats:
        return self.persons.ravel().astype(np.float64)

    def outliers(self, minimum: int) -> Iterator[SmallCount]:
        small = {variable: count for variable, count in self.dominating_persons if is_small(count, minimum)}
        for variable, count in small.items():
            yield SmallCount(variable.text, f"values far beyond all others in {self.frame.persons.in_words(count)}")

    def sums(self, state: BaselineState, guard: StepGuard) -> Floats:
        if not state.counts:
            rough = np.ravel([moments.rough() for moments in self.moments])
            return np.concatenate([[self.ungrouped], self.table.ravel(), widened(rough)])
        if len(state.scales) != len(self.moments) or any(scale.unit <= 0 for scale in state.scales):
            raise ValueError("the scales do not fit the table")
        return widened(np.ravel(list(map(SiteMoments.around, self.moments, state.scales, strict=True))))


def with_value_of(variable: PlanVariable) -> str:
    """Return how the phrase for the rows of a mean begins."""
    return f"with a value of {quoted(variable.text)}"


def _of_numbers(numbers: Floats, persons: Persons) -> tuple[int, int]:
    """Return the counts of a number in one group."""
    return all_and_unusual(numbers != usual_value(numbers), persons.count) if len(numbers) else (0, 0)


class BaselineAnalysis(Analysis[BaselineEntry, BaselineState]):
    """Describes each variable in all rows that have it. Rows without a group are only counted."""

    state_type = BaselineState

    @property
    def _groups(self) -> tuple[str, ...]:
        return group_names(self.entry.by)

    @cached_property
    def _heights(self) -> list[int]:
        """The number of lines that each variable has in the counts."""
        return [len(variable.levels) or _COUNTS_OF_NUMBER for variable in self.entry.variables]

    @property
    def releases(self) -> str:
        """Counts, and the moments of numbers."""
        words = "its numbers of rows, of rows with each category, and of missing values, however few are missing"
        if not all(variable.levels for variable in self.entry.variables):
            words += "; for numbers also their sum, their sum of squares, and how often the most frequent one occurs"
        return f"for each group {words}" if self.entry.by else words

    def are_considered(self, frame: Frame) -> Mask:
        """Leave out a person's later rows, if the plan says so."""
        if self.entry.rows == "first":
            return until_first_selected(self.criteria, frame)
        return super().are_considered(frame)

    def part_of(self, frame: Frame) -> Part[BaselineState]:
        """Count and sum a site's rows."""
        by = self.entry.by
        is_selected = are_selected(self.criteria, frame) & self.are_considered(frame)
        is_used = are_complete([by] if by else [], frame, is_selected)
        groups = np.zeros(frame.rows, np.int64)
        groups[is_used] = group_indices(by, frame[is_used])
        moments: list[SiteMoments] = []
        dominating_persons = []
        filled = []
        row_sets = group_subsets(by, frame, is_used)
        factors = tuple(variable for variable in self.entry.variables if variable.levels)
        summed = dict.fromkeys(row_sets, factors)
        for variable in self.entry.variables:
            is_filled = are_complete([variable], frame, is_used)
            values = values_of(variable.expression, frame)
            filled.append((is_filled, values[is_filled]))
            if variable.levels:
                continue
            for group in range(len(self._groups)):
                is_summed = is_filled & (groups == group)
                numbers = values[is_summed]
                moments.append(SiteMoments.of(numbers))
                dominating_persons.append((variable, frame.persons[is_summed].count(dominating(numbers))))
                phrase = with_value_of(variable) + self._in_group(group)
                # Texts can be equal, and no set may replace another.
                while phrase in row_sets:
                    phrase += f" ({len(row_sets)})"
                row_sets[phrase] = is_summed
                summed[phrase] = (variable,)
        ungrouped = int(np.count_nonzero(is_selected & ~is_used))
        table = self._table(groups, is_used, filled, EACH_ROW)
        persons = self._table(groups, is_used, filled, frame.persons) if frame.persons.recur else table
        return _BaselinePart(frame, ungrouped, table, persons, moments, row_sets, summed, dominating_persons)

    def _table(
        self, groups: Integers, is_used: Mask, filled: Sequence[tuple[Mask, Floats]], persons: Persons
    ) -> Integers:
        """Return the counts [line, group]. ``filled`` has for each variable the rows with a value, and these values."""
        width = len(self._groups)
        lines = [cross_table([groups[is_used]], (width,), persons[is_used])]
        for variable, (is_filled, values) in zip(self.entry.variables, filled, strict=True):
            their_groups, their_persons = groups[is_filled], persons[is_filled]
            if variable.levels:
                shape = len(variable.levels), width
                lines.append(cross_table([values.astype(np.int64), their_groups], shape, their_persons))
                continue
            members = (their_groups == group for group in range(width))
            lines.append(np.transpose([_of_numbers(values[rows], their_persons[rows]) for rows in members]))
        return np.vstack(lines)

    def _in_group(self, group: int) -> str:
        return f" in the group {quoted(self._groups[group])}" if self.entry.by else ""

    @property
    def counts_length(self) -> int:
        """The length of ``BaselineState.counts``."""
        return (1 + sum(self._heights)) * len(self._groups)

    def _unpacked(self, counts: Integers) -> tuple[Integers, list[tuple[PlanVariable, Integers]]]:
        """Return the groups' sizes, and each variable with its counts [line, group]."""
        table = counts.reshape(-1, len(self._groups))
        blocks = np.split(table[1:], np.cumsum(self._heights)[:-1])
        return table[0], list(zip(self.entry.variables, blocks, strict=True))

    def small_cells(self, counts: Floats, minimum: int, unit: str = "rows") -> Iterator[SmallCount]:
        """Yield one summary for the small groups, and one for each variable with small cells."""
        sizes, blocks = self._unpacked(counts.astype(np.int64))
        if is_small(int(sizes.sum()), minimum):
            yield SmallCount("", number_of(int(sizes.sum()), f"usable {unit}"))
            return
        if self.entry.by and (texts := list(self._small_counts("only", sizes, are_small(sizes, minimum), unit))):
            yield SmallCount(self.entry.by.text, some_of(texts, _SHOWN_CELLS))
        for variable, block in blocks:
            if texts := list(self._small_in_variable(variable, block, minimum, unit)):
                yield SmallCount(variable.text, some_of(texts, _SHOWN_CELLS))

    def _small_in_variable(self, variable: PlanVariable, block: Integers, minimum: int, unit: str) -> Iterator[str]:
        if variable.levels:
            for level, counts in zip(variable.levels, block, strict=True):
                yield from self._small_counts(f"{quoted(level)} in", counts, are_small(counts, minimum), unit)
            return
        filled, unusual = block
        yield from self._small_counts("a value in", filled, are_small(filled, minimum), unit)
        stand_out = np.array([is_nearly_constant(rows, differing, minimum) for rows, differing in block.T])
        stand_out &= filled >= minimum
        yield from self._small_counts("another value than the usual one in", unusual, stand_out, unit)

    def _small_counts(self, words: str, counts: Integers, is_small: Mask, unit: str) -> Iterator[str]:
        for group in np.flatnonzero(is_small).tolist():
            yield f"{words} {number_of(counts[group], unit)}{self._in_group(group)}"

    def sums_length(self, state: BaselineState) -> int:
        """Ask for the counts with rough sums, and then for exact sums if there are numbers."""
        means = len(self._groups) * sum(not variable.levels for variable in self.entry.variables)
        of_means = means * _SUMS_OF_MEAN * WIDTH
        if not state.counts:
            return 1 + self.counts_length + of_means
        return 0 if state.moments else of_means

    def advanced(self, state: BaselineState, total: Floats) -> BaselineState:
        """Choose the scales after the first round, and solve for the moments after the second."""
        if state.counts:
            distances, squares = narrowed(total).reshape(-1, _SUMS_OF_MEAN).T.tolist()
            moments = map(
                Moments.of, self._rows_of_means(np.array(state.counts)), state.scales, distances, squares, strict=True
            )
            return state.model_copy(update={"moments": tuple(moments)})
        ungrouped, of_table, of_means = np.split(total, [1, 1 + self.counts_length])
        counts = as_counts(of_table)
        self._check(counts)
        totals, norms = narrowed(of_means).reshape(-1, _SUMS_OF_MEAN).T.tolist()
        scales = map(Scale.of, self._rows_of_means(counts), totals, norms, strict=True)
        return BaselineState(ungrouped=as_counts(ungrouped).item(), counts=counts.tolist(), scales=tuple(scales))

    def _check(self, counts: Integers) -> None:
        sizes, blocks = self._unpacked(counts)
        if not sizes.any():
            raise AnalysisRefusedError("no_rows")
        for variable, block in blocks:
            filled = block.sum(axis=0) if variable.levels else block[0]
            if (filled > sizes).any():
                raise ValueError("a group has more values than rows")

    def _rows_of_means(self, counts: Integers) -> list[int]:
        _, blocks = self._unpacked(counts)
        return [rows for variable, block in blocks if not variable.levels for rows in block[0].tolist()]

    def result(self, state: BaselineState, minimum: int) -> BaselineResult:
        """Return the table. A variable has no line for missing values if that would have only zeros."""
        lines = tuple(self._lines(state, minimum))
        groups = (*self._groups, ALL_ROWS) if self.entry.by else self._groups
        notes = tuple(self._notes(lines, state.ungrouped, minimum))
        return BaselineResult(groups=groups, lines=lines, method=(_METHOD,), notes=notes)

    def _lines(self, state: BaselineState, minimum: int) -> Iterator[BaselineLine]:
        sizes, blocks = self._unpacked(np.array(state.counts))
        cells = BaselineCells(sizes, minimum)
        moments = iter(state.moments)
        yield BaselineLine(kind="rows", cells=self._printed(cells.of_sizes()))
        for variable, block in blocks:
            line = partial(BaselineLine, variable=variable.text, label=variable.label)
            if variable.levels:
                *of_levels, missing = cells.of_factor(np.vstack([block, sizes - block.sum(axis=0)]))
                for level, of_level in zip(variable.levels, of_levels, strict=True):
                    yield line(kind="level", level=level, cells=self._printed(of_level))
            else:
                means, missing = cells.of_number([next(moments) for _ in sizes], unusual=block[1])
                yield line(kind="number", cells=self._printed(means))
            if missing[-1].rows != 0:
                yield line(kind="missing", cells=self._printed(missing))

    def _printed(self, cells: Cells) -> Cells:
        """Drop the total if it repeats the only group."""
        return cells if self.entry.by else cells[:1]

    def _notes(self, lines: tuple[BaselineLine, ...], ungrouped: int, minimum: int) -> Iterator[str]:
        if self.entry.rows:
            yield _ON_ROWS[self.entry.rows]
        if self.entry.by and ungrouped:
            rows = f"fewer than {minimum} rows" if ungrouped < minimum else number_of(ungrouped, "rows")
            yield f"The table leaves out {rows} without a value of {self.entry.by.label}."
        if any(cell.rows is None for line in lines for cell in line.cells):
            yield (
                f"This table hides counts below {minimum}, and hides or rounds its figures that would give them away. "
                "They may still follow from other results, such as the selection of the rows, a model's rows left out "
                "for missing values, or numbers at risk."
            )
        of_numbers = [cell for line in lines if line.kind == "number" for cell in line.cells]
        if any(cell.rows and cell.mean is None for cell in of_numbers):
            yield f"A mean is hidden if this table would otherwise reveal the values of fewer than {minimum} rows."
