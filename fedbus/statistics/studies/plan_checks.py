"""Check the structure of a plan beyond its types. Each site repeats this check on the tree that it receives."""

from __future__ import annotations

import math
import re
from collections.abc import Iterator, Sequence

from fedbus.bus.errors import FedbusError
from fedbus.statistics.studies import limits
from fedbus.statistics.studies.descriptions.counting import group_names
from fedbus.statistics.studies.descriptions.grid import step_count
from fedbus.statistics.studies.expressions import (
    Among,
    Bands,
    Expression,
    Groups,
    SiteIndex,
    columns_of,
    nodes_of,
    operands_of,
)
from fedbus.statistics.studies.models.design import design_width
from fedbus.statistics.studies.plan import (
    BaselineEntry,
    CalibrationEntry,
    CurvesEntry,
    DeclaredColumn,
    Entry,
    PlanTerm,
    PlanVariable,
    Regression,
    SiteEffectsEntry,
    StudyPlan,
    ValidationEntry,
    regression_of,
    variables_of,
)

NAME_PART = re.compile(r"\w[\w-]{0,49}")
"""What an entry's name has between its dots. It becomes part of the names of files."""


class PlanError(FedbusError):
    """An analysis plan has mistakes, or exceeds a limit. Correct the listed places; see [plans](../sites/plans.md)."""

    code = "plan_invalid"


def check_plan(plan: StudyPlan) -> None:
    """Raise PlanError unless the plan is within the limits, and its parts fit each other."""
    variables = [*plan.where, *(variable for entry in plan.entries for variable in variables_of(entry))]
    expressions = [variable.expression for variable in variables]
    # This comes first, because the other checks walk through all expressions.
    checked_size(expressions)
    for fault in _plan_faults(plan, expressions):
        raise PlanError(f"the analysis plan {fault}")
    for entry in plan.entries:
        check_entry(entry)


def check_entry(entry: Entry) -> None:
    """Raise PlanError unless the parts of one analysis fit each other."""
    for fault in _entry_faults(entry):
        raise PlanError(f"{entry.name} {fault}")


def checked_size(expressions: Sequence[Expression], counted: int = 0) -> int:
    """Add the size of some expressions to ``counted``. Raise PlanError as soon as they prove too large or too deep."""
    waiting = [(expression, 1) for expression in expressions]
    while waiting:
        node, depth = waiting.pop()
        counted += 1 + _listed_values(node)
        if depth > limits.MAX_NESTING:
            raise PlanError(f"an expression is nested more than {limits.MAX_NESTING} levels deep")
        if counted > limits.MAX_NODES:
            raise PlanError(f"the plan's expressions have more than {limits.MAX_NODES:,} parts when written out")
        waiting += [(operand, depth + 1) for operand in operands_of(node)]
    return counted


def _listed_values(node: Expression) -> int:
    if isinstance(node, Groups):
        return sum(map(len, node.groups))
    if isinstance(node, Bands):
        return len(node.breaks)
    return len(node.values) if isinstance(node, Among) else 0


def _repeats(names: Sequence[str]) -> bool:
    return len({*names}) < len(names)


def _plan_faults(plan: StudyPlan, expressions: Sequence[Expression]) -> Iterator[str]:
    if not plan.sites or _repeats(plan.sites):
        yield "must name each of its sites once"
    for entry in plan.entries:
        if not all(map(NAME_PART.fullmatch, entry.name.split("."))):
            yield f"has an analysis with the invalid name {entry.name!r}"
    if _repeats([entry.name.casefold() for entry in plan.entries]):
        yield "has two analyses whose names are equal, or differ only in case"
    types = {column.name: column.type for column in plan.columns}
    if len(types) < len(plan.columns):
        yield "declares a column twice"
    for column in plan.columns:
        if not _is_consistent(column):
            yield f"has a contradictory declaration of {column.name!r}"
    read = columns_of(*expressions)
    clusters = [regression.cluster for regression in map(regression_of, plan.entries) if regression]
    for name in (*read, *clusters):
        if name is not None and name not in types:
            yield f"does not declare the column {name!r}"
    for name in read:
        if types.get(name) == "id":
            yield f"computes with the id {name!r}, which can only be a cluster"
    nodes = (node for expression in expressions for node in nodes_of(expression))
    if plan.is_masked and any(isinstance(node, SiteIndex) for node in nodes):
        yield "uses the site as a value, which would show single sites' sums despite secure aggregation"


def _is_consistent(column: DeclaredColumn) -> bool:
    if column.low is not None and column.high is not None and column.low > column.high:
        return False
    return (column.type == "category" or not column.categories) and not _repeats(column.categories)


def _entry_faults(entry: Entry) -> Iterator[str]:
    if any(_repeats(variable.levels) for variable in variables_of(entry)):
        yield "has a factor with two equal levels"
    if isinstance(entry, BaselineEntry | CurvesEntry) and entry.by and not entry.by.levels:
        yield "is divided by a variable without levels"
    if isinstance(entry, BaselineEntry | CurvesEntry) and (problem := size_problem(entry)):
        yield f"is too large: {problem}"
    if isinstance(entry, CurvesEntry) and (entry.time.levels or not _may_be_binary(entry.event)):
        yield "needs a number as its time, and an event with two values"
    if isinstance(entry, SiteEffectsEntry) and entry.term >= len(entry.regression.terms):
        yield "compares a term that its formula lacks"
    if isinstance(entry, ValidationEntry | CalibrationEntry):
        inputs = [variable for term in entry.regression.terms for variable in term.variables]
        if len(inputs) != 1 or inputs[0].levels or entry.regression.has_site_intercepts:
            yield "must have a linear predictor as its only term"
    if isinstance(entry, CalibrationEntry) and entry.regression.family != "binomial":
        yield "needs the family binomial"
    if regression := regression_of(entry):
        yield from _family_faults(regression)
        yield from _term_faults(regression.terms)


def _may_be_binary(variable: PlanVariable) -> bool:
    return len(variable.levels) in (0, 2)


def _family_faults(regression: Regression) -> Iterator[str]:
    if regression.family == "cox":
        if not (regression.event and _may_be_binary(regression.event) and regression.terms):
            yield "needs a term, and an event with two values"
    elif regression.event or regression.strata:
        yield "has an event or strata, which only Cox's model takes"
    fits_family = (
        _may_be_binary(regression.outcome) if regression.family == "binomial" else not regression.outcome.levels
    )
    if not fits_family:
        yield f"has an outcome that does not fit the family {regression.family}"
    if regression.offset and regression.offset.levels:
        yield "has a factor as its offset"
    if not 0 < math.prod(len(factor.levels) for factor in regression.strata) <= limits.MAX_LEVELS:
        yield f"needs factors as its strata, with at most {limits.MAX_LEVELS} combinations"


def _term_faults(terms: Sequence[PlanTerm]) -> Iterator[str]:
    for term in terms:
        factors = {index for index, variable in enumerate(term.variables) if variable.levels}
        if not factors.issuperset(term.with_reference):
            yield "asks for the reference of a variable that is not a factor"
        if not design_width([term]):
            yield "has a factor with only one level"
    if design_width(terms) > limits.MAX_MODEL_COEFFICIENTS:
        yield f"has more than {limits.MAX_MODEL_COEFFICIENTS} coefficients"


def size_problem(entry: BaselineEntry | CurvesEntry) -> str:
    """Return the limit that an entry exceeds with what to do, or an empty text. It computes nothing of that size."""
    groups = len(group_names(entry.by))
    if not 1 <= groups <= limits.MAX_GROUPS:
        return f"the groups need a factor with at most {limits.MAX_GROUPS} levels; merge categories, or use cut()"
    if isinstance(entry, CurvesEntry):
        most = limits.MAX_CURVE_STEPS // groups
        if step_count(entry) > most:
            return f"each of these curves can have at most {most:,} steps; raise 'every', or lower 'until'"
        return ""
    counts = groups * sum(len(variable.levels) for variable in entry.variables)
    means = groups * sum(not variable.levels for variable in entry.variables)
    if counts > limits.MAX_BASELINE_COUNTS or means > limits.MAX_BASELINE_MEANS:
        return (
            f"the table can have at most {limits.MAX_BASELINE_COUNTS:,} counts of levels and "
            f"{limits.MAX_BASELINE_MEANS:,} means; leave out columns, or merge categories"
        )
    return ""
