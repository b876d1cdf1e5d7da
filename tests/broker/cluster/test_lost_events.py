"""A run that needs an event which a damaged store has lost fails within seconds with the reason. Others continue."""

from __future__ import annotations

import asyncio
from pathlib import Path

import httpx2
import pytest

from fedbus.agents.core.schemas.events import ImagesLabelled, RoundStarted, RunFinished, RunStarted, TaskAssigned
from fedbus.agents.dispatcher import service as dispatcher
from fedbus.agents.gateway.service import running_gateway
from fedbus.agents.gateway.settings import GatewaySettings
from fedbus.agents.labeller import service as labeller
from fedbus.bus.broker.server import EmbeddedServer, embedded_server
from fedbus.bus.client import Bus
from fedbus.bus.process.tasks import background
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.subjects import EVENT_STREAM, event_subject, events_of_type
from fedbus.dashboard.routes import with_dashboard
from fedbus.starting.begin import start_run
from tests.broker.commands import run_command
from tests.broker.test_telemetry import agent
from tests.chaos.system import small
from tests.conftest import wait_for
from tests.support.small_data import sources

WITHIN_S = 20.0
USERS = 2


async def first_events(bus: Bus, kind: type[Payload], count: int, run: str = "*") -> list[Stored]:
    """Wait for the first ``count`` events of a type, and return them."""
    found: list[Stored] = []
    async with asyncio.timeout(WITHIN_S), bus.follow(events_of_type(kind.TYPE, run)) as items:
        async for item in items:
            found += [item] if isinstance(item, Stored) else []
            if len(found) == count:
                break
    return found


def damage(store: Path, subject: str) -> None:
    """Change one byte of the event on this subject."""
    (block,) = store.rglob(f"{EVENT_STREAM}/msgs/*.blk")
    body = bytearray(block.read_bytes())
    position = body.find(subject.encode())
    assert position > 0
    # The event itself follows its subject.
    body[position + len(subject) + 20] ^= 1
    block.write_bytes(body)


@pytest.mark.timeout(120)
@pytest.mark.parametrize("lost", [RunStarted, RoundStarted, ImagesLabelled])
@pytest.mark.in_ci("ImagesLabelled")
async def test_a_run_that_needs_a_lost_event_fails_with_the_reason_and_another_goes_on(
    tmp_path: Path, lost: type[Payload], monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    store = tmp_path / "nats"
    async with embedded_server(store) as server, Bus.connect(server.settings, name="test", wait_s=10) as bus:
        for run in ("hurt", "sound"):
            await start_run(bus, run, small(users=USERS, images=1), sources())
            await bus.publish(RoundStarted(run=run, round=1))
        async with background(labeller.serve(bus, asyncio.Event())):
            await first_events(bus, ImagesLabelled, 2 * USERS)
        hurt = (await first_events(bus, lost, 1, run="hurt"))[0]
    damage(store, event_subject(hurt.event.data))
    async with embedded_server(store) as server, Bus.connect(server.settings, name="test", wait_s=10) as bus:
        async with agent("dispatcher", dispatcher.serve, server.settings, monkeypatch, caplog) as http:
            (ended,) = await first_events(bus, RunFinished, 1, "hurt")
            await first_events(bus, TaskAssigned, USERS, "sound")
            readiness = (await http.get("/readyz")).text
        assert isinstance(ended.event.data, RunFinished)
        assert ended.event.data.status == "failed"
        assert f"lost events: {hurt.sequence}" in ended.event.data.reason
        assert f"event {hurt.sequence} of the stream cannot be read" in readiness
        assert await bus.find(events_of_type(RunFinished.TYPE, "sound")) is None


@pytest.mark.timeout(120)
async def test_watch_and_verify_name_a_lost_event_and_go_on(tmp_path: Path) -> None:
    store = tmp_path / "nats"
    async with embedded_server(store) as server, Bus.connect(server.settings, name="test", wait_s=10) as bus:
        await start_run(bus, "hurt", small(users=USERS, images=1), sources())
        lost = await bus.publish(RoundStarted(run="hurt", round=1))
        await bus.publish(RunFinished(run="hurt", status="completed", rounds=0))
    damage(store, event_subject(RoundStarted(run="hurt", round=1)))
    async with embedded_server(store) as server:
        watching, verifying = command(server, "watch", "hurt", "--json"), command(server, "verify", "hurt")
        watched, verified = await asyncio.gather(watching, verifying)
    assert f"event {lost.sequence} of the stream cannot be read" in watched
    assert "run.finished" in watched
    assert f"the stream has no event {lost.sequence}" in verified


@pytest.mark.large
@pytest.mark.timeout(120)
@pytest.mark.full
async def test_a_lost_start_is_named_by_watch_and_by_the_gateway(tmp_path: Path) -> None:
    store = tmp_path / "nats"
    async with embedded_server(store) as server, Bus.connect(server.settings, name="test", wait_s=10) as bus:
        await start_run(bus, "hurt", small(users=USERS, images=1), sources())
        await bus.publish(RoundStarted(run="hurt", round=1))
        (lost,) = await first_events(bus, RunStarted, 1)
    damage(store, event_subject(lost.event.data))
    async with embedded_server(store) as server, Bus.connect(server.settings, name="test", wait_s=10) as bus:
        watched, unknown = await asyncio.gather(command(server, "watch", "hurt"), command(server, "watch", "never"))
        settings = GatewaySettings(port=0, spool_dir=tmp_path / "spool", static_dir=tmp_path)
        async with running_gateway(bus, settings, with_dashboard) as url, httpx2.AsyncClient(base_url=url) as http:

            async def is_reported() -> bool:
                answer = await http.get("/readyz")
                named = f"event {lost.sequence} of the stream cannot be read" in answer.text
                return named and answer.status_code == 200

            await wait_for(is_reported, within_s=WITHIN_S)
    assert "[run_start_lost]" in watched
    assert f"event {lost.sequence} of the stream cannot be read" in watched
    assert "[run_unknown]" in unknown


async def command(server: EmbeddedServer, *arguments: str) -> str:
    """Run a fedbus command until it ends, and return its output."""
    _, output = await run_command(server, *arguments)
    return output
