"""After a restore from a backup, the operator is told exactly the removals that this broker has lost."""

from __future__ import annotations

import re
from datetime import timedelta
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from fedbus.bus.schemas.audit import AuditEntry
from fedbus.bus.schemas.tokens import TokenRecord
from fedbus.coordinator import removal_notes
from fedbus.coordinator.removal_notes import RemovalNote, note_removal, restore_warning, restored_tokens
from tests.support.builders import START

REVOKED = AuditEntry(action="revoked", time=START)
WITHDREW = AuditEntry(action="withdrew", sites=("bern",), time=START)
DELETED = AuditEntry(action="deleted", run="heart", time=START)
TOKENS = {"of-bern": {"site": "bern"}, "plain": {}, "revoked": {"revoked": START}, "expired": {"expires": START}}


def broker(monkeypatch: pytest.MonkeyPatch, *trail: AuditEntry) -> SimpleNamespace:
    async def entries(action: str) -> list[AuditEntry]:
        return [entry for entry in trail if entry.action == action]

    monkeypatch.setattr(removal_notes, "AuditTrail", lambda connection: SimpleNamespace(entries=entries))
    tokens = [TokenRecord.model_construct(id=name, **fields) for name, fields in TOKENS.items()]
    return SimpleNamespace(
        connection=None,
        tokens=SimpleNamespace(all=AsyncMock(return_value=tokens)),
        find=AsyncMock(return_value=SimpleNamespace(event=SimpleNamespace(id="start"))),
    )


def changed(entry: AuditEntry, hours: int = 0, **fields: object) -> AuditEntry:
    return entry.model_copy(update={"time": START + timedelta(hours=hours), **fields})


@pytest.fixture(autouse=True)
def own_notes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))


@pytest.mark.parametrize(
    ("entry", "anchor", "trail", "command"),
    [
        (REVOKED, "plain", [], "token revoke plain"),
        (REVOKED, "of-bern", [], "site revoke bern"),
        (REVOKED, "revoked", [], None),
        (REVOKED, "expired", [], None),
        (REVOKED, "of another broker", [], None),
        (WITHDREW, "of-bern", [changed(WITHDREW, -1), changed(WITHDREW, sites=("lyon",))], "site withdraw bern"),
        (WITHDREW, "of-bern", [WITHDREW], None),
        (WITHDREW, "of another broker", [], None),
        (DELETED, "start", [changed(DELETED, run="lung"), changed(DELETED, action="started")], "run delete heart"),
        (DELETED, "start", [changed(DELETED, 1)], None),
        (DELETED, "of another broker", [], None),
    ],
)
async def test_only_an_undone_removal_is_named_and_only_once(monkeypatch, entry, anchor, trail, command) -> None:
    for _ in range(2):
        note_removal(RemovalNote(entry=entry, anchor=anchor))
    bus = broker(monkeypatch, *trail)
    warning = await restore_warning(bus)
    assert re.findall(r"fedbus (.*?) +#", warning) == [command] if command else not warning
    assert await restored_tokens(bus) == ([anchor] if command and entry is REVOKED else [])


async def test_half_a_note_spoils_no_later_one(monkeypatch: pytest.MonkeyPatch) -> None:
    note_removal(RemovalNote(entry=REVOKED, anchor="plain"))
    with removal_notes.removals_file().open("a") as file:
        file.write('\n{"entry": {"act')
    note_removal(RemovalNote(entry=REVOKED, anchor="of-bern"))
    assert await restored_tokens(broker(monkeypatch)) == ["of-bern", "plain"]
