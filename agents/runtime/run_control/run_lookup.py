"""Find a run on the bus and read its events."""

from __future__ import annotations

from collections.abc import Sequence
from difflib import get_close_matches

from fedbus.agents.core.schemas.events import RunStarted
from fedbus.bus.errors import FedbusError
from fedbus.bus.interface import EventBus
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import events_of, events_of_type, valid_token

CONNECT_S = 5.0
"""Seconds that a command waits for the broker before it fails."""


class RunUnknownError(FedbusError):
    """The bus has no run of this name."""

    code = "run_unknown"


class RunStartLostError(FedbusError):
    """The broker has lost the event that started this run."""

    code = "run_start_lost"


async def _has_lost_start(bus: EventBus, run: str) -> bool:
    """Return whether the broker has lost the first event of a run. Call this only if that event was not found.

    A damaged stream may list events of the run that it cannot read, or still contain later ones.
    """
    if await bus.unreadable_subjects(events_of(run)):
        return True
    # If no event is lost, the run never started. It may still have events, such as a request for a round.
    if not bus.unreadable:
        return False
    async with bus.follow(events_of(run), live=False) as items:
        async for item in items:
            if isinstance(item, Stored):
                return True
    return False


async def find_run(bus: EventBus, run: str) -> RunStarted:
    """Return the event that started ``run``.

    Raises:
        RunStartLostError: the broker has lost this event.
        RunUnknownError: the bus has no run of this name.
        MalformedSubjectError: ``run`` is not a valid name of a run.
    """
    stored = await bus.find(events_of_type("run.started", valid_token(run)))
    if stored is None and await _has_lost_start(bus, run):
        raise RunStartLostError(
            f"run {run} has lost its first event: the broker's store is damaged", hint="start another run"
        )
    if stored is None or not isinstance(stored.event.data, RunStarted):
        near = get_close_matches(run, await _run_names(bus), n=1)
        suggestion = f"did you mean {near[0]}? " if near else ""
        raise RunUnknownError(
            f"there is no run {run!r} on this bus", hint=f"{suggestion}fedbus run list shows all runs"
        )
    return stored.event.data


async def _run_names(bus: EventBus) -> list[str]:
    """Return the names of all runs, newest first."""
    async with bus.follow(events_of_type("run.started"), live=False) as items:
        return [item.event.data.run async for item in items if isinstance(item, Stored)][::-1]


async def events_so_far(bus: EventBus, run: str) -> Sequence[Stored]:
    """Return the stored events of a run, in order."""
    async with bus.follow(events_of(run), live=False) as items:
        return [item async for item in items if isinstance(item, Stored)]
