"""Find the stream sequence at which an agent has to start reading. Everything before it belongs to finished runs.

An open run is one that has not ended. The newest event ``runs.settled`` is a checkpoint that lists the runs that were
open then. Of the later events, only ``run.started`` and ``run.finished`` are read to find the position. So an agent
that starts need not read the whole stream.

The search reads these events, and not only a list of their subjects. Otherwise an invalid ``run.finished`` would hide
an open run.

Snapshots of each agent's state would also shorten its start, but could disagree with the stream. Without them, a run
that stays open makes every start read all later events.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable, Sequence
from dataclasses import dataclass

from fedbus.agents.core.schemas.events import OpenRunsCheckpoint, RunFinished, RunStarted
from fedbus.bus.interface import EventBus, newest_data, stored_events
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.subjects import events_of_type


@dataclass(frozen=True)
class StartPosition:
    """The position in the stream from which an agent has to read.

    Attributes:
        after: stream sequence of the last event that can be skipped.
        runs: each ``run.started`` and ``run.finished`` up to there, in stream order, as far back as the newest
            ``runs.settled``.
    """

    after: int
    runs: tuple[Stored, ...]


def start_position_of(events: Iterable[Stored], checkpoint: OpenRunsCheckpoint | None = None) -> StartPosition:
    """Derive the start position from every ``run.started`` and ``run.finished`` of the stream.

    With the newest ``checkpoint``, the events after its ``sequence`` are enough.

    The position is directly before the ``run.started`` of the oldest open run, or after the last of ``events`` if no
    run is open. Events of a run before its ``run.started`` have no effect, and newer events come after the last of
    ``events``. So an agent that reads from here misses nothing, even if a broker replica returned an older state.
    """
    ordered = sorted(events, key=lambda stored: stored.sequence)
    opened = {run.run: run.sequence for run in checkpoint.open} if checkpoint is not None else {}
    last = checkpoint.sequence if checkpoint is not None else 0
    if ordered:
        last = ordered[-1].sequence
    for stored in ordered:
        match stored.event.data:
            case RunStarted() as data:
                opened.setdefault(data.run, stored.sequence)
            case RunFinished() as data:
                opened.pop(data.run, None)
            case _:
                pass
    after = min(opened.values()) - 1 if opened else last
    return StartPosition(after, tuple(stored for stored in ordered if stored.sequence <= after))


async def find_start_position(bus: EventBus) -> StartPosition:
    """Return the start position for the present state of the stream."""
    checkpoint = await newest_data(bus, OpenRunsCheckpoint)
    begin = checkpoint.sequence if checkpoint is not None else 0
    events = [stored async for stored in run_boundaries(bus, after=begin)]
    # An event that the broker has lost may have been the start of a run, so reading must begin before it.
    lost = min((sequence for sequence in bus.unreadable if sequence > begin), default=None)
    if lost is not None:
        events = [stored for stored in events if stored.sequence < lost]
    return start_position_of(events, checkpoint)


def run_boundaries(
    bus: EventBus, *, after: int = 0, types: Sequence[type[Payload]] = (RunStarted, RunFinished)
) -> AsyncIterator[Stored]:
    """Yield all stored events of these types with a stream sequence above ``after``, in stream order."""
    return stored_events(bus, [events_of_type(payload.TYPE) for payload in types], after=after)
