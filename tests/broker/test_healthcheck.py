"""The health check says whether an agent beats."""

from __future__ import annotations

import asyncio
import os
import sys
from functools import partial

from fedbus.agents.runtime.health import has_heartbeat
from fedbus.agents.runtime.process import run_agent
from fedbus.bus.broker.server import EmbeddedServer
from fedbus.bus.broker.settings import BusSettings
from fedbus.bus.client import Bus
from fedbus.bus.process.tasks import background
from tests.conftest import wait_for


async def idle(bus: Bus, stop: asyncio.Event) -> None:
    await stop.wait()


async def test_an_agent_that_beats_is_healthy_and_one_that_does_not_is_not(nats: EmbeddedServer) -> None:
    async with background(run_agent("idle", idle, load_settings=lambda: nats.settings)):
        await wait_for(partial(has_heartbeat, "idle", nats.settings))
        assert not await has_heartbeat("absent", nats.settings, within_s=0.5)


async def test_the_probe_of_a_container_passes_silently(nats: EmbeddedServer) -> None:
    assert nats.settings.token is not None
    login = {"NATS_URL": nats.settings.url, "NATS_TOKEN": nats.settings.token.get_secret_value()}
    async with background(run_agent("idle", idle, load_settings=lambda: nats.settings)):
        # Until the agent has made the streams, no agent is healthy.
        await wait_for(partial(has_heartbeat, "idle", nats.settings))
        probe = await asyncio.create_subprocess_exec(
            sys.executable,
            "-m",
            "fedbus.agents.runtime.health",
            "idle",
            env=os.environ | login,
            stderr=asyncio.subprocess.PIPE,
        )
        _, said = await probe.communicate()
    assert probe.returncode == 0
    assert said == b""


async def test_nothing_is_healthy_without_a_broker() -> None:
    assert not await has_heartbeat("idle", BusSettings(url="nats://127.0.0.1:9"), within_s=0.5)
