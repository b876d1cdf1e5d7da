"""Keep the audit trail: who has invited, revoked or withdrawn a site, and who has started or deleted a run at sites.

A run's own events say who started and cancelled it. They are copied to the trail before the run is deleted.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC

from fedbus.agents.core.schemas.events import RunFinished, RunStarted
from fedbus.bus.broker.audit import AuditTrail
from fedbus.bus.client import Bus
from fedbus.bus.errors import FedbusError
from fedbus.bus.interface import stored_events
from fedbus.bus.schemas.audit import KEPT_ENTRIES, Action, AuditEntry
from fedbus.bus.schemas.subjects import events_of_type, filter_of
from fedbus.bus.schemas.tokens import TokenRecord
from fedbus.coordinator.removal_notes import RemovalNote, note_removal
from fedbus.runs.local_user import local_user
from fedbus.runs.public_tokens import check_new_token


async def store_token(bus: Bus, record: TokenRecord, by: str = "") -> None:
    """Store a new token, and record who has created it: ``by``, or else the local user.

    Raises:
        UndefendedRunError: the token is for a public website, where one visitor could ruin its run.
    """
    await check_new_token(bus, record)
    await bus.tokens.put(record)
    await AuditTrail(bus.connection).add(_of_token("invited", record, by or local_user()))


async def revoke_token(bus: Bus, name: str, by: str = "") -> TokenRecord:
    """Revoke the token with this ID, and record who did: ``by``, or else the local user.

    Raises:
        TokenUnknownError: there is no such token.
    """
    before = await bus.tokens.find(name)
    record = await bus.tokens.revoke(name)
    if record != before:
        await _record_removal(bus, _of_token("revoked", record, by or local_user()), record.id)
    return record


async def revoke_tokens(bus: Bus, site: str, records: list[TokenRecord], by: str = "") -> None:
    """Revoke the site's tokens among ``records``. Callers read these once, because each record takes a request."""
    for record in records:
        if record.site == site and record.revoked is None:
            await revoke_token(bus, record.id, by)


async def record_withdrawal(bus: Bus, site: str) -> None:
    """Record that the local user withdraws a site."""
    first_token = next((record.id for record in await bus.tokens.all() if record.site == site), "")
    await _record_removal(bus, AuditEntry(action="withdrew", by=local_user(), sites=(site,)), first_token)


async def record_deletion(bus: Bus, run: str, by: str = "") -> None:
    """Record that ``by``, or else the local user, deletes a run. The run must still have its first and last event."""
    start = await bus.find(filter_of(RunStarted, run=run))
    started = start.event.data if start else None
    if start is None or not isinstance(started, RunStarted):
        return
    for entry in await _of_runs(bus, run):
        await AuditTrail(bus.connection).add(entry)
    deleted = AuditEntry(action="deleted", by=by or local_user(), run=run, sites=started.config.sites)
    await _record_removal(bus, deleted, start.event.id)


class TrailIncompleteError(FedbusError):
    """The broker has lost entries of the audit trail, or all of it. What is left was printed.

    Find out who can reach the broker's store or has the operator's password.
    A [backup](../operate/maintenance.md#backup) may still have the entries.
    """

    code = "audit_incomplete"


@dataclass(frozen=True)
class Trail:
    """The audit trail in order of time.

    Attributes:
        losses: sentences on entries that the broker should have, but lacks.
        limits: sentences on entries whose absence may have a harmless reason.
    """

    entries: list[AuditEntry]
    losses: list[str]
    limits: list[str]


async def read_audit_trail(bus: Bus) -> Trail:
    """Return the whole trail, and what it lacks.

    Entries are also derived from the tokens and the events of runs, which shows what the trail lacks. A stored entry
    replaces the derived one with the same ID.
    """
    derived = [*_of_tokens(await bus.tokens.all()), *await _of_runs(bus, "*")]
    extent = await AuditTrail(bus.connection).extent()
    stored = await AuditTrail(bus.connection).entries() if extent else []
    entries = {entry.id: entry for entry in (*derived, *stored)}
    trail = Trail(sorted(entries.values(), key=lambda entry: entry.time), [], [])

    stored_ids = {entry.id for entry in stored}
    of_site_tokens = [entry for entry in derived if entry.sites and entry.token]
    unrecorded = [entry for entry in of_site_tokens if entry.id not in stored_ids]
    # Only versions that keep a trail name the person who starts a run.
    starts = [entry.time for entry in derived if entry.action == "started" and entry.by]
    if extent is None:
        trail.losses.append("the broker has no stream for it")
        return trail
    if unrecorded:
        is_lost = any(start < extent.created for start in starts)
        begin = f"{extent.created.astimezone(UTC):%Y-%m-%d %H:%M:%S} UTC"
        sentence = f"it lacks invitations of sites, and has no reads from before {begin}"
        (trail.losses if is_lost else trail.limits).append(sentence)
    if extent.removed and extent.has_reached_limit:
        trail.limits.append(f"it keeps {KEPT_ENTRIES:,} reads of a token and site, and has dropped {extent.removed:,}")
    elif extent.removed:
        trail.losses.append(f"it has lost {extent.removed:,} of its entries")
    return trail


async def _record_removal(bus: Bus, entry: AuditEntry, anchor: str) -> None:
    """Add an entry to the trail, and to a file in the operator's home folder.

    That file shows if restoring the broker from a backup has undone the removal. It serves all brokers of the operator,
    so ``anchor`` is the random ID of a token or an event that only this broker has.
    """
    note_removal(RemovalNote(entry=entry, anchor=anchor))
    await AuditTrail(bus.connection).add(entry)


def _of_tokens(records: list[TokenRecord]) -> Iterator[AuditEntry]:
    """Derive entries without a person from the tokens, except from those that commands created for themselves."""
    for record in records:
        if not record.is_of_command:
            yield _of_token("invited", record)
            if record.revoked:
                yield _of_token("revoked", record)


def _of_token(action: Action, record: TokenRecord, by: str = "") -> AuditEntry:
    return AuditEntry(
        id=f"{action}-{record.id}",
        time=record.revoked if action == "revoked" and record.revoked else record.created,
        action=action,
        by=by,
        sites=(record.site,) if record.site else (),
        token=record.id,
        detail=record.holder,
    )


async def _of_runs(bus: Bus, run: str) -> list[AuditEntry]:
    """Return the starts and cancellations of runs at sites. ``run`` is a name, or ``*`` for all."""
    entries = []
    sites: dict[str, tuple[str, ...]] = {}
    async for stored in stored_events(bus, [events_of_type(kind.TYPE, run) for kind in (RunStarted, RunFinished)]):
        action: Action
        match data := stored.event.data:
            case RunStarted() if data.config.sites:
                sites[data.run] = data.config.sites
                action = "started"
            case RunFinished(status="cancelled") if data.run in sites:
                action = "cancelled"
            case _:
                continue
        name = f"event-{stored.sequence}"
        entry = AuditEntry(id=name, time=stored.time, action=action, by=data.by, run=data.run, sites=sites[data.run])
        entries.append(entry)
    return entries
