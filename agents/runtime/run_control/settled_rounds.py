"""Find out whether a retry of a rejected round request is pointless, so that its dead letter is obsolete."""

from __future__ import annotations

from fedbus.agents.core.rounds.open_runs import over, unknown
from fedbus.agents.core.schemas.events import RoundPlanned, RoundStarted, RunFinished, RunStarted
from fedbus.bus.client import Bus
from fedbus.bus.schemas.subjects import events_of_type, filter_of
from fedbus.bus.stream.dead_letters import DeadLetter


async def why_settled(bus: Bus, letter: DeadLetter) -> str | None:
    """Return why a retry of this round request is pointless, or ``None`` if it may help.

    A retry is pointless if the run has ended or does not exist, or if the dispatcher has planned the round since. The
    result is also ``None`` for a dead letter of any other event.
    """
    stored = await bus.find(letter.subject) if letter.consumer == "dispatcher" else None
    if stored is None or not isinstance(request := stored.event.data, RoundStarted):
        return None
    ended = await bus.find(events_of_type(RunFinished.TYPE, request.run))
    if ended is not None and isinstance(ended.event.data, RunFinished):
        return over(request.run, ended.event.data)
    if await bus.find(filter_of(RoundPlanned, run=request.run, round=str(request.round))) is not None:
        return f"round {request.round} of run {request.run} has started since"
    # If the broker has lost events, the run may exist although its ``run.started`` is missing.
    if await bus.find(events_of_type(RunStarted.TYPE, request.run)) is None and not bus.unreadable:
        return unknown(request.run)
    return None
