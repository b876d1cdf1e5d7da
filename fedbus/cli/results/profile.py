"""``fedbus profile``: show how long each step of a round took, and the CPU time of each agent."""

from __future__ import annotations

import json
from dataclasses import asdict
from typing import Annotated

import typer
from rich.bar import Bar
from rich.table import Table

from fedbus.bus.errors import FedbusError
from fedbus.cli.shared.async_commands import asynchronous
from fedbus.cli.shared.console import console
from fedbus.cli.shared.run_source import RunOrRecording, opened_run
from fedbus.data.wording import number_of
from fedbus.runs.lookup import events_so_far
from fedbus.runs.views.round import RoundView, seconds_between
from fedbus.runs.views.round_profile import Profile, newest_complete, profile_of
from fedbus.runs.views.run import RunView

MIN_BAR = 1 / 200
"""Smallest length of a bar, as a fraction of the column, so that short steps are visible too."""


class RoundUnknownError(FedbusError):
    """The run has no such round yet. `fedbus watch RUN` shows its rounds."""

    code = "round_unknown"


@asynchronous
async def profile(
    run: RunOrRecording,
    number: Annotated[
        int | None,
        typer.Option(
            "--round", min=1, help="Number of the round. Default: the newest complete one, or else the newest."
        ),
    ] = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print one JSON object, with times in seconds.")] = False,
) -> None:
    """Show how long each step of a round took, and the CPU time of each agent."""
    async with opened_run(run, command="profile") as source:
        events = await events_so_far(source.bus, source.started.run)
    view = RunView.of(events)
    chosen = number or newest_complete(view) or max(view.rounds, default=None)
    if chosen is None:
        raise RoundUnknownError(f"{view.run} has no round yet", hint=f"fedbus round start {view.run} starts the first")
    if chosen not in view.rounds:
        raise RoundUnknownError(
            f"{view.run} has no round {chosen}", hint=f"it has {number_of(len(view.rounds), 'rounds', commas=False)}"
        )
    profiled = profile_of(events, view, chosen)
    if as_json:
        typer.echo(json.dumps(asdict(profiled)))
        return
    updates = number_of(profiled.tasks, "updates")
    if (without_model := why_no_model(view.rounds[chosen])) is None:
        took = f"{_seconds(profiled.seconds)} s"
        if view.has.evaluations:
            took += " including evaluation"
        console.print(f"{view.run}, round {chosen}: {took}, {updates}")
    else:
        console.print(f"{view.run}, round {chosen}: {without_model}", soft_wrap=True)
    console.print(_waterfall(profiled))
    # Each event states the CPU time that its agent used since its previous event, also for other runs.
    cpu_times = ", ".join(f"{agent} {spent:.2f} s" for agent, spent in profiled.cpu_s.items())
    console.print(f"CPU time: {cpu_times or 'not recorded'}", soft_wrap=True)


def why_no_model(view: RoundView) -> str | None:
    """Return why a round has no model: its state, or the reason for its failure. Return ``None`` if it has a model."""
    if view.published_at is not None:
        return None
    if view.rules.failed is not None:
        took_s = seconds_between(view.started_at or view.planned_at, view.ended_at)
        after = "" if took_s is None else f" after {_seconds(took_s)} s"
        return f"failed{after}, {view.rules.failed.reason}"
    if view.phase == "asked":
        return "not planned yet"
    return f"no model yet, {view.counted} of {view.users} updates so far"


def _waterfall(profiled: Profile) -> Table:
    """Return a table of the steps. A bar reaches from the earliest start to the latest end of the step in any task.

    "first" and "last" are the times since the round's start at which the first and the last task finished the step.
    "median", "slowest" and "all" are the median, the maximum and the sum of the step's durations.
    """
    table = Table(box=None, padding=(0, 1, 0, 0), pad_edge=False, header_style="dim", expand=True)
    table.add_column("seconds")
    for name in ("first", "last", "median", "slowest", "all"):
        table.add_column(name, justify="right")
    table.add_column("", ratio=1)
    for step in profiled.phases:
        times = (step.first_s, step.last_s, step.median_s, step.slowest_s, step.total_s)
        # Leave room for the shortest bar, also for a step at the very end of the round.
        begins = min(step.began_s, profiled.seconds * (1 - MIN_BAR))
        bar = Bar(profiled.seconds, begins, max(step.last_s, begins + profiled.seconds * MIN_BAR))
        table.add_row(step.name, *map(_seconds, times), bar)
    return table


def _seconds(value: float) -> str:
    return f"{value:.3f}" if value < 10 else f"{value:.1f}"
