"""Put a plan's expressions into words. The coordinator's own texts, labels and levels could say anything else."""

from __future__ import annotations

import re
from collections.abc import Iterable
from datetime import date, timedelta
from itertools import pairwise
from typing import Any

from pydantic import BaseModel

from fedbus.data.wording import short
from fedbus.statistics.studies.expressions import (
    Among,
    Bands,
    Call,
    ColumnValue,
    Constant,
    Expression,
    Groups,
    Missing,
    SiteIndex,
    is_condition,
)
from fedbus.statistics.studies.limits import MAX_NAME, MAX_TEXT
from fedbus.statistics.studies.plan import DeclaredColumn, PlanVariable, StudyPlan

_COMPARISONS = {"==": "is", "!=": "is not", "<": "is below", "<=": "is at most", ">": "is above", ">=": "is at least"}
_CONNECTIVES = {"&": "and", "|": "or"}
_ARITHMETIC = ("+", "-", "*", "/", "^")
_PLAIN_NAME = re.compile(r"[A-Za-z][\w.]*", re.ASCII)
_FIRST_DAY = date(1970, 1, 1)
_MOST_DAYS = 700_000
"""Python's dates end a little further before 1970."""


def name_in_words(name: str) -> str:
    """Quote a name unless it is a single word, so that it cannot pose as a part of the sentence."""
    return name if _PLAIN_NAME.fullmatch(name) else repr(name)


def number_in_words(number: float) -> str:
    """Return all digits of a number. A rounded threshold could select other rows."""
    return repr(float(number)).removesuffix(".0")


def cell_in_words(value: float, column: DeclaredColumn) -> str:
    """Return the category, answer, date or number for which a value stands."""
    if column.type == "category" and value in range(len(column.categories)):
        return repr(column.categories[int(value)])
    if column.type == "yes-no" and value in (0, 1):
        return "yes" if value else "no"
    if column.type == "date" and value % 1 == 0 and abs(value) < _MOST_DAYS:
        return str(_FIRST_DAY + timedelta(days=value))
    return number_in_words(value)


class PlainWords:
    """Words the expressions of one plan."""

    def __init__(self, plan: StudyPlan) -> None:
        self._plan = plan
        self._columns = {column.name: column for column in plan.columns}

    def reworded_plan(self) -> StudyPlan:
        """Return the plan with the site's own words in each variable."""
        plan: StudyPlan = self._reworded(self._plan)
        return plan

    def _reworded(self, part: Any) -> Any:
        if isinstance(part, PlanVariable):
            text = short(self.operand(part.expression), MAX_TEXT)
            levels = (short(self._value(level, part.expression), MAX_NAME) for level in range(len(part.levels)))
            bare_levels = tuple(level.replace("'", "") for level in levels)
            return part.model_copy(update={"text": text, "label": text, "levels": bare_levels})
        if isinstance(part, BaseModel):
            return part.model_copy(update={name: self._reworded(value) for name, value in part})
        return tuple(map(self._reworded, part)) if isinstance(part, tuple) else part

    def of(self, expression: Expression) -> str:
        """Return an expression in words."""
        match expression:
            case Constant():
                return number_in_words(expression.value)
            case Missing():
                return "a missing value"
            case ColumnValue():
                return name_in_words(expression.name)
            case SiteIndex():
                return "the site"
            case Call():
                return self._call(expression)
            case Among():
                return f"{self.operand(expression.of)} is {self._any_of(expression.values, expression.of)}"
            case Groups():
                groups = " / ".join(self._any_of(group, expression.of) for group in expression.groups)
                return f"{self.operand(expression.of)} in the groups {groups}"
            case Bands():
                return f"{self.operand(expression.of)} in the bands {' / '.join(self._bands(expression))}"

    def operand(self, expression: Expression) -> str:
        """Return an expression in words, and in brackets if it has several parts."""
        is_compound = isinstance(expression, Among | Groups | Bands)
        if isinstance(expression, Call):
            is_compound = is_condition(expression) or expression.function in (*_ARITHMETIC, "ifelse")
        return f"({self.of(expression)})" if is_compound else self.of(expression)

    def _call(self, call: Call) -> str:
        function = call.function
        first = call.operands[0]
        last = call.operands[-1]
        if function in _COMPARISONS:
            return f"{self._compared(first, last)} {_COMPARISONS[function]} {self._compared(last, first)}"
        if function in _ARITHMETIC or function in _CONNECTIVES:
            return f" {_CONNECTIVES.get(function, function)} ".join(map(self.operand, call.operands))
        if function == "is.na":
            return f"{self.operand(first)} is missing"
        if function == "!" and isinstance(first, Call) and first.function == "is.na":
            return f"{self.operand(first.operands[0])} is known"
        if function == "!":
            return f"not {self.operand(first)}"
        if function == "ifelse":
            return "if {} then {} else {}".format(*map(self.operand, call.operands))
        return f"{function}({', '.join(map(self.of, call.operands))})"

    def _compared(self, side: Expression, other: Expression) -> str:
        return self._value(side.value, other) if isinstance(side, Constant) else self.operand(side)

    def _any_of(self, values: Iterable[float], of: Expression) -> str:
        if isinstance(of, Groups) and isinstance(of.of, Groups):
            # Spelling out groups of groups would multiply the length with each nesting.
            return " or ".join(f"group {number_in_words(value + 1)}" for value in values)
        return " or ".join(self._value(value, of) for value in dict.fromkeys(values))

    def _value(self, value: float, of: Expression) -> str:
        """Return what one value of an expression stands for."""
        match of:
            case ColumnValue():
                return cell_in_words(value, self._columns[of.name])
            case SiteIndex() if value in range(len(self._plan.sites)):
                return repr(self._plan.sites[int(value)])
            case Groups() if value in range(len(of.groups)):
                return self._any_of(of.groups[int(value)], of.of)
            case Bands() if value in range(len(of.breaks) - 1):
                return self._bands(of)[int(value)]
        if is_condition(of) and value in (0, 1):
            return "true" if value else "false"
        return number_in_words(value)

    def _bands(self, bands: Bands) -> list[str]:
        def limit(value: float) -> str:
            return self._value(value, bands.of) if isinstance(bands.of, ColumnValue) else number_in_words(value)

        texts = []
        for low, high in pairwise(bands.breaks):
            has_low = not bands.is_right_closed or (bands.includes_ends and low == bands.breaks[0])
            has_high = bands.is_right_closed or (bands.includes_ends and high == bands.breaks[-1])
            ends = []
            if low is not None:
                ends += ["from" if has_low else "above", limit(low)]
            if high is not None:
                ends += ["up to" if has_high else "below", limit(high)]
            texts.append(" ".join(ends) or "any")
        return texts
