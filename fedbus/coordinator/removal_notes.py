"""Detect revocations, withdrawals and deletions that a restore from a backup has undone, from a note of each.

A restore of the broker's store brings tokens, sites' data and runs back, and also resets its audit trail. So each
command that removes them leaves a note in the operator's home folder, and ``restore_warning`` compares the notes with
the broker. ``fedbus up`` repeats the revocations itself.
It erases nothing, because a restore may be meant to undo an erasure.

One file serves all brokers of an operator. To tell which broker a note concerns, it has an *anchor*: the random ID of a
token or an event, which exists only on that broker.
"""

from __future__ import annotations

import contextlib
import logging
import os
from datetime import UTC, datetime
from pathlib import Path

from pydantic import ValidationError

from fedbus.agents.core.schemas.events import RunStarted
from fedbus.bus.broker.audit import AuditTrail
from fedbus.bus.client import Bus
from fedbus.bus.schemas.audit import AuditEntry
from fedbus.bus.schemas.subjects import filter_of
from fedbus.bus.schemas.tokens import TokenRecord
from fedbus.bus.schemas.values import Frozen

log = logging.getLogger(__name__)


class RemovalNote(Frozen):
    """A note. Its anchor is the ID of the revoked token, of the site's first token, or of the run's first event."""

    entry: AuditEntry
    anchor: str


def removals_file() -> Path:
    """Return the file with the notes."""
    state = os.environ.get("XDG_STATE_HOME") or os.path.expanduser("~/.local/state")
    return Path(state) / "fedbus" / "removals.jsonl"


def note_removal(removal: RemovalNote) -> None:
    """Append a note. Only warn if that fails, because the removal itself matters more."""
    path = removals_file()
    try:
        path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        with path.open("ab") as file:
            # The line break comes first, in case a crash has cut off the note before.
            file.write(b"\n" + removal.model_dump_json().encode())
            file.flush()
            os.fsync(file.fileno())
    except OSError as error:
        log.warning("cannot write %s (%s); remember to repeat this command after a restore", path, error.strerror)


async def restored_tokens(bus: Bus) -> list[str]:
    """Return the IDs of the tokens that were revoked, and that a restore has made valid again."""
    revoked = {removal.anchor for removal in _noted() if removal.entry.action == "revoked"}
    if not revoked:
        return []
    now = datetime.now(UTC)
    valid = {token.id for token in await bus.tokens.all() if not token.ended(now)}
    return sorted(revoked & valid)


async def restore_warning(bus: Bus) -> str:
    """Return lines with the commands that the operator has to repeat, or an empty text if there are none."""
    if not (removals := _noted()):
        return ""
    tokens = {record.id: record for record in await bus.tokens.all()}
    undone: dict[str, AuditEntry] = {}
    for removal in removals:
        if command := await _to_repeat(bus, removal, tokens):
            undone.setdefault(command, removal.entry)
    if not undone:
        return ""
    lines = [f"  {command}    # first done {entry.time:%Y-%m-%d %H:%M} UTC" for command, entry in undone.items()]
    return "\n".join(["warning: a restore from a backup has undone these commands. Repeat them:", *lines])


def _noted() -> list[RemovalNote]:
    """Read all notes. Skip damaged lines, and return none if the file cannot be read."""
    removals = []
    with contextlib.suppress(OSError):
        for line in removals_file().read_bytes().splitlines():
            with contextlib.suppress(ValidationError):
                removals.append(RemovalNote.model_validate_json(line))
    return removals


async def _to_repeat(bus: Bus, removal: RemovalNote, tokens: dict[str, TokenRecord]) -> str:
    """Return the command that repeats a removal. It is empty if the removal holds, or concerns another broker."""
    entry = removal.entry
    if entry.run is not None:
        # The note is about a deleted run. A run of the same name on another broker has another first event.
        start = await bus.find(filter_of(RunStarted, run=entry.run))
        is_back = start is not None and start.event.id == removal.anchor
        return f"fedbus run delete {entry.run}" if is_back and not await _is_recorded(bus, entry) else ""
    if (token := tokens.get(removal.anchor)) is None:
        # The token was not issued by this broker, or only after the backup.
        return ""
    if entry.action == "withdrew":
        return "" if await _is_recorded(bus, entry) else f"fedbus site withdraw {token.site}"
    # The note is about a revoked token. Nothing is left to do if the token is still revoked, or has expired.
    if token.ended(datetime.now(UTC)):
        return ""
    return f"fedbus site revoke {token.site}" if token.site else f"fedbus token revoke {token.id}"


async def _is_recorded(bus: Bus, entry: AuditEntry) -> bool:
    """Return whether the audit trail has this entry, or a later one that repeats it."""
    recorded = await AuditTrail(bus.connection).entries(entry.action)
    return any((other.run, other.sites) == (entry.run, entry.sites) and other.time >= entry.time for other in recorded)
