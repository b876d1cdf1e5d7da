"""The audit trail is bounded for each reader, and a broker of an earlier version works without it."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from fedbus.agents.core.schemas.events import ROLES
from fedbus.bus.broker import permissions, topology
from fedbus.bus.broker.audit import AuditTrail
from fedbus.bus.broker.server import embedded_server
from fedbus.bus.client import Bus
from fedbus.bus.schemas.audit import AUDIT_STREAM, KEPT_ENTRIES, AuditEntry

READ = AuditEntry(action="read", token="busy", sites=("lyon",))
WITHDRAWAL = AuditEntry(action="withdrew", by="root", sites=("lyon",))


async def test_many_reads_push_out_only_those_of_the_same_token_and_site(bus: Bus) -> None:
    others = [WITHDRAWAL, AuditEntry(action="read", token="busy", sites=("bern",))]
    for entry in others:
        await AuditTrail(bus.connection).add(entry)
    for _ in range(KEPT_ENTRIES):
        await bus.connection.nc.publish(READ.subject, b"{}")
    await AuditTrail(bus.connection).add(READ)
    info = await bus.connection.js.stream_info(AUDIT_STREAM, subjects_filter="audit.>")
    assert info.state.subjects == {READ.subject: KEPT_ENTRIES} | {entry.subject: 1 for entry in others}


def test_a_gateway_records_reads_and_only_the_operator_anything_else() -> None:
    assert {role for role in ROLES if permissions.should_allow(role, READ.subject)} == {"cli", "gateway"}
    assert {role for role in ROLES if permissions.should_allow(role, WITHDRAWAL.subject)} == {"cli"}


@pytest.mark.large
@pytest.mark.parametrize(
    ("module", "name", "earlier", "remedy"),
    [
        (topology, "STREAMS", topology.STREAMS[:-1], "fedbus streams"),
        (permissions, "GATEWAY_ACTIONS", (), "fedbus nats-config"),
    ],
)
async def test_a_gateway_goes_on_and_warns_at_an_earlier_broker(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
    module: object,
    name: str,
    earlier: object,
    remedy: str,
) -> None:
    monkeypatch.setattr(module, name, earlier)
    async with asyncio.timeout(30), embedded_server(tmp_path, passwords=permissions.new_passwords()) as server:
        async with Bus.connect(server.settings, name="cli"):
            monkeypatch.undo()
        async with Bus.connect(server.settings_for("gateway"), name="gateway") as bus:
            await AuditTrail(bus.connection).add(READ)
    assert remedy in caplog.text
