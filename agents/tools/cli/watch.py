"""``fedbus watch``: follow a run live, as a display or as JSON lines."""

from __future__ import annotations

import asyncio
import json
from typing import Annotated

import typer

from fedbus.agents.core.schemas.events import Progress, RunFinished
from fedbus.agents.runtime.run_control.run_lookup import find_run
from fedbus.agents.tools.cli.bus_commands import RunArgument, asynchronous, connected
from fedbus.agents.tools.cli.run_display import RunDisplay, run_display
from fedbus.agents.tools.cli.stall_diagnosis import stall_diagnosis
from fedbus.bus.client import Bus, CaughtUp
from fedbus.bus.process.tasks import background
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import events_of


@asynchronous
async def watch(
    run: RunArgument,
    since: Annotated[int, typer.Option("--since", min=0, help="Show only events after this stream sequence.")] = 0,
    as_json: Annotated[
        bool, typer.Option("--json", help="Print each event as one line of JSON: sequence, time and event.")
    ] = False,
) -> None:
    """Show a run from its first event and follow it live to its end. Exit with 0 if the run completed.

    You can start watching at any time, also after the run has ended.
    """
    async with connected("watch") as bus:
        await find_run(bus, run)
        # This logs which events of the run the broker has lost. Do it before the first output.
        await bus.unreadable_subjects(events_of(run))
        if as_json:
            status = await _watch_as_json(bus, run, since)
        else:
            with run_display(run, since=since) as display:
                async with (
                    stall_diagnosis(bus, display.view) as diagnosis,
                    background(diagnosis.report_when_quiet(display.show_missing)),
                ):
                    status = (await follow_to_the_end(bus, run, display)).status
    raise typer.Exit(0 if status == "completed" else 1)


async def _watch_as_json(bus: Bus, run: str, since: int) -> str:
    async with bus.follow(events_of(run), after=since) as items:
        async for item in items:
            if isinstance(item, Stored):
                line = {
                    "sequence": item.sequence,
                    "time": item.time.isoformat(),
                    "event": json.loads(item.event.to_json()),
                }
                typer.echo(json.dumps(line, separators=(",", ":")))
                if isinstance(item.event.data, RunFinished):
                    return item.event.data.status
    raise AssertionError("a live subscription has no end")


async def follow_to_the_end(bus: Bus, run: str, display: RunDisplay) -> RunFinished:
    """Show all events and live progress in ``display`` until the run has finished.

    If it finished earlier, all its events are shown: the last evaluation can follow the end of a cancelled run.
    """
    caught_up = asyncio.Event()
    finished: RunFinished | None = None

    async def draw() -> None:
        # Start to draw once all stored events are read, so that past states do not flicker by.
        await caught_up.wait()
        await display.refresh()

    async def show_progress() -> None:
        async with bus.subscribe_live(Progress, run=run) as messages:
            async for progress in messages:
                display.add_progress(progress)

    async with background(show_progress()), background(draw()), bus.follow(events_of(run)) as items:
        async for item in items:
            if isinstance(item, CaughtUp):
                caught_up.set()
            else:
                display.add_event(item)
                if isinstance(item.event.data, RunFinished):
                    finished = item.event.data
            if finished is not None and caught_up.is_set():
                return finished
    raise AssertionError("a live subscription has no end")
