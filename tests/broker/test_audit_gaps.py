"""``fedbus site audit`` says if the trail is missing or shortened."""

from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest

from fedbus.bus.broker import audit
from fedbus.bus.broker.server import EmbeddedServer, embedded_server
from fedbus.bus.client import Bus
from fedbus.bus.schemas.audit import AuditEntry
from fedbus.bus.schemas.tokens import new_token
from fedbus.coordinator.accountability import read_audit_trail, store_token
from tests.commands.conftest import Shell
from tests.commands.conftest import shell as shell
from tests.support.builders import config, run_started

READ = AuditEntry(action="read", token="abc", sites=("lyon",), detail="summary")


@pytest.fixture
async def server(tmp_path: Path) -> AsyncIterator[EmbeddedServer]:
    async with embedded_server(tmp_path / "nats") as server:
        yield server


@pytest.fixture
async def bus(server: EmbeddedServer) -> AsyncIterator[Bus]:
    """A broker with an invitation, a run at the site, and two reads."""
    async with Bus.connect(server.settings, name="cli") as bus:
        await store_token(bus, new_token("site", site="lyon")[1])
        at_site = config().model_copy(update={"sites": ("lyon",), "users": 1})
        await bus.publish(run_started(at_site).model_copy(update={"by": "ada"}))
        for name in ("first", "second"):
            await audit.AuditTrail(bus.connection).add(READ.model_copy(update={"id": name}))
        yield bus


async def limit(bus: Bus, **limits: int) -> None:
    stream = (await bus.connection.stream_info("AUDIT")).config
    await bus.connection.js.update_stream(replace(stream, **limits))


async def test_a_deleted_trail_is_reported_also_after_a_restart(server: EmbeddedServer, bus: Bus, shell: Shell) -> None:
    broker = {"NATS_URL": server.url, "NATS_TOKEN": server.token}
    assert "not complete" not in await shell.run("site", "audit", **broker)
    await bus.connection.js.delete_stream("AUDIT")
    said = await shell.run("site", "audit", code=1, **broker)
    assert "no stream" in said
    assert "ada started the run" in said
    async with Bus.connect(server.settings, name="cli") as restarted:
        (loss,) = (await read_audit_trail(restarted)).losses
    assert "no reads from before" in loss


async def test_removed_entries_are_reported(bus: Bus) -> None:
    await limit(bus, max_msgs_per_subject=1)
    assert (await read_audit_trail(bus)).losses == ["it has lost 1 of its entries"]


async def test_reads_beyond_the_limit_are_no_loss(bus: Bus, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(audit, "KEPT_ENTRIES", 1)
    await limit(bus, max_msgs_per_subject=1)
    trail = await read_audit_trail(bus)
    assert (trail.losses, len(trail.limits)) == ([], 1)


async def test_an_invitation_from_before_the_trail_is_no_loss(bus: Bus) -> None:
    await bus.tokens.put(new_token("site", site="bern")[1])
    trail = await read_audit_trail(bus)
    assert (trail.losses, len(trail.limits)) == ([], 1)
