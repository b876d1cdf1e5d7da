"""Read the arguments that are the same for all rows, such as ``c(0, 60, Inf)``, ``1:3`` and ``FALSE``."""

from __future__ import annotations

import math
from collections.abc import Sequence

import numpy as np

from fedbus.data.wording import short
from fedbus.statistics.plans.mistakes import MistakeError
from fedbus.statistics.plans.syntax import Node
from fedbus.statistics.plans.values import Code, code_text
from fedbus.statistics.studies.limits import MAX_LISTED_VALUES

_WORDS = {"TRUE": 1.0, "T": 1.0, "FALSE": 0.0, "F": 0.0, "Inf": math.inf}
_ARITHMETIC: dict[str, np.ufunc] = {"+": np.add, "-": np.subtract, "*": np.multiply, "/": np.divide, "^": np.power}
_ROUNDING = 1e-10
"""Share of a step by which a sequence may miss its end, as in R."""
_TOO_LONG = f"a list can have 1 to {MAX_LISTED_VALUES:,} values"


def codes_in(node: Node) -> Sequence[Code]:
    """Return the numbers or texts of a list. A single one counts as a list."""
    if node.kind == "brackets":
        return codes_in(node.operands[0])
    if node.calls("c"):
        if any(node.tags):
            raise MistakeError("the values of a list cannot have names; delete them", node.place)
        codes = [code for operand in node.operands for code in codes_in(operand)]
        if not 0 < len(codes) <= MAX_LISTED_VALUES:
            raise MistakeError(_TOO_LONG, node.place)
        return codes
    if node.calls("seq"):
        arguments = node.arguments("from", "to", optional=["by"])
        return _sequence(arguments["from"], arguments["to"], arguments.get("by"))
    if node.joins(":") and len(node.operands) == 2:
        return _sequence(*node.operands)
    return [node.word if node.kind == "text" else number_at(node)]


def numbers_at(node: Node) -> list[float]:
    """Return the values of a list that must have only numbers."""
    try:
        return [float(code) for code in codes_in(node)]
    except ValueError:
        raise MistakeError("this list must have numbers, and no words", node.place) from None


def number_at(node: Node) -> float:
    """Return a literal number, or the result of arithmetic on such numbers."""
    if node.kind == "number":
        return float(node.word)
    if node.text in _WORDS:
        return _WORDS[node.text]
    if node.kind in ("brackets", "prefix") and node.word != "!":
        number = number_at(node.operands[0])
        return -number if node.word == "-" else number
    if node.joins(*_ARITHMETIC):
        number = number_at(node.operands[0])
        with np.errstate(all="ignore"):
            for operator, operand in node.tagged[1:]:
                number = float(_ARITHMETIC[operator](number, number_at(operand)))
        if math.isfinite(number):
            return number
    advice = "test for it with is.na()" if node.text == "NA" else "write numbers out, and put words into quotes"
    raise MistakeError(f"{short(node.text)} is not a fixed value that fits here; {advice}", node.place)


def is_switched_on(node: Node | None, *, default: bool) -> bool:
    """Return an optional argument that is TRUE or FALSE."""
    if node is None:
        return default
    if node.text not in ("TRUE", "T", "FALSE", "F"):
        raise MistakeError("this must be TRUE or FALSE", node.place)
    return bool(number_at(node))


def _sequence(start: Node, end: Node, by: Node | None = None) -> list[float]:
    first = number_at(start)
    distance = number_at(end) - first
    step = number_at(by) if by else math.copysign(1, distance)
    if not (0 < abs(step) < math.inf and 0 <= distance / step < MAX_LISTED_VALUES):
        raise MistakeError(_TOO_LONG, start.place)
    steps = int(distance / step + _ROUNDING)
    # Without rounding, three steps of 0.1 would miss a cell with 0.3.
    return [float(code_text(first + index * step)) for index in range(steps + 1)]
