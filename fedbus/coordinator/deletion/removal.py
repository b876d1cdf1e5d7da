"""Erase data from the broker for good, when the operator withdraws a site or deletes a run.

What has to go follows from the events ``site.withdrawn`` and ``run.deleted``, so an interrupted command is safe to
repeat.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime

from fedbus.agents.core.schemas.events import RunDeleted, RunStarted, SiteWithdrawn
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.bus.broker.erasure import check_erasable
from fedbus.bus.client import Bus
from fedbus.bus.errors import ConflictingEventError
from fedbus.bus.interface import stored_events
from fedbus.bus.objects.eraser import Eraser
from fedbus.bus.schemas.subjects import EVENT_STREAM, filter_of
from fedbus.bus.schemas.tokens import POLL_S
from fedbus.bus.stream.dead_letters import erase_dead_letters
from fedbus.coordinator.accountability import record_deletion, record_withdrawal, revoke_tokens
from fedbus.coordinator.deletion.fates import EVENTS_OF_SITES, Fates, described_site
from fedbus.coordinator.deletion.strays import Strays
from fedbus.coordinator.site_lookup import site_states
from fedbus.runs.lineage import read_lineage
from fedbus.runs.lookup import RunStartLostError, end_of, events_so_far, find_run, is_deleted, open_runs
from fedbus.runs.steering import cancel_run

SHUT_OUT_S = 2 * POLL_S
"""Seconds in which a gateway can still accept a revoked token. Gateways reload the tokens every ``POLL_S`` seconds."""
Progress = Callable[[int], object]
"""Receives the number of events and objects that are erased so far."""


@dataclass(frozen=True)
class Erased:
    """The numbers of erased events and objects.

    Attributes:
        is_replicated: whether the broker keeps its events on several servers.
        postponed: the number of objects that no event names, but that were kept because their event may still come.
    """

    events: int
    objects: int
    is_replicated: bool
    postponed: int = 0


async def runs_with_data_of(bus: Bus, site: str) -> list[str]:
    """Return the runs to which the site has sent anything about its data, oldest first. Declining a run is not data."""
    events = stored_events(bus, [filter_of(kind, user=site) for kind in EVENTS_OF_SITES])
    runs = {stored.event.data.run async for stored in events if described_site(stored.event.data)}
    with_data = []
    for stored in await events_so_far(bus, "*", RunStarted):
        started = stored.event.data
        # A user of a run with data on the server can have the same name as the site.
        names_site = isinstance(started, RunStarted) and site in started.config.sites
        if names_site and started.run in runs and not await is_deleted(bus, started.run):
            with_data.append(started.run)
    return with_data


async def check_withdrawal(bus: Bus, site: str) -> None:
    """Raise a FedbusError if the site was never invited, or if the broker cannot erase."""
    if not any(record.site == site for record in await bus.tokens.all()):
        raise WrongUsageError(f"there is no site {site!r}", hint="fedbus site list")
    await check_erasable(bus.connection)


async def withdraw_site(bus: Bus, site: str, progress: Progress) -> Erased:
    """Revoke a site, cancel the open runs that have its data, and erase these data."""
    await _shut_out(bus, site)
    # This writes the audit trail. The event that triggers the erasure follows in ``_announce``.
    await record_withdrawal(bus, site)
    runs = await runs_with_data_of(bus, site)
    for run in runs:
        # The run's models have learned from the site, and a restarted agent would need the erased events.
        await cancel_run(bus, run, f"the site {site} was withdrawn")
    await _announce(bus, site, runs)
    eraser = await _eraser(bus, f"the site {site} was withdrawn", progress)
    now = await bus.objects.bucket.now()
    # A stray may be an upload of this site, so strays are erased too. The other sites' summaries of their data have no
    # event either, and must stay. While a run is open, very new strays also stay, because their event may still come.
    without_event = await eraser.survey()
    other_sites = [state for state in await site_states(bus) if state.site != site]
    in_use = {state.summary.sha256 for state in other_sites if state.summary}
    strays = Strays(bus.objects, now, in_use, has_open_runs=bool(await open_runs(bus)))
    await strays.erase(without_event, eraser)
    await eraser.erase()
    await erase_dead_letters(bus.connection)
    return Erased(eraser.erased_events, eraser.erased_objects, await _is_replicated(bus), strays.postponed)


async def _shut_out(bus: Bus, site: str) -> None:
    """Revoke the site's tokens, and wait until every gateway has learned that."""
    now = datetime.now(UTC)
    records = [record for record in await bus.tokens.all() if record.site == site]
    await revoke_tokens(bus, site, records)
    revoked_for = now - max(record.revoked or now for record in records)
    if revoked_for.total_seconds() < SHUT_OUT_S:
        await asyncio.sleep(SHUT_OUT_S)


async def _announce(bus: Bus, site: str, runs: list[str]) -> None:
    """Publish ``site.withdrawn`` in these runs, and in deleted ones whose models live on in others."""
    histories = (await read_lineage(bus)).runs
    events = [SiteWithdrawn(run=run, user=site, first_round=histories[run].first_rounds.get(site, 0)) for run in runs]
    deleted = {history.inherited[site] for history in histories.values() if site in history.inherited}
    events += [SiteWithdrawn(run=run, user=site) for run in deleted]
    for event in events:
        with contextlib.suppress(ConflictingEventError):
            await bus.publish(event)


async def check_deletion(bus: Bus, run: str) -> None:
    """Raise a FedbusError if the run is unknown or open, or if the broker cannot erase."""
    if not await is_deleted(bus, run):
        # This raises an error for an unknown run. A run that has only lost its first event can still be deleted.
        with contextlib.suppress(RunStartLostError):
            await find_run(bus, run)
    if await end_of(bus, run) is None:
        raise WrongUsageError(f"{run} has not ended", hint=f"cancel it first: fedbus run cancel {run}")
    await check_erasable(bus.connection)


async def delete_run(bus: Bus, run: str, progress: Progress, *, by: str = "") -> Erased:
    """Erase the events of a finished run, and the objects that no other run uses. ``by`` defaults to the local user."""
    if not await is_deleted(bus, run):
        await record_deletion(bus, run, by)
        await bus.publish((await read_lineage(bus)).record_of_deletion(run))
    eraser = await _eraser(bus, f"the run {run} was deleted", progress)
    await eraser.survey()
    await eraser.erase()
    await erase_dead_letters(bus.connection)
    return Erased(eraser.erased_events, eraser.erased_objects, await _is_replicated(bus))


async def _is_replicated(bus: Bus) -> bool:
    config = (await bus.connection.stream_info(EVENT_STREAM)).config
    return (config.num_replicas or 1) > 1


async def _eraser(bus: Bus, reason: str, progress: Progress) -> Eraser:
    """Return an eraser for all withdrawals and deletions so far. Call its ``survey`` before ``erase``."""
    removals = await events_so_far(bus, "*", SiteWithdrawn, RunDeleted)
    fates = Fates(stored.event.data for stored in removals)
    return Eraser(bus.objects, fates.of, reason, progress, fates.released_by)
