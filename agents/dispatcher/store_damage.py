"""Find the runs that have lost an event because the broker's store is damaged. They have to fail."""

from __future__ import annotations

from collections.abc import Iterable

from fedbus.agents.core.rounds.run_state import RunState
from fedbus.agents.core.schemas.events import OpenRunsCheckpoint, RoundStarted, RunFinished
from fedbus.agents.runtime.driver import Driver
from fedbus.bus.client import Bus
from fedbus.bus.schemas.envelope import Event, Stored
from fedbus.bus.schemas.subjects import events_of, events_of_type

SHOWN_SEQUENCES = 10
"""Most lost events that the reason of a failed run names, because its length is limited."""


class StoreDamage:
    """Checks the runs once after each new loss of events."""

    def __init__(self, bus: Bus) -> None:
        self._bus = bus
        self._checked: tuple[int, ...] = ()
        """The lost sequences for which all runs have been checked."""
        self._orphans: dict[str, Event] = {}
        """Runs whose ``run.started`` may be lost, each with the first event that was read."""

    def note_orphan(self, stored: Stored) -> None:
        """Note an event of a run whose start was not read. An earlier lost event may have been that start."""
        data = stored.event.data
        is_after_gap = any(lost < stored.sequence for lost in self._bus.unreadable)
        # Three events are no sign of a lost start: a round can be requested for an unknown run, and the other two
        # name a run that has ended.
        if is_after_gap and not isinstance(data, RoundStarted | RunFinished | OpenRunsCheckpoint):
            self._orphans.setdefault(data.run, stored.event)

    async def fail_runs(self, runs: Iterable[RunState], agent: Driver) -> list[str]:
        """Mark the runs that have lost an event with a ``problem``, by which the dispatcher fails them.

        Return their names. A run that has lost its start has no state to mark, so ``agent`` publishes its failure at
        once, and it is not in the result.
        """
        if (lost := self._bus.unreadable) == self._checked:
            return []
        numbers = ", ".join(map(str, lost[:SHOWN_SEQUENCES]))
        damaged = []
        for state in runs:
            if subjects := await self._bus.unreadable_subjects(events_of(state.run)):
                state.problem = f"the broker's store is damaged: {subjects[0]} cannot be read (lost events: {numbers})"
                damaged.append(state.run)
        orphans = self._orphans
        self._orphans = {}
        for run, cause in orphans.items():
            if await self._bus.find(events_of_type(RunFinished.TYPE, run)) is None:
                reason = f"the broker's store is damaged: the start of the run cannot be read (lost events: {numbers})"
                await agent.publish(RunFinished(run=run, status="failed", reason=reason, rounds=0), cause)
        self._checked = lost
        return damaged
