"""List a study's plan, so that readers can repeat it: its criteria, its analyses, and how sites read each column."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from datetime import date, timedelta

from fedbus.statistics.paper.blocks import Grid, Row, Table
from fedbus.statistics.paper.entries import criteria_text
from fedbus.statistics.studies.expressions import Groups
from fedbus.statistics.studies.models.design import term_name
from fedbus.statistics.studies.plan import (
    BaselineEntry,
    CurvesEntry,
    DeclaredColumn,
    Entry,
    FlowEntry,
    PlanVariable,
    SiteEffectsEntry,
    ValidationEntry,
    variables_of,
)
from fedbus.statistics.studies.results import StudyResult


def plan_table(study: StudyResult) -> Table:
    """Return the plan, including its refused analyses."""
    plan = study.plan
    analyses = [Row("All analyses", [f"where {criteria_text(plan.where)}"])] if plan.where else []
    refused = study.refused
    for entry in plan.entries:
        name = f"{entry.name} (refused)" if entry.name in refused else entry.name
        analyses.append(Row(name, ["; ".join(_definition(entry))]))
    variables = {variable.text: variable for entry in plan.entries for variable in variables_of(entry)}
    columns = []
    for column in plan.columns:
        variable = variables.get(column.name)
        label = variable.label if variable else column.name
        name = column.name if label == column.name else f"{column.name} ({label})"
        columns.append(Row(name, ["; ".join(_declaration(column, variable))]))
    given = []
    for entry in plan.entries:
        if isinstance(entry, ValidationEntry) and entry.coefficients:
            given.append(Row(entry.name, kind="heading"))
            given += [Row(name, [_as_typed(value)], "level") for name, value in entry.coefficients]
    grids = [
        Grid(["Analysis", "Definition"], analyses, has_texts=True),
        Grid(["Given coefficient", "Value"], given, has_texts=True),
        Grid(["Variable", "Value"], [Row(name, [value]) for name, value in plan.derived], has_texts=True),
        Grid(["Column", "Read as"], columns, has_texts=True),
    ]
    return Table("Appendix. The analysis plan", "", grids, f"Sites: {', '.join(plan.sites)}.")


def _definition(entry: Entry) -> Iterator[str]:
    match entry:
        case FlowEntry():
            yield "the rows after each criterion"
        case BaselineEntry():
            yield ", ".join(variable.text for variable in entry.variables)
            if entry.by:
                yield f"by {entry.by.text}"
        case CurvesEntry():
            yield f"Surv({entry.time.text}, {entry.event.text}) ~ {entry.by.text if entry.by else 1}"
            yield f"every {_as_typed(entry.every)}"
            if entry.until:
                yield f"until {_as_typed(entry.until)}"
        case _:
            yield entry.regression.text
            yield entry.regression.family
            if entry.regression.cluster:
                yield f"clustered by {entry.regression.cluster}"
            if isinstance(entry, SiteEffectsEntry):
                yield f"{term_name(entry.regression.terms[entry.term])} at each site"
    if entry.where:
        yield f"where {criteria_text(entry.where)}"


def _declaration(column: DeclaredColumn, variable: PlanVariable | None) -> Iterator[str]:
    categories = ", ".join(_named_categories(column, variable))
    yield f"{column.type}: {categories}" if categories else column.type
    if column.unit:
        yield f"in {column.unit}"
    for words, limit in (("at least", column.low), ("at most", column.high)):
        if limit is not None:
            yield f"{words} {_date_text(limit) if column.type == 'date' else _as_typed(limit)}"
    if column.missing:
        yield f"missing if {', '.join(map(_as_typed, column.missing))}"
    if column.misfits == "missing":
        yield "cells that do not fit count as missing"


def _named_categories(column: DeclaredColumn, variable: PlanVariable | None) -> Iterator[str]:
    """Yield each category, with the name that the paper gives it if that is another."""
    categories = ("no", "yes") if column.type == "yes-no" else column.categories
    names: dict[float, str] = dict(enumerate(variable.levels)) if variable else {}
    if variable and isinstance(variable.expression, Groups):
        groups = zip(variable.levels, variable.expression.groups, strict=False)
        names = {index: name for name, group in groups for index in group}
    for index, category in enumerate(categories):
        name = names.get(index, category)
        yield category if name == category else f"{category} = {name}"


def _as_typed(value: float | str) -> str:
    return value if isinstance(value, str) else str(value).removesuffix(".0")


def _date_text(days: float) -> str:
    with contextlib.suppress(OverflowError):
        return str(date(1970, 1, 1) + timedelta(days))
    return f"day {_as_typed(days)}"
