"""Delete the stored objects of the old rounds of endless runs, while ``fedbus up`` runs.

Visitors can train such a run for years, and its models and updates would fill the disk. So only its newest
``KEPT_ROUNDS`` rounds are sure to keep all their objects. Only objects that ``Retention`` has released are deleted
here.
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
    """Delete released objects every ``every_s`` seconds, until cancelled.

    Args:
        settings: the broker's address, and a login with the role ``gc``, which may delete objects.
        older_than_s: younger objects are spared, because an event that names them may be about to be published. This
            must exceed ``FRESH_S``: storing an existing object again resets its age only if it is older than that.
    """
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
    collector = GarbageCollector(bus.connection, bus.objects, retention, bus.checks.is_possible)
    endless_runs = _EndlessRuns(bus)
    while True:
        # Objects that an earlier pass released may have been too young to delete then.
        if await endless_runs.have_advanced() or retention.released:
            for entry in await collector.expired(older_than_s, only_released=True):
                await collector.delete(entry)
        await asyncio.sleep(every_s)


class _EndlessRuns:
    """Watches the runs without a last round, so that the collector works only when there can be something to delete."""

    def __init__(self, bus: Bus) -> None:
        self._bus = bus
        self._last_read = 0
        """Stream sequence of the last ``RunStarted`` event that was read."""
        self._pruned_round: dict[str, int] = {}
        """For each endless run, the round that it has to pass before there can be more to delete."""

    async def have_advanced(self) -> bool:
        """Return whether a run has planned a new round since the last call, and has more rounds than it keeps."""
        async for stored in stored_events(self._bus, filter_of(RunStarted), after=self._last_read):
            self._last_read = stored.sequence
            started = stored.event.data
            if isinstance(started, RunStarted) and started.config.is_endless:
                self._pruned_round[started.run] = KEPT_ROUNDS
        has_advanced = False
        for run, pruned_round in self._pruned_round.items():
            newest = await self._bus.newest(filter_of(RoundPlanned, run=run))
            planned = newest.event.data if newest else None
            if isinstance(planned, RoundPlanned) and planned.round > pruned_round:
                self._pruned_round[run] = planned.round
                has_advanced = True
        return has_advanced
