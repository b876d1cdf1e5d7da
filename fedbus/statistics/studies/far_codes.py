"""Decide whether an analysis would compute with a number that seems to be a code for a missing value.

This depends only on the plan and the code. A verdict from the rows could tell which of them have the code.
"""

from __future__ import annotations

import numpy as np

from fedbus.statistics.studies.expressions import (
    ColumnValue,
    Expression,
    Frame,
    Groups,
    SiteIndex,
    columns_of,
    nodes_of,
    operands_of,
    values_of,
)
from fedbus.statistics.studies.plan import Entry, StudyPlan, variables_of


def takes_for_value(entry: Entry, plan: StudyPlan, column: str, code: float) -> bool:
    """Return false if a criterion excludes the code, or if each use makes it a missing value or a level of its own."""
    for criterion in (*plan.where, *entry.where):
        value = _value_at(criterion.expression, column, code)
        if value == 0 or (np.isnan(value) and _has_only(criterion.expression, column)):
            return False
    variables = (*plan.where, *variables_of(entry))
    return any(_computes_with(variable.expression, column, code) for variable in variables)


def _computes_with(expression: Expression, column: str, code: float) -> bool:
    if isinstance(expression, ColumnValue):
        return expression.name == column
    if isinstance(expression, Groups) and isinstance(expression.of, ColumnValue):
        return False
    if _has_only(expression, column) and np.isnan(_value_at(expression, column, code)):
        return False
    return any(_computes_with(operand, column, code) for operand in operands_of(expression))


def _has_only(expression: Expression, column: str) -> bool:
    return [*columns_of(expression)] == [column]


def _value_at(expression: Expression, column: str, code: float) -> float:
    """Return the value in a row that has the code and nothing else. It is infinite if the code does not decide it."""
    names = columns_of(expression)
    if column not in names or any(isinstance(node, SiteIndex) for node in nodes_of(expression)):
        return np.inf
    # An unfit value stays unfit, unless another operand of "and" or "or" decides.
    row = {name: np.array([code if name == column else np.inf]) for name in names}
    return float(values_of(expression, Frame(row, rows=1, site=0))[0])
