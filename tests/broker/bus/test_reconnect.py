"""Clients follow a broker that moves to another port, and stop if it has lost events that they have read."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import shutil
from pathlib import Path

import pytest

from fedbus.bus.broker import connect
from fedbus.bus.broker.accounts import new_passwords
from fedbus.bus.broker.server import embedded_server
from fedbus.bus.broker.settings import BusSettings
from fedbus.bus.client import Bus
from fedbus.bus.errors import BrokerReplacedError
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import events_of
from tests.broker.bus.conftest import failed
from tests.conftest import wait_for

ROLE = "aggregator"


async def make_streams(settings: BusSettings) -> None:
    async with Bus.connect(settings, name="operator", wait_s=10):
        pass


# nats-py leaves the socket of a refused attempt to the garbage collector (2.16).
@pytest.mark.filterwarnings("ignore:.*StreamWriter:pytest.PytestUnraisableExceptionWarning")
async def test_all_that_is_under_way_goes_on_when_the_broker_has_another_port_and_other_logins(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    async with asyncio.timeout(60), contextlib.AsyncExitStack() as stack:
        async with embedded_server(tmp_path, passwords=new_passwords()) as first:
            await make_streams(first.settings)
            known = [first.settings_for(ROLE)]
            bus = await stack.enter_async_context(Bus.connect(lambda: known[-1], name=ROLE))
            items = await stack.enter_async_context(bus.follow(events_of("shop")))
            consumer = await stack.enter_async_context(bus.pull(ROLE, events_of("shop")))
            await bus.publish(failed("shop", 1))
            assert isinstance(await anext(items), Stored)
        waiting = asyncio.create_task(bus.publish(failed("shop", 2)))
        # On the old port, so that at first only the login is wrong.
        async with embedded_server(tmp_path, port=first.port, passwords=new_passwords()):
            await wait_for(lambda: "refuses" in caplog.text)
        second = await stack.enter_async_context(embedded_server(tmp_path, passwords=new_passwords()))
        known.append(second.settings_for(ROLE))
        assert (await waiting).created
        read = [await anext(items) for _ in range(2)]
        assert [item.sequence for item in read if isinstance(item, Stored)] == [2]
        pulled: set[int] = set()
        while pulled != {1, 2}:
            for delivery in await consumer.fetch(2, 10):
                await delivery.ack()
                pulled.add(delivery.stored.sequence)
        assert caplog.text.count("refuses") == 1
        assert [record.message for record in caplog.records if record.levelno >= logging.ERROR] == []
        await stack.pop_all().aclose()


async def test_a_store_that_went_back_in_time_ends_the_bus_of_whoever_has_read_more(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(connect, "GRACE_S", 0.5)
    store, backup = tmp_path / "store", tmp_path / "backup"
    async with embedded_server(store) as first, Bus.connect(first.settings, name="test") as bus:
        await bus.publish(failed("shop", 1))
    shutil.copytree(store, backup)
    async with asyncio.timeout(60), contextlib.AsyncExitStack() as stack:
        async with embedded_server(store, port=first.port):
            bus = await stack.enter_async_context(Bus.connect(first.settings, name="test"))
            await bus.publish(failed("shop", 2))
            items = await stack.enter_async_context(bus.follow(events_of("shop")))
            assert [type(await anext(items)).__name__ for _ in range(3)] == ["Stored", "Stored", "CaughtUp"]
        shutil.rmtree(store)
        backup.rename(store)
        async with embedded_server(store, port=first.port):
            with pytest.raises(BrokerReplacedError):
                await anext(items)
            with pytest.raises(BrokerReplacedError):
                await bus.publish(failed("shop", 3))
            await stack.pop_all().aclose()
