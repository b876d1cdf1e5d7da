"""Look up what the stored events say about a run, such as its start and its end.

Commands use these functions for a single question. To follow a run as it goes on, they use a ``RunView``.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Sequence
from dataclasses import dataclass
from difflib import get_close_matches

from fedbus.agents.core.schemas.events import RunDeleted, RunFinished, RunStarted
from fedbus.bus.errors import FedbusError
from fedbus.bus.interface import EventBus, find_data, stored_events
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.private_fields import require_private_fields
from fedbus.bus.schemas.subjects import events_of, events_of_type

RECORDING = "recording.jsonl.gz"
"""Name of the recording in the folders that ``fedbus simulate --out`` and ``fedbus demo`` write."""
DATA_FOLDER = "data"
"""Folder beside the recording of a demo, with the data that it has prepared."""
CONNECT_S = 5.0
"""Seconds that a command waits for the broker before it fails."""


class RunUnknownError(FedbusError):
    """No run has this name. `fedbus run list` shows all."""

    code = "run_unknown"


class RunStartLostError(FedbusError):
    """The broker's store is damaged, and the event that started this run is unreadable.

    The dispatcher fails the run. Start another one, or restore a [backup](../operate/maintenance.md#backup).
    """

    code = "run_start_lost"


@dataclass(frozen=True)
class RunSource:
    """A run, and the bus or recording that has its events."""

    bus: EventBus
    started: RunStarted


async def find_run(bus: EventBus, run: str) -> RunStarted:
    """Return the event that started ``run``.

    Raises:
        RunStartLostError: the broker has lost this event.
        RunUnknownError: the bus has no run of this name.
        MalformedSubjectError: ``run`` is not a valid name of a run.
    """
    started = await find_data(bus, RunStarted, run=run)
    if await is_deleted(bus, run):
        raise RunUnknownError(f"the run {run} was deleted", hint="fedbus run list shows all runs")
    if started is None and await _has_lost_start(bus, run):
        raise RunStartLostError(
            f"run {run} has lost its first event: the broker's store is damaged", hint="start another run"
        )
    if started is None:
        near = get_close_matches(run, await _run_names(bus), n=1)
        suggestion = f"did you mean {near[0]}? " if near else ""
        raise RunUnknownError(
            f"there is no run {run!r} on this bus", hint=f"{suggestion}fedbus run list shows all runs"
        )
    return started


async def is_deleted(bus: EventBus, run: str) -> bool:
    """Return whether the deletion of a run has begun."""
    return await find_data(bus, RunDeleted, run=run) is not None


async def _has_lost_start(bus: EventBus, run: str) -> bool:
    """Return whether the broker has lost the first event of a run. Call this only if that event was not found.

    A damaged stream may list events of the run that it cannot read, or still contain later ones.
    """
    if await bus.unreadable_subjects(events_of(run)):
        return True
    # If no event is lost, the run never started. It may still have events, such as a request for a round.
    return bool(bus.unreadable) and await first_event(bus, run) is not None


async def _run_names(bus: EventBus) -> list[str]:
    """Return the names of all runs, newest first."""
    return [item.event.data.run for item in reversed(await events_so_far(bus, "*", RunStarted))]


async def await_event(bus: EventBus, subjects: Sequence[str], *, within_s: float) -> Payload | None:
    """Wait for an event on one of these subjects, and return it, or None after this many seconds."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(within_s), bus.follow(subjects, essential=True) as items:
            async for item in items:
                if isinstance(item, Stored):
                    return item.event.data
    return None


async def events_so_far(bus: EventBus, run: str, *types: type[Payload]) -> Sequence[Stored]:
    """Return the stored events of a run, or of all runs for "*", in order: those of these types, or else all."""
    subjects = [events_of_type(event.TYPE, run) for event in types] or events_of(run)
    events = [stored async for stored in stored_events(bus, subjects)]
    require_private_fields(events)
    return events


async def open_runs(bus: EventBus) -> dict[str, RunStarted]:
    """Return the starts of the runs that have not ended, by name and oldest first."""
    events = [stored.event.data for stored in await events_so_far(bus, "*", RunStarted, RunFinished)]
    ended = {data.run for data in events if isinstance(data, RunFinished)}
    starts = [data for data in events if isinstance(data, RunStarted)]
    return {started.run: started for started in starts if started.run not in ended}


async def end_of(bus: EventBus, run: str) -> RunFinished | None:
    """Return the event that ended a run, or ``None`` if it has not ended."""
    return await find_data(bus, RunFinished, run=run)


async def first_event(bus: EventBus, run: str) -> Stored | None:
    """Return the oldest stored event with the name of this run, if there is any."""
    async with bus.follow(events_of(run), live=False) as items:
        async for item in items:
            if isinstance(item, Stored):
                return item
    return None
