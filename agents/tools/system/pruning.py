"""Delete the old rounds of runs without a last round, while ``fedbus up`` runs."""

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
    # One collector serves all passes, so that it reads each event only once.
    collector = GarbageCollector(bus.connection, bus.objects, retention := Retention())
    after, pruned_at = 0, dict[str, int]()
    while True:
        async for stored in stored_events(bus, filter_of(RunStarted), after=after):
            after = stored.sequence
            if isinstance(started := stored.event.data, RunStarted) and started.config.is_endless:
                pruned_at[started.run] = KEPT_ROUNDS
        is_due = bool(retention.released)
        for run, number in pruned_at.items():
            newest = await bus.newest(filter_of(RoundPlanned, run=run))
            if newest and isinstance(plan := newest.event.data, RoundPlanned) and plan.round > number:
                is_due, pruned_at[run] = True, plan.round
        for entry in await collector.expired(older_than_s, only_released=True) if is_due else ():
            await collector.delete(entry)
        await asyncio.sleep(every_s)
