"""Count the persons whom the criteria and the computed variables of a plan single out.

An analysis's own counts see only finished variables. The counts here look inside them, and compare them with each
other. Each is a small cell if it is from 1 to below the minimum. The plan alone decides which counts there are, so
those of several sites add up.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from functools import cached_property, lru_cache, partial
from itertools import count
from typing import Any, NamedTuple

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.agents.core.learning.small_cells import are_small
from fedbus.data.wording import quoted
from fedbus.statistics.studies.analysis import Analysis, Part
from fedbus.statistics.studies.conditions import Branches, Operand, Piece, Place, Side, Splitter, are_different, varies
from fedbus.statistics.studies.expressions import (
    Bands,
    Call,
    ColumnValue,
    Constant,
    Expression,
    Frame,
    Groups,
    Mask,
    Missing,
    are_true,
    columns_of,
    is_condition,
    nodes_of,
    values_of,
)
from fedbus.statistics.studies.plan import (
    BaselineEntry,
    CalibrationEntry,
    CurvesEntry,
    Entry,
    PlanVariable,
    ValidationEntry,
    analysed_in,
    columns_analysed,
)
from fedbus.statistics.studies.refusals import Refusal
from fedbus.statistics.studies.standing_out import Apart, differing, standing_out

WITH_OTHER_CRITERIA = "and the other criteria leave out"
_LINEAR = ("+", "-", "*", "/")
_SMOOTH = ("^", "log", "log2", "log10", "log1p", "exp", "sqrt")
_CACHED_PLANS = 4


class SingledOut(NamedTuple):
    """The persons whom a part of a variable sets apart among the rows of one ``cell``.

    In a sentence, ``node`` comes before ``words``, and any ``other`` number takes the place of their "{}".
    """

    variable: PlanVariable
    node: Expression
    words: str
    cell: str
    persons: int
    other: Expression | None = None
    dominate: bool = False


class Branch(NamedTuple):
    """The rows of one ``cell`` on one side of a split in a number. The ``undecided`` ones could be on either side."""

    variable: PlanVariable
    cell: str
    phrase: str
    rows: Mask
    undecided: Mask


class Computed(NamedTuple):
    """A variable that is more than a column, with its value in each of the site's rows, and its ``Part.cells_of``."""

    variable: PlanVariable
    values: Floats
    cells: Mapping[str, Mask]

    @property
    def is_covered(self) -> Mask:
        """Which rows are in any cell."""
        return np.asarray(np.any([*self.cells.values()], axis=0))


class Inspection:
    """Counts whom the criteria and computed variables of one analysis single out among one site's rows."""

    def __init__(self, analysis: Analysis[Any, Any], part: Part[Any]) -> None:
        self._analysis = analysis
        self._part = part
        self._frame = part.frame
        self._splitter = Splitter(part.frame, {column.name: column for column in analysis.plan.columns})

    def computed(self, is_wanted: Callable[[PlanVariable], bool] | None = None) -> Iterator[Computed]:
        """Yield the variables that it computes."""
        for variable in filter(is_wanted, dict.fromkeys(_computed_variables(self._analysis.entry))):
            values = values_of(variable.expression, self._frame)
            cells = self._part.cells_of(variable)
            if variable == _grouping(self._analysis.entry):
                cells = {"": self._part.subsets()[""]}
            if isinstance(self._analysis.entry, BaselineEntry) and variable.levels:
                cells = {phrase: rows & ~np.isnan(values) for phrase, rows in cells.items()}
            yield Computed(variable, values, cells)

    def counts(self) -> Iterator[SingledOut]:
        """Yield the counts that concern only this analysis."""
        yield from self._of_criteria()
        for computed in self.computed(may_hide_split):
            yield from self._of_variable(computed)

    def _of_variable(self, computed: Computed) -> Iterator[SingledOut]:
        whole = computed.variable.expression
        plain_parts = []
        for piece in self._pieces(computed):
            # The analysis counts the two levels of a condition itself.
            if isinstance(piece, Side) and not (piece.node is whole and is_condition(whole)):
                yield from _in_cells(computed, piece.node, piece.words, partial(self._on_side, piece))
            if isinstance(piece, Operand) and piece.is_combined:
                yield from _in_cells(computed, piece.node, "has an unusual value in", partial(self._unusual, piece))
            if isinstance(piece, Operand) and _is_plain(piece.node):
                plain_parts.append(piece.node)
        if any(isinstance(node, Missing) for node in nodes_of(whole)):
            yield SingledOut(computed.variable, whole, "drops the value of", "", self._dropped(computed))
        for part in dict.fromkeys(plain_parts):
            yield from _compared(computed, part, self._frame, np.isfinite(values_of(part, self._frame)))

    def branches(self) -> Iterator[Branch]:
        """Yield the sets of rows that the branches of numbers sum."""
        numbers = count(1)
        for computed in self.computed(lambda variable: not (variable.levels or _is_smooth(variable.expression))):
            subsets = self._part.subsets()
            for piece in (piece for piece in self._pieces(computed) if isinstance(piece, Branches)):
                for side in (piece.holds, ~piece.holds):
                    name = f"branch {next(numbers)}, of {quoted(computed.variable.text)}"
                    for cell in (cell for cell in computed.cells if cell in subsets):
                        rows = _rows_of_branch(piece, side, computed.cells[cell])
                        undecided = computed.cells[cell] & piece.reached & ~piece.decides
                        yield Branch(computed.variable, cell, f"{name}, {cell}" if cell else name, rows, undecided)

    def _pieces(self, computed: Computed) -> Iterator[Piece]:
        variable = computed.variable
        is_summed = not (variable.levels or is_condition(variable.expression))
        everywhere = np.ones(self._frame.rows, bool)
        place = Place(everywhere, partial(are_different, computed.values), is_summed)
        return self._splitter.pieces(variable.expression, place)

    def _on_side(self, side: Side, cell: Mask) -> Apart:
        rows = side.rows & cell
        return Apart(self._frame.persons.count(rows) if (rows & side.decides).any() else 0)

    def _unusual(self, operand: Operand, cell: Mask) -> Apart:
        rows = cell & operand.reached & np.isfinite(operand.values)
        return Apart(standing_out(operand.values[rows], self._frame.persons[rows]))

    def _dropped(self, computed: Computed) -> int:
        """Count the persons who have all columns of a variable, and whose value it makes missing all the same."""
        rows = self._have_values(_needed(self._analysis.entry), besides=computed.variable)
        rows &= self._analysis.are_considered(self._frame)
        for criterion in self._analysis.criteria:
            rows &= are_true(values_of(criterion.expression, self._frame))
        for name in columns_of(computed.variable.expression):
            rows &= ~np.isnan(self._frame.columns[name])
        return self._frame.persons.count(rows & np.isnan(computed.values))

    def _have_values(self, variables: Sequence[PlanVariable], besides: PlanVariable | None = None) -> Mask:
        rows = np.ones(self._frame.rows, bool)
        for variable in variables:
            if variable != besides:
                rows &= ~np.isnan(values_of(variable.expression, self._frame))
        return rows

    def _of_criteria(self) -> Iterator[SingledOut]:
        """Count each criterion among the complete rows that the earlier ones leave, and then all of them together."""
        criteria = self._analysis.criteria
        if not criteria:
            return
        passes = np.array([are_true(values_of(criterion.expression, self._frame)) for criterion in criteria])
        is_selected = passes.all(axis=0)
        offered = self._have_values(_needed(self._analysis.entry)) & self._analysis.are_considered(self._frame)
        # Leaving out missing values is what each model does. A criterion may give other analyses that model's rows.
        for name in columns_analysed(self._analysis.plan, criteria):
            offered &= is_selected | ~np.isnan(self._frame.columns[name])
        for index, criterion in enumerate(criteria):
            reached = offered & passes[:index].all(axis=0)
            changes = partial(_changes_selection, passes[index], np.asarray(passes[index + 1 :].all(axis=0)))
            for side in self._splitter.pieces(criterion.expression, Place(reached, changes, is_test=True)):
                assert isinstance(side, Side)
                yield SingledOut(criterion, side.node, side.words, "", self._on_side(side, reached).persons)
        left_out = self._frame.persons.count(offered & ~is_selected)
        yield SingledOut(criteria[-1], criteria[-1].expression, WITH_OTHER_CRITERIA, "", left_out)


def comparisons(
    inspections: Sequence[Inspection | None], analyses: Sequence[Analysis[Any, Any]], frame: Frame
) -> Iterator[tuple[int, SingledOut]]:
    """Compare each computed variable with the earlier ones that share a column. Yield each count after its analysis."""
    covered: dict[Expression, Mask] = {}
    for index, (analysis, inspection) in enumerate(zip(analyses, inspections, strict=True)):
        if inspection is None:
            for variable in _computed_variables(analysis.entry):
                covered.setdefault(variable.expression, np.zeros(frame.rows, bool))
            continue
        for computed in inspection.computed():
            own = computed.variable.expression
            for other, rows in covered.items():
                if _may_be_close(own, other):
                    yield from ((index, found) for found in _compared(computed, other, frame, rows))
            covered[own] = computed.is_covered | covered.get(own, False)


class SharedCounts:
    """Judges the counts of all inspections in the total of all sites, which send them in one fixed order."""

    def __init__(self, analyses: Sequence[Analysis[Any, Any]]) -> None:
        self._analyses = analyses
        self._no_rows = Frame({column.name: np.zeros(0) for column in analyses[0].plan.columns}, rows=0, site=0)

    @cached_property
    def subjects(self) -> list[tuple[int, str]]:
        """The analysis and the variable of each count."""
        parts = [analysis.part_of(self._no_rows) for analysis in self._analyses]
        return [(index, found.variable.text) for index, found in self._counts(parts, self._no_rows)]

    def of_site(self, parts: Sequence[Part[Any] | None], frame: Frame, minimum: int) -> Floats:
        """Return one site's counts, up to the minimum. They are NaN for the parts that are None."""
        counts = np.full(len(self.subjects), np.nan)
        is_answered = np.array([parts[index] is not None for index, _ in self.subjects], bool)
        counts[is_answered] = [min(found.persons, minimum) for _, found in self._counts(parts, frame)]
        return counts

    def refusals(self, total: Floats, still_open: Collection[int], minimum: int) -> dict[int, Refusal]:
        """Return the refusals among the open analyses by index."""
        refusals: dict[int, Refusal] = {}
        for (index, subject), is_small in zip(self.subjects, are_small(total, minimum), strict=True):
            if is_small and index in still_open:
                refusals.setdefault(index, Refusal(kind="small_total", subject=subject))
        return refusals

    def _counts(self, parts: Sequence[Part[Any] | None], frame: Frame) -> Iterator[tuple[int, SingledOut]]:
        inspections = inspections_of(self._analyses, parts)
        for index, inspection in enumerate(inspections):
            if inspection:
                yield from ((index, found) for found in inspection.counts())
        yield from comparisons(inspections, self._analyses, frame)


@lru_cache(_CACHED_PLANS)
def shared_counts(analyses: tuple[Analysis[Any, Any], ...]) -> SharedCounts:
    """Return the counts of a plan's analyses."""
    return SharedCounts(analyses)


def inspections_of(
    analyses: Sequence[Analysis[Any, Any]], parts: Sequence[Part[Any] | None]
) -> list[Inspection | None]:
    """Return an inspection for each part that is not None."""
    return [Inspection(analysis, part) if part else None for analysis, part in zip(analyses, parts, strict=True)]


def _in_cells(
    computed: Computed, node: Expression, words: str, apart_in: Callable[[Mask], Apart], other: Expression | None = None
) -> Iterator[SingledOut]:
    # Several cells of a regression are often the same array.
    by_array: dict[int, Apart] = {}
    for cell, rows in computed.cells.items():
        if id(rows) not in by_array:
            by_array[id(rows)] = apart_in(rows)
        apart = by_array[id(rows)]
        yield SingledOut(computed.variable, node, words, cell, apart.persons, other, apart.dominate)


def _compared(computed: Computed, other: Expression, frame: Frame, has_other: Mask) -> Iterator[SingledOut]:
    others = values_of(other, frame) if has_other.any() else None

    def apart(cell: Mask) -> Apart:
        # The sums over different rows are compared as sets.
        if others is None or (cell & ~has_other).any():
            return Apart(frame.persons.count(cell))
        rows = np.flatnonzero(cell)
        with np.errstate(all="ignore"):
            return differing(computed.values[rows], others[rows], frame.persons[rows])

    return _in_cells(computed, computed.variable.expression, "follows from {} except for", apart, other)


def _rows_of_branch(branches: Branches, side: Mask, cell: Mask) -> Mask:
    """Return the rows of one side. If the other side decides nothing, all rows might as well be on this one."""
    reached = branches.reached & cell
    decides = branches.decides & cell
    if not (decides & side).any():
        return np.zeros_like(cell)
    return reached & side if (decides & ~side).any() else reached


def _changes_selection(passes: Mask, passes_later: Mask, values: Floats) -> Mask:
    return np.asarray(passes_later & (are_true(values) != passes))


def _grouping(entry: Entry) -> PlanVariable | None:
    return entry.by if isinstance(entry, BaselineEntry | CurvesEntry) else None


def _needed(entry: Entry) -> list[PlanVariable]:
    """Return the variables without which an analysis leaves a row out."""
    if isinstance(entry, BaselineEntry):
        return [entry.by] if entry.by else []
    return analysed_in(entry)


def _computed_variables(entry: Entry) -> Iterator[PlanVariable]:
    variables = analysed_in(entry)
    if isinstance(entry, ValidationEntry | CalibrationEntry):
        # The summands of a given predictor take the place of a model's columns.
        predictor = entry.regression.terms[0].variables[0]
        variables = [variable for variable in variables if variable is not predictor]
        variables += [predictor.model_copy(update={"expression": part}) for part in _summands(predictor.expression)]
    return (variable for variable in variables if not isinstance(variable.expression, ColumnValue))


def _summands(predictor: Expression) -> Iterator[Expression]:
    """Yield the summands that vary, without their coefficients."""
    is_sum = isinstance(predictor, Call) and predictor.function == "+"
    for summand in predictor.operands if isinstance(predictor, Call) and is_sum else [predictor]:
        match summand:
            case Call(function="*", operands=(Constant(), column)):
                yield column
            case _ if varies(summand):
                yield summand


def may_hide_split(variable: PlanVariable) -> bool:
    """Return whether it is more than the levels of a column, or a smooth function of one."""
    expression = variable.expression
    if isinstance(expression, Bands | Groups):
        return not isinstance(expression.of, ColumnValue)
    return not _is_of_one_column(expression)


def _is_of_one_column(expression: Expression) -> bool:
    """Return whether it is a smooth function of one column, such as log(dose)."""
    return _is_smooth(expression) and sum(isinstance(node, ColumnValue) for node in nodes_of(expression)) == 1


def _is_plain(part: Expression) -> bool:
    """Return whether it is a column, or bends one as log(dose) does. Any other study may have summed these."""
    is_bent = isinstance(part, Call) and part.function in _SMOOTH
    return isinstance(part, ColumnValue) or (is_bent and _is_of_one_column(part))


def _may_be_close(first: Expression, second: Expression) -> bool:
    share_column = not {*columns_of(first)}.isdisjoint(columns_of(second))
    return share_column and first != second and not (_is_of_one_column(first) and _is_of_one_column(second))


def _is_smooth(expression: Expression) -> bool:
    """Return whether it treats all values of its columns alike. Two functions can make a bend, as in sqrt(x^2)."""
    parts = filter(varies, nodes_of(expression))
    functions = [part.function if isinstance(part, Call) else part.node for part in parts]
    bends = [function for function in functions if function not in (*_LINEAR, "column")]
    return len(bends) <= 1 and all(function in _SMOOTH for function in bends)
