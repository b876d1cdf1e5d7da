"""The audit trail is bounded for each reader, and runs go on if its stream is lost."""

from __future__ import annotations

from pathlib import Path

import pytest

from fedbus.agents.core.client_protocol.grants import Grant
from fedbus.agents.core.client_protocol.site_data import SiteDataIndex
from fedbus.agents.core.schemas.events import ROLES, UserEvaluated
from fedbus.agents.gateway.driver.access_log import AccessLog
from fedbus.bus.broker import login_checks
from fedbus.bus.broker.audit import AuditTrail
from fedbus.bus.broker.server import embedded_server
from fedbus.bus.client import Bus
from fedbus.bus.schemas.audit import AUDIT_STREAM, KEPT_ENTRIES, AuditEntry
from fedbus.coordinator.accountability import read_audit_trail
from tests.support.fast_broker import fast_broker

READ = AuditEntry(action="read", token="busy", sites=("lyon",))
WITHDRAWAL = AuditEntry(action="withdrew", by="root", sites=("lyon",))


async def test_many_reads_push_out_only_those_of_the_same_token_and_site() -> None:
    others = [WITHDRAWAL, AuditEntry(action="read", token="busy", sites=("bern",))]
    async with fast_broker() as server, Bus.connect(server.settings, name="cli") as bus:
        for entry in others:
            await AuditTrail(bus.connection).add(entry)
        for _ in range(KEPT_ENTRIES):
            await bus.connection.nc.publish(READ.subject, b"{}")
        await AuditTrail(bus.connection).add(READ)
        info = await bus.connection.js.stream_info(AUDIT_STREAM, subjects_filter="audit.>")
    assert info.state.subjects == {READ.subject: KEPT_ENTRIES} | {entry.subject: 1 for entry in others}


async def test_a_read_is_recorded_although_the_gateway_has_skipped_the_runs_events(bus: Bus, unique_run: str) -> None:
    sums = await bus.objects.put(b"{}")
    await bus.publish(UserEvaluated(run=unique_run, round=0, user="oslo", model=sums.sha256, sums=sums))
    index = SiteDataIndex()
    index.sites_of[unique_run] = ("oslo",)
    await AccessLog(bus, index).read_object(Grant("viewer", "watch"), sums.sha256)
    (entry,) = (it for it in await AuditTrail(bus.connection).entries("read") if it.run == unique_run)
    assert (entry.token, entry.sites, entry.run, entry.detail) == ("viewer", ("oslo",), unique_run, "scores")


def test_a_gateway_records_reads_and_only_the_operator_anything_else() -> None:
    assert {role for role in ROLES if login_checks.should_allow(role, READ.subject)} == {"cli", "gateway"}
    assert {role for role in ROLES if login_checks.should_allow(role, WITHDRAWAL.subject)} == {"cli"}


async def test_a_lost_trail_is_reported_and_stops_nothing(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    async with embedded_server(tmp_path) as server, Bus.connect(server.settings, name="cli") as bus:
        await bus.connection.js.delete_stream(AUDIT_STREAM)
        await AuditTrail(bus.connection).add(READ)
        async with Bus.connect(server.settings, name="audit", create_streams=False) as reading:
            assert (await read_audit_trail(reading)).losses == ["the broker has no stream for it"]
    assert "fedbus streams" in caplog.text
