"""Watchers never use up the consumers that agents need."""

import asyncio
import contextlib
from dataclasses import replace

import pytest
import pytest_asyncio
from nats.js.api import ConsumerConfig
from nats.js.errors import APIError

from fedbus.agents.core.schemas.events import RoundStarted
from fedbus.bus.broker import consumer_slots
from fedbus.bus.broker.accounts import new_passwords
from fedbus.bus.client import Bus, CaughtUp
from fedbus.bus.errors import TooManyWatchersError
from fedbus.bus.interface import stored_events
from fedbus.bus.schemas.subjects import EVENT_STREAM, events_of
from tests.conftest import wait_for
from tests.support.fast_broker import fast_broker

RUN = events_of("shop")


@pytest_asyncio.fixture
async def buses():
    """The connections of the operator and of an agent to a new broker."""
    async with (
        fast_broker(passwords=new_passwords()) as server,
        Bus.connect(server.settings, name="cli", wait_s=10) as operator,
        Bus.connect(server.settings_for("evaluator"), name="evaluator", wait_s=10) as agent,
    ):
        yield operator, agent


async def limit_consumers(operator, limit):
    config = (await operator.connection.stream_info(EVENT_STREAM)).config
    await operator.connection.js.update_stream(replace(config, max_consumers=limit))


async def has_consumers(bus, count):
    return (await bus.connection.stream_info(EVENT_STREAM)).state.consumer_count == count


async def watch(bus, watchers, **options):
    items = await watchers.enter_async_context(bus.follow(RUN, **options))
    return await anext(items)


@pytest.mark.parametrize("live", [True, False])
async def test_a_reader_leaves_no_consumer_behind(buses, live):
    _, agent = buses
    for _ in range(5):
        async with agent.follow(RUN, live=live) as items:
            assert isinstance(await anext(items), CaughtUp)
    await wait_for(lambda: has_consumers(agent, 0), within_s=20)


async def test_watchers_that_come_together_leave_the_reserve_to_agents(buses, monkeypatch):
    operator, agent = buses
    monkeypatch.setattr(consumer_slots, "WATCHER_WAIT_S", 0)
    await limit_consumers(operator, 20)
    async with asyncio.timeout(20), contextlib.AsyncExitStack() as watchers:
        outcomes = await asyncio.gather(*(watch(operator, watchers) for _ in range(30)), return_exceptions=True)
        assert [type(outcome) for outcome in outcomes] == [CaughtUp] * 16 + [TooManyWatchersError] * 14
        assert isinstance(await watch(agent, watchers, essential=True), CaughtUp)
        event = await operator.publish(RoundStarted(run="shop", round=1))
        assert [stored.sequence async for stored in stored_events(agent, RUN)] == [event.sequence]
        async with agent.pull("evaluator", RUN) as consumer:
            assert len(await consumer.fetch(1, timeout_s=10)) == 1


async def test_an_agent_waits_while_other_programs_have_all_consumers(buses, caplog):
    operator, agent = buses
    await limit_consumers(operator, 1)
    await operator.connection.js.add_consumer(EVENT_STREAM, ConsumerConfig(durable_name="foreign"))
    async with asyncio.timeout(20), contextlib.AsyncExitStack() as watchers:
        following = asyncio.create_task(watch(agent, watchers, essential=True))
        await wait_for(lambda: "no further consumer" in caplog.text)
        await operator.connection.js.delete_consumer(EVENT_STREAM, "foreign")
        assert isinstance(await following, CaughtUp)


async def test_the_documented_limit_is_that_of_the_server(buses):
    operator, _ = buses
    config = ConsumerConfig(mem_storage=True, inactive_threshold=60)
    for _ in range(consumer_slots.MAX_CONSUMERS):
        await operator.connection.js.add_consumer(EVENT_STREAM, config)
    with pytest.raises(APIError, match="10026"):
        await operator.connection.js.add_consumer(EVENT_STREAM, config)
