"""Delete the old rounds of runs without a last round, while ``fedbus up`` runs.

A run with visitors can go on for years, and would fill the disk. ``Retention`` follows the events, and *releases* the
objects that such a run no longer needs. The garbage collector then deletes only these.
"""

from __future__ import annotations

import asyncio
import logging

from fedbus.agents.core.schemas.events import RoundPlanned, RunStarted
from fedbus.agents.runtime.retention import KEPT_ROUNDS, Retention
from fedbus.bus.broker.settings import BusSettings
from fedbus.bus.client import Bus
from fedbus.bus.interface import stored_events
from fedbus.bus.objects.gc import GarbageCollector
from fedbus.bus.objects.store import FRESH_S
from fedbus.bus.schemas.subjects import filter_of

log = logging.getLogger(__name__)


async def keep_pruning(settings: BusSettings, every_s: float = 300, older_than_s: float = 2 * FRESH_S) -> None:
    """Delete what such runs no longer keep, and nothing else, until cancelled. ``settings`` need the role gc."""
    while True:
        await asyncio.sleep(every_s)
        try:
            async with Bus.connect(settings, name="gc", create_streams=False) as bus:
                await _prune(bus, every_s, older_than_s)
        except Exception as error:
            # No failure to delete may stop the runs.
            log.warning("cannot delete old rounds, trying again in %g s: %r", every_s, error)


async def _prune(bus: Bus, every_s: float, older_than_s: float) -> None:
    retention = Retention()
    # One collector serves all passes, so that it reads each event only once.
    collector = GarbageCollector(bus.connection, bus.objects, retention)
    endless_runs = _EndlessRuns(bus)
    while True:
        if await endless_runs.have_advanced() or retention.released:
            for entry in await collector.expired(older_than_s, only_released=True):
                await collector.delete(entry)
        await asyncio.sleep(every_s)


class _EndlessRuns:
    """Watches the runs without a last round, so that the collector works only when there can be something to delete."""

    def __init__(self, bus: Bus) -> None:
        self._bus = bus
        self._last_read = 0
        self._pruned_round: dict[str, int] = {}

    async def have_advanced(self) -> bool:
        """Return whether a run has planned a new round since the last call, and has more rounds than it keeps."""
        async for stored in stored_events(self._bus, filter_of(RunStarted), after=self._last_read):
            self._last_read = stored.sequence
            started = stored.event.data
            if isinstance(started, RunStarted) and started.config.is_endless:
                self._pruned_round[started.run] = KEPT_ROUNDS
        has_advanced = False
        for run, number in self._pruned_round.items():
            newest = await self._bus.newest(filter_of(RoundPlanned, run=run))
            plan = newest.event.data if newest else None
            if isinstance(plan, RoundPlanned) and plan.round > number:
                self._pruned_round[run] = plan.round
                has_advanced = True
        return has_advanced
