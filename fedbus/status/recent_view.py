"""Read as much of an open run as its diagnosis needs, for callers that do not follow its events anyway."""

from __future__ import annotations

from fedbus.agents.core.schemas.events import HelperJoined, ImagesLabelled, RoundPlanned, RunFinished, RunStarted
from fedbus.bus.client import Bus
from fedbus.bus.interface import stored_events
from fedbus.bus.schemas.subjects import events_of, events_of_type
from fedbus.runs.views.run import RunView

_LASTING = (RunStarted, HelperJoined, ImagesLabelled, RunFinished)
"""The events that still matter in later rounds."""


class RecentView:
    """The view of a run without its earlier rounds, of which there can be very many."""

    def __init__(self, bus: Bus, run: str) -> None:
        self._bus = bus
        self._view = RunView(run)
        self._planned_sequence = 0
        self._last_read = 0

    async def read(self) -> RunView:
        """Apply the events since the last call, and return the view."""
        run = self._view.run
        newest = await self._bus.newest(events_of(run))
        if newest is not None and newest.sequence <= self._last_read:
            return self._view
        planned = await self._bus.newest(events_of_type(RoundPlanned.TYPE, run))
        if planned is not None and planned.sequence != self._planned_sequence and not self._view.real_users:
            await self._skip_to(planned.sequence)
        async for stored in stored_events(self._bus, events_of(run), after=self._last_read):
            self._view.fold(stored)
            self._last_read = stored.sequence
        return self._view

    async def _skip_to(self, planned_sequence: int) -> None:
        view = RunView(self._view.run)
        async for stored in stored_events(self._bus, [events_of_type(event.TYPE, view.run) for event in _LASTING]):
            if stored.sequence < planned_sequence:
                view.fold(stored)
        if view.real_users:
            # A site can owe the scores of any earlier round, so nothing may be skipped.
            return
        self._view = view
        self._planned_sequence = planned_sequence
        self._last_read = planned_sequence - 1
