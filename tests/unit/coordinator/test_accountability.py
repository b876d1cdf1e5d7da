"""The coordinator's audit trail has each act once, and tells lost entries from those that it never had."""

from __future__ import annotations

from datetime import datetime, timedelta
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from fedbus.agents.core.schemas.events import RunFinished
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.bus.broker.audit import TrailExtent
from fedbus.bus.memory.bus import MemoryBus
from fedbus.bus.memory.log import EventLog
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.schemas.audit import AuditEntry
from fedbus.bus.schemas.tokens import COMMAND_NOTE, new_token
from fedbus.cli.server import audit_trail
from fedbus.coordinator import accountability
from fedbus.coordinator.accountability import Trail, TrailIncompleteError, read_audit_trail
from tests.support.builders import START, config, run_started


def at(hours: float) -> datetime:
    return START + timedelta(hours=hours)


BERN = new_token("site", site="bern")[1].model_copy(update={"created": at(-1)})
INVITED = AuditEntry(id=f"invited-{BERN.id}", time=at(-1), action="invited", by="ada", sites=("bern",))


class Broker(MemoryBus):
    connection = None


@pytest.fixture
def read(monkeypatch: pytest.MonkeyPatch):
    """Read the trail of a broker on which ``starter`` has started three runs at ``START``."""

    async def read(extent: TrailExtent | None, stored: list[AuditEntry], starter: str, *tokens) -> Trail:
        bus = Broker(EventLog(lambda: START), MemoryObjects())
        for run, sites, status in (
            ("heart", ("bern",), "cancelled"),
            ("lung", ("bern",), "failed"),
            ("cats", (), "cancelled"),
        ):
            settings = config(users=1).model_copy(update={"sites": sites})
            await bus.publish(run_started(settings).model_copy(update={"run": run, "by": starter}))
            await bus.publish(RunFinished(run=run, status=status, rounds=0, by="bob"))
        bus.tokens = SimpleNamespace(all=AsyncMock(return_value=[BERN, *tokens]))
        stream = SimpleNamespace(extent=AsyncMock(return_value=extent), entries=AsyncMock(return_value=stored))
        monkeypatch.setattr(accountability, "AuditTrail", lambda connection: stream)
        return await read_audit_trail(bus)

    return read


async def test_tokens_and_runs_at_sites_add_the_entries_that_are_not_stored(read) -> None:
    revoked = new_token("watch")[1].model_copy(update={"created": at(-3), "revoked": at(2)})
    _, of_command = new_token("admin", note=COMMAND_NOTE)
    trail = await read(TrailExtent(at(-2), 0, False), [INVITED], "eve", revoked, of_command)
    assert [(entry.action, entry.by, entry.run, entry.time) for entry in trail.entries] == [
        ("invited", "", None, at(-3)),
        ("invited", "ada", None, at(-1)),
        ("started", "eve", "heart", START),
        ("cancelled", "bob", "heart", START),
        ("started", "eve", "lung", START),
        ("revoked", "", None, at(2)),
    ]
    assert trail.losses == trail.limits == []


@pytest.mark.parametrize(
    ("extent", "stored", "starter", "is_loss"),
    [
        (None, [], "eve", True),
        (None, [], "", True),
        (TrailExtent(at(1), 0, False), [], "eve", True),
        (TrailExtent(at(1), 0, False), [], "", False),
        (TrailExtent(at(-0.5), 0, False), [], "eve", False),
        (TrailExtent(at(-2), 3, False), [INVITED], "eve", True),
        (TrailExtent(at(-2), 3, True), [INVITED], "eve", False),
    ],
)
async def test_a_gap_is_a_loss_unless_it_can_have_a_harmless_reason(read, extent, stored, starter, is_loss) -> None:
    trail = await read(extent, stored, starter)
    assert (len(trail.losses), len(trail.limits)) == (is_loss, not is_loss)


def test_only_reads_of_one_item_in_one_second_share_a_line(monkeypatch, capsys) -> None:
    first = {"action": "read", "by": "ada", "token": "one", "detail": "summary", "time": START}
    changes = [
        {},
        {},
        {"token": "two"},
        {"detail": "scores"},
        {"run": "heart"},
        {"time": at(1)},
        {"action": "refused"},
        {},
    ]
    entries = []
    for number, change in enumerate(changes):
        first |= change
        entries.append(AuditEntry(**first, sites=("lyon" if number else "oslo",)))

    def lines(site: str = "", *losses: str) -> list[str]:
        monkeypatch.setattr(audit_trail, "_read", AsyncMock(return_value=Trail(entries, [*losses], [])))
        audit_trail.print_trail(site)
        return capsys.readouterr().out.splitlines()

    shared, *others = lines()
    assert (shared.endswith("lyon, oslo"), "ada (token one)" in shared, len(others)) == (True, True, 6)
    assert lines("oslo") == [shared.replace("lyon, ", "")]
    with pytest.raises(WrongUsageError, match="bern"):
        lines("bern")
    with pytest.raises(TrailIncompleteError, match="3 entries"):
        lines("", "3 entries")
