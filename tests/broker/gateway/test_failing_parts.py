"""Failures of the gateway's background tasks, and connections that wait for an effect."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from fedbus.agents.core.client_protocol.messages import Pong
from fedbus.agents.gateway.driver.client_outbox import Outbox
from fedbus.agents.gateway.driver.core_driver import CoreDriver
from fedbus.agents.gateway.settings import GatewaySettings
from fedbus.bus.client import Bus
from fedbus.bus.errors import BrokerUnavailableError


async def test_the_error_of_a_background_task_is_raised_unchanged(
    bus: Bus, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def fails(self: CoreDriver) -> None:
        raise BrokerUnavailableError("gone")

    monkeypatch.setattr(CoreDriver, "_tick", fails)
    with pytest.raises(BrokerUnavailableError, match="gone"):
        async with asyncio.timeout(10), CoreDriver(bus, GatewaySettings(port=0, spool_dir=tmp_path)):
            await asyncio.Event().wait()


async def test_a_connection_continues_if_another_effect_ends_its_wait(bus: Bus, tmp_path: Path) -> None:
    """For example, the end of a lease does so while its second upload waits for the first."""
    async with asyncio.timeout(10), CoreDriver(bus, GatewaySettings(port=0, spool_dir=tmp_path)) as driver:
        connection = driver.connect(Outbox(), "127.0.0.1")
        connection.busy = True
        reading = asyncio.create_task(driver.receive(connection, "{}"))
        await asyncio.sleep(0)
        assert not reading.done()
        connection.busy = False
        driver.core.effects.send(connection, Pong())
        # Any call of the core starts the queued effects.
        driver.timed_out(driver.connect(Outbox(), "127.0.0.1"))
        await reading
