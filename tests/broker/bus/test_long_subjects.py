"""The permissions work with the subjects of nats-server 2.16, which a flag turns on in 2.15."""

import asyncio
import contextlib
import json
import os

import pytest
import pytest_asyncio

from fedbus.agents.core.schemas.events import RoundStarted
from fedbus.bus.broker.accounts import new_passwords, separate_accounts
from fedbus.bus.broker.settings import BusSettings
from fedbus.bus.client import Bus
from fedbus.bus.schemas.buckets import SHARED
from fedbus.bus.schemas.subjects import EVENT_STREAM, events_of
from tests.broker.bus.conftest import any_server


@pytest_asyncio.fixture(params=["", "hub"])
async def log_in(tmp_path, request):
    """A function that connects a role to a broker with long subjects, with or without a domain."""
    passwords = new_passwords()
    storage = {"store_dir": str(tmp_path)} | ({"domain": request.param} if request.param else {})
    config = f"feature_flags {{ js_ack_fc_v2: true }}\njetstream: {json.dumps(storage)}\n{separate_accounts(passwords)}"
    async with any_server(tmp_path / "server", config) as url, contextlib.AsyncExitStack() as connections:

        async def connect(role):
            settings = BusSettings(url=url, user=role, password=passwords[role])
            return await connections.enter_async_context(Bus.connect(settings, name=role, wait_s=10))

        yield connect


@pytest.mark.parametrize("role", ["labeller", "cli", "reader"])
async def test_an_acknowledged_event_is_done(log_in, role):
    operator, agent = await log_in("cli"), await log_in(role)
    async with asyncio.timeout(20), agent.pull(role, events_of("shop")) as consumer:
        await operator.publish(RoundStarted(run="shop", round=1))
        (delivery,) = await consumer.fetch(1, timeout_s=10)
        assert len(delivery._message.reply.split(".")) > 9
        await delivery.ack()
        assert (await operator.connection.js.consumer_info(EVENT_STREAM, role)).num_ack_pending == 0


async def test_a_stock_client_downloads_an_object_that_needs_flow_control(log_in):
    operator, agent = await log_in("cli"), await log_in("evaluator")
    content = os.urandom(8 << 20)
    ref = await operator.objects.put(content)
    async with asyncio.timeout(20):
        store = await agent.connection.js.object_store(SHARED)
        assert (await store.get(ref.name)).data == content
