"""Find the parts of an expression that divide the rows.

``ifelse(age == 97, 0, load)`` varies in all rows, yet beside ``load`` its sum gives one patient's value. So each
condition inside an expression is a *split* of the rows. So are the choices of ``pmin``, ``pmax``, ``abs`` and
``floor``. A split *decides* in the rows where its other side would change the expression's value.

A part is *summed* if its value goes into a sum by arithmetic alone. Any other part only selects rows or levels, so
``factor(pmin(stage, 3))`` may merge a rare stage. The expression alone decides which parts are yielded.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import NamedTuple

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.data.sites.sums import number_in
from fedbus.statistics.studies.expressions import (
    FUNCTIONS,
    Bands,
    Call,
    ColumnValue,
    Constant,
    Expression,
    Frame,
    Groups,
    Mask,
    SiteIndex,
    are_true,
    is_condition,
    nodes_of,
    operands_of,
    values_from,
    values_of,
)
from fedbus.statistics.studies.plan import DeclaredColumn


class Side(NamedTuple):
    """The rows on one side of a split. ``words`` follow the split's ``node`` in a sentence."""

    node: Expression
    words: str
    rows: Mask
    decides: Mask


class Branches(NamedTuple):
    """The two sides of a split that switches between numbers. Their sums can be told apart."""

    reached: Mask
    holds: Mask
    decides: Mask


class Operand(NamedTuple):
    """A summed number. If it ``is_combined`` with another, it could act as a condition, as ``0^abs(age - 97)`` does."""

    node: Expression
    values: Floats
    reached: Mask
    is_combined: bool


Piece = Side | Branches | Operand


@dataclass(frozen=True)
class Place:
    """Where a part of an expression stands.

    Attributes:
        reached: the rows for which the conditions around it choose it.
        changes: returns the rows in which the whole would change, if the part had these values.
        is_test: whether the part is read as true or false.
        is_combined: whether it is the operand of a calculation with another value that varies.
        is_switch: whether it chooses or multiplies such a value.
    """

    reached: Mask
    changes: Callable[[Floats], Mask]
    is_summed: bool = False
    is_test: bool = False
    is_combined: bool = False
    is_switch: bool = False


def are_different(first: Floats, second: Floats) -> Mask:
    """Return where two values differ. Two missing ones do not."""
    return np.asarray((first != second) & ~(np.isnan(first) & np.isnan(second)))


def varies(expression: Expression) -> bool:
    """Return whether an expression can differ between two rows of a study."""
    return any(isinstance(node, ColumnValue | SiteIndex) for node in nodes_of(expression))


class Splitter:
    """Finds the splits and the summed parts of expressions, with the rows of one site that each concerns."""

    def __init__(self, frame: Frame, columns: Mapping[str, DeclaredColumn]) -> None:
        self._frame = frame
        self._columns = columns

    def pieces(self, node: Expression, place: Place) -> Iterator[Piece]:
        """Yield the pieces of an expression and of all that it contains, the outer ones first."""
        if not varies(node):
            return
        operands = [values_of(operand, self._frame) for operand in operands_of(node)]
        values = values_from(node, operands, self._frame)
        if place.is_test or is_condition(node):
            holds = are_true(values)
            decides = place.reached & place.changes(np.where(holds, 0.0, 1.0))
            if place.is_switch:
                yield Branches(place.reached, holds, decides)
            # Rows whose number stays the same hide nobody in a sum.
            place = replace(place, reached=decides if place.is_summed else place.reached, is_summed=False)
            yield Side(node, "holds for", place.reached & holds, decides)
            yield Side(node, "fails for", place.reached & ~holds, decides)
        elif place.is_summed:
            yield Operand(node, values, place.reached, place.is_combined)
            if isinstance(node, Call):
                yield from _choices(node, operands, values, place)
        if not self._only_recodes(node, place):
            for index, operand in enumerate(operands_of(node)):
                yield from self.pieces(operand, self._place_of(index, node, operands, place))

    def _place_of(self, index: int, node: Expression, operands: list[Floats], outer: Place) -> Place:
        def changes(values: Floats) -> Mask:
            return outer.changes(values_from(node, [*operands[:index], values, *operands[index + 1 :]], self._frame))

        if not isinstance(node, Call):
            return Place(outer.reached, changes)
        others = (other for position, other in enumerate(node.operands) if position != index)
        is_combined = outer.is_summed and any(map(varies, others))
        if node.function == "ifelse" and index == 0:
            return Place(outer.reached, changes, outer.is_summed, is_test=True, is_switch=is_combined)
        if node.function == "ifelse":
            is_chosen = are_true(operands[0]) == (index == 1)
            return Place(outer.reached & is_chosen, changes, outer.is_summed, is_switch=outer.is_switch)
        if node.function in ("&", "|", "!"):
            return Place(outer.reached, changes, is_test=True)
        multiplies = is_combined and node.function in ("*", "/", "^")
        is_switch = multiplies or (outer.is_summed and outer.is_switch)
        return Place(outer.reached, changes, outer.is_summed, is_combined=is_combined, is_switch=is_switch)

    def _only_recodes(self, node: Expression, place: Place) -> bool:
        """Return whether it merges the levels of a factor, or reads them as their codes. Plans spell both with ==."""
        match node:
            case Call(function="|"):
                return self._factor_in(node.operands) is not None
            case Call(function="+"):
                products = [*filter(None, map(_weighted, node.operands))]
                factor = self._factor_in([test for _, test in products])
                if factor is None or len(products) < len(node.operands):
                    return False
                return not place.is_summed or self._are_codes(factor, products)
        return False

    def _factor_in(self, tests: tuple[Expression, ...] | list[Expression]) -> Expression | None:
        """Return the factor whose levels these conditions name, if it has no conditions itself."""
        factors = {_compared(test) for test in tests}
        if len(factors) != 1:
            return None
        (factor,) = factors
        if isinstance(factor, Groups | Bands):
            return factor if isinstance(factor.of, ColumnValue) else None
        is_category = isinstance(factor, ColumnValue) and self._columns[factor.name].categories
        return factor if is_category else None

    def _are_codes(self, factor: Expression, products: list[tuple[float, Expression]]) -> bool:
        if not isinstance(factor, ColumnValue):
            return False
        codes = enumerate(map(number_in, self._columns[factor.name].categories))
        own = {(code, Call(function="==", operands=(factor, Constant(value=index)))) for index, code in codes}
        return len(products) == len(own) and {*products} == own


def _weighted(summand: Expression) -> tuple[float, Expression] | None:
    match summand:
        case Call(function="*", operands=(Constant(value=weight), test)):
            return weight, test
    return None


def _compared(test: Expression) -> Expression | None:
    match test:
        case Call(function="==", operands=(factor, Constant())):
            return factor
    return None


def _choices(node: Call, operands: list[Floats], values: Floats, place: Place) -> Iterator[Side | Branches]:
    """Yield the splits of the functions that treat some rows differently."""
    if node.function == "floor":
        # Only the rounded rows can stand out. The others have the value that they would have anyway.
        decides = place.reached & place.changes(operands[0])
        yield Side(node, "rounds the value of", decides, decides)
    elif node.function == "abs":
        decides = place.reached & place.changes(-values)
        is_negative = operands[0] < 0
        yield Side(node, "changes the sign for", decides & is_negative, decides)
        yield Side(node, "keeps the sign for", decides & ~is_negative, decides)
        yield Branches(place.reached, is_negative, decides)
    elif node.function in ("pmin", "pmax") and len(operands) > 1:
        for index, operand in enumerate(operands):
            of_others = FUNCTIONS[node.function].compute(*operands[:index], *operands[index + 1 :])
            wins = place.reached & place.changes(of_others)
            loses = place.reached & place.changes(operand)
            yield Side(node, f"takes its argument {index + 1} for", wins, wins)
            # With two arguments, the second has the same two sides as the first.
            if index == 0 or len(operands) > 2:
                yield Branches(place.reached, wins, wins | loses)
