"""``fedbus run list``: print a row for each run of the bus, with its status and its result."""

from __future__ import annotations

import asyncio
from datetime import datetime
from typing import Annotated

import typer
from rich.table import Table

from fedbus.agents.core.views.chance import NO_CLEAR_CHANGE
from fedbus.agents.core.views.metric import list_heading
from fedbus.bus.errors import NoStreamsError
from fedbus.cli.shared.console import console
from fedbus.cli.shared.listed_runs import ListedRun, read_summaries, result_note
from fedbus.cli.shared.token_options import for_researchers
from fedbus.result_tables.terminal import plain_table

FULL_WIDTH = 79
"""Columns that a terminal needs for the result's round and the time of day, without wrapping the names of runs."""
_OTHER_WIDTH = 65
"""Width of the columns before that round, with a name that fedbus has chosen."""


@for_researchers
def run_list(
    open_only: Annotated[bool, typer.Option("--open", help="List only unfinished runs.")] = False,
) -> None:
    """List the runs of this bus, oldest first."""
    try:
        summaries = asyncio.run(read_summaries("*"))
    except NoStreamsError:
        # fedbus has not used this broker yet.
        summaries = []
    if open_only:
        summaries = [summary for summary in summaries if not summary.finished]
    console.print(_runs_table(summaries) if summaries else "no runs; start one with: fedbus run start")


def _runs_table(summaries: list[ListedRun]) -> Table:
    """Return the list. It has columns for ε and for the result's round only if some run fills them."""
    is_wide = console.width >= FULL_WIDTH
    heading = list_heading(summary.started.config.kind for summary in summaries)
    columns = {
        "run": [summary.started.run for summary in summaries],
        "started": [short_date(summary.time, is_wide) for summary in summaries],
        "status": [summary.status for summary in summaries],
        "rounds": [summary.of_rounds(summary.models) for summary in summaries],
        heading: [summary.quality for summary in summaries],
    }
    sides = "<<<>>"
    epsilons = [summary.spent for summary in summaries]
    if any(epsilons):
        columns["ε"] = epsilons
        sides += ">"
    notes = [result_note(summary) for summary in summaries]
    if is_wide and any(notes):
        columns["model"] = notes
        sides += "<"
    table = plain_table(list(columns), sides=sides, padding=(0, 1, 0, 0))
    # A long note wraps, so that the names of runs stay whole.
    for column in table.columns:
        if column.header == "model":
            column.max_width = max(len(NO_CLEAR_CHANGE), console.width - _OTHER_WIDTH)
    for row in zip(*columns.values(), strict=True):
        table.add_row(*row)
    return table


def short_date(time: datetime, with_time: bool) -> str:
    """Return the local date without the year, such as ``12-21 18:03``. For another year, return ``2025-12-21``."""
    local = time.astimezone()
    if local.year != datetime.now().year:
        return f"{local:%Y-%m-%d}"
    return f"{local:%m-%d %H:%M}" if with_time else f"{local:%m-%d}"
