"""Make the blocks that describe the patients: the flow diagram, their table, and survival curves."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from itertools import groupby

from fedbus.result_tables.text import NONE
from fedbus.statistics.estimate_text import decimals_for, with_decimals
from fedbus.statistics.paper.blocks import Block, Figure, Grid, Row, Table
from fedbus.statistics.paper.entries import finished, sentences, size_text, subgroup_text
from fedbus.statistics.paper.figures.flow import draw_flow
from fedbus.statistics.paper.figures.survival import draw_curves, survival_ticks
from fedbus.statistics.paper.medians import medians_tables
from fedbus.statistics.studies.plan import BaselineEntry, CurvesEntry, FlowEntry
from fedbus.statistics.studies.results import StudyResult
from fedbus.statistics.studies.results.descriptions import (
    BaselineCell,
    BaselineLine,
    BaselineResult,
    CurvesResult,
    FlowResult,
)

_GROUPS_ACROSS = 6
"""More columns do not fit across a printed page."""
_LEAST_PERCENT = 0.1


def description_blocks(study: StudyResult) -> Iterator[Block]:
    """Yield the blocks in the order of a paper."""
    for _, flow in finished(study, FlowEntry, FlowResult):
        draw = partial(draw_flow, flow, len(study.plan.sites))
        lead = "Each box has the rows that meet its criterion and all those above it."
        yield Figure("Selection of the rows", lead, draw, sentences(*flow.notes))
    for baseline in finished(study, BaselineEntry, BaselineResult):
        yield _baseline_table(*baseline, study.minimum)
    for curves in finished(study, CurvesEntry, CurvesResult):
        yield _curves_figure(*curves)
        yield from medians_tables(*curves)


def _baseline_table(entry: BaselineEntry, result: BaselineResult, minimum: int) -> Table:
    rows = list(_baseline_rows(result, minimum))
    grids = []
    for first in range(0, len(result.groups), _GROUPS_ACROSS):
        shown = slice(first, first + _GROUPS_ACROSS)
        parts = [row._replace(cells=row.cells[shown]) for row in rows]
        grids.append(Grid(["Characteristic", *result.groups[shown]], parts))
    title = f"Characteristics by {entry.by.label}" if entry.by else "Characteristics"
    return Table(entry.label or title, subgroup_text(entry), grids, sentences(*result.notes))


def _baseline_rows(result: BaselineResult, minimum: int) -> Iterator[Row]:
    for _, lines in groupby(result.lines, lambda line: line.variable):
        for index, line in enumerate(lines):
            counts = [_count_text(cell, minimum) for cell in line.cells]
            if line.kind == "rows":
                yield Row("Rows", counts)
            elif line.kind == "number":
                yield Row(f"{line.label}, mean (SD)", list(_mean_texts(line)))
            else:
                if index == 0:
                    yield Row(f"{line.label}, n (%)", kind="heading")
                yield Row("Missing" if line.kind == "missing" else line.level, counts, "level")


def _count_text(cell: BaselineCell, minimum: int) -> str:
    hidden = f"< {minimum}" if cell.is_small else "hidden"
    count = hidden if cell.rows is None else f"{cell.rows:,}"
    if cell.percent is None:
        return count
    percent = f"<{_LEAST_PERCENT}" if 0 < cell.percent < _LEAST_PERCENT else _rounded(cell.percent, 1, cell)
    return f"{count} ({percent}%)"


def _rounded(value: float, decimals: int, cell: BaselineCell) -> str:
    """Show no more decimals than a cell has kept."""
    kept = decimals if cell.decimals is None else max(0, cell.decimals)
    return with_decimals(value, min(decimals, kept))


def _mean_texts(line: BaselineLine) -> Iterator[str]:
    """Yield means and deviations, all with the decimals that suit the largest deviation."""
    decimals = decimals_for(max(cell.deviation or 0 for cell in line.cells))
    for cell in line.cells:
        if cell.mean is None:
            yield NONE if cell.rows == 0 else "hidden"
        else:
            deviation = NONE if cell.deviation is None else _rounded(cell.deviation, decimals, cell)
            yield f"{_rounded(cell.mean, decimals, cell)} ({deviation})"


def _curves_figure(entry: CurvesEntry, result: CurvesResult) -> Figure:
    estimator = "Kaplan-Meier" if result.is_kaplan_meier else "Life-table"
    rows = sum(curve.rows for curve in result.curves)
    events = sum(curve.events for curve in result.curves)
    lead = sentences(
        f"{estimator} estimates with pointwise 95% confidence bands",
        f"Event: {entry.event.label}",
        subgroup_text(entry),
        size_text(rows, events, result.incomplete),
        "The vertical axis does not begin at 0" if min(survival_ticks(result)) > 0 else "",
    )
    title = f"Survival by {entry.by.label}" if entry.by else "Survival"
    return Figure(entry.label or title, lead, partial(draw_curves, result, entry.time.label), sentences(*result.notes))
