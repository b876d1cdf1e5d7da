"""Drop the gateway's copies of whatever the operator has erased at the broker.

The operator can delete a run, or withdraw a site with all that it has sent. Each such erasure leaves a note at the
broker, and the gateway polls the number of these notes. The gateway's copies are cached objects, the sites' summaries,
and unfinished uploads.
"""

from __future__ import annotations

import asyncio
import logging

from fedbus.agents.core.client_protocol.runs import RECALLED_EVENTS
from fedbus.agents.core.schemas.events import RunDeleted, SiteWithdrawn
from fedbus.agents.gateway.driver.core_driver import CoreDriver
from fedbus.agents.gateway.routes.objects import ObjectPaths
from fedbus.agents.gateway.routes.site_presence import SitePresence
from fedbus.bus.broker.erasure import count_notes
from fedbus.bus.errors import FedbusError
from fedbus.bus.interface import stored_events
from fedbus.bus.schemas.subjects import filter_of

POLL_S = 1.0
"""Seconds between checks. Following events would not do, because a site without runs is withdrawn without any event."""
log = logging.getLogger(__name__)


async def follow_erasures(driver: CoreDriver, objects: ObjectPaths, presence: SitePresence) -> None:
    """Clean up after each erasure until cancelled, also after those from before the gateway's start."""
    handled = 0
    while True:
        await asyncio.sleep(POLL_S)
        try:
            if (count := await count_notes(driver.bus.connection)) != handled:
                objects.forget()
                await _forget_summaries(driver, presence)
                await _clean_runs(driver)
                handled = count
        except (FedbusError, OSError) as error:
            log.warning("cannot drop the copies of erased data, trying again: %s", error)


async def _forget_summaries(driver: CoreDriver, presence: SitePresence) -> None:
    """Forget all that revoked sites have reported, and each summary that the object store no longer has.

    A site whose token is still valid then sends its summary again.
    """
    for state in presence.states():
        if state.state == "revoked":
            presence.statuses.pop(state.site, None)
            presence.summaries.pop(state.site, None)
    for site, summary in list(presence.summaries.items()):
        if await driver.bus.objects.info(summary.name) is None:
            presence.summaries.pop(site, None)


async def _clean_runs(driver: CoreDriver) -> None:
    """Delete the uploads of all runs with an erasure, and rebuild their lines in the list of runs."""
    events = stored_events(driver.bus, [filter_of(SiteWithdrawn), filter_of(RunDeleted)])
    runs = {stored.event.data.run async for stored in events}
    driver.spool.delete_runs(runs)
    # Let the recall of finished runs end before replacing their lines with what the remaining events say.
    await driver.wait_for_recall()
    for run in runs:
        events = stored_events(driver.bus, [filter_of(kind, run=run) for kind in RECALLED_EVENTS])
        driver.runs.replace_summary(run, [stored async for stored in events])
