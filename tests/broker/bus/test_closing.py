"""Closing a connection sends pending messages, and causes no traceback if the broker is frozen or gone."""

from __future__ import annotations

import asyncio
import gc
import os
import signal
from datetime import UTC, datetime
from pathlib import Path

import pytest
from nats.errors import StaleConnectionError

from fedbus.agents.core.schemas.events import Heartbeat
from fedbus.bus.broker.server import EmbeddedServer, embedded_server
from fedbus.bus.client import Bus
from fedbus.bus.errors import BrokerUnavailableError


async def test_a_connection_to_a_frozen_broker_is_closed_without_a_traceback(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    async with embedded_server(tmp_path) as server:
        assert isinstance(server, EmbeddedServer)
        try:
            async with Bus.connect(server.settings, name="test", wait_s=10) as bus:
                os.kill(server.pid, signal.SIGSTOP)
                assert bus.statistics().connected
        finally:
            os.kill(server.pid, signal.SIGCONT)
    # asyncio reports abandoned tasks when they are garbage collected.
    gc.collect()
    assert "never retrieved" not in caplog.text


async def test_the_last_messages_before_closing_arrive(tmp_path: Path) -> None:
    async with (
        embedded_server(tmp_path) as server,
        Bus.connect(server.settings, name="subscriber", wait_s=10) as bus,
        bus.subscribe_live(Heartbeat) as heartbeats,
    ):
        async with Bus.connect(server.settings, name="publisher", wait_s=10) as leaving:
            for index in range(500):
                await leaving.publish_live(
                    Heartbeat(role="evaluator", id=str(index), time=datetime.now(UTC), uptime_s=1.0)
                )
        async with asyncio.timeout(10):
            async for beat in heartbeats:
                if beat.id == "499":
                    break


@pytest.mark.parametrize("steps", range(4))
async def test_closing_cancels_nobody_and_ends_all_waiting(bus, steps):
    async def lose_and_close():
        await bus.connection.nc._process_op_err(StaleConnectionError())
        for _ in range(steps):
            await asyncio.sleep(0)
        await bus.connection.nc.close()

    closing = asyncio.create_task(lose_and_close())
    await asyncio.wait([closing])
    assert not closing.cancelled()
    with pytest.raises(BrokerUnavailableError, match="is closed"):
        await asyncio.wait_for(bus.connection.connected(), 30)


@pytest.mark.parametrize("steps", [1, 2])
async def test_a_task_that_is_cancelled_while_it_closes_stays_cancelled(bus, steps):
    closing = asyncio.create_task(bus.connection.nc.close())
    for _ in range(steps):
        await asyncio.sleep(0)
    assert closing.cancel()
    await asyncio.wait([closing])
    assert closing.cancelled()
