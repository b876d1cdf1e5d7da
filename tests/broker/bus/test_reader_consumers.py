"""Differently named programs share the login ``reader``, and each keeps its own consumer."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from fedbus.agents.core.schemas.events import RoundStarted
from fedbus.bus.broker.accounts import new_passwords
from fedbus.bus.broker.permissions import READER_CONSUMERS
from fedbus.bus.broker.reader_consumers import TooManyReadersError
from fedbus.bus.broker.server import embedded_server
from fedbus.bus.client import Bus
from fedbus.bus.schemas.payload import READER
from fedbus.bus.schemas.subjects import EVENT_STREAM, EVENTS
from fedbus.bus.workers.retry_requests import RetryConsumer


@pytest.fixture
async def buses(tmp_path: Path) -> AsyncIterator[tuple[Bus, Bus]]:
    async with (
        embedded_server(tmp_path, passwords=new_passwords()) as server,
        Bus.connect(server.settings, name="cli", wait_s=10) as operator,
        Bus.connect(server.settings_for(READER), name=READER, wait_s=10) as reader,
    ):
        yield operator, reader


async def consumer_of(reader: Bus, name: str) -> str:
    async with reader.pull(name, EVENTS) as consumer:
        return consumer.name


async def test_each_name_has_its_own_position_dead_letters_and_retries(buses: tuple[Bus, Bus]) -> None:
    operator, reader = buses
    event = await operator.publish(RoundStarted(run="shop", round=1))
    async with reader.pull("mail", EVENTS) as mail:
        (delivery,) = await mail.fetch(1, timeout_s=10)
        await delivery.ack()
    async with reader.pull("chat", EVENTS) as chat, RetryConsumer(chat).open() as retries:
        (delivery,) = await chat.fetch(1, timeout_s=10)
        await delivery.terminate("the chat is down")
        (letter,) = await operator.dead_letters()
        assert (await operator.retry(letter)).asked == (chat.name,)
        (delivery,) = await retries.fetch(1, timeout_s=10)
        assert delivery.stored.sequence == event.sequence
        await delivery.ack()
    assert not await operator.dead_letters()
    async with reader.pull("mail", EVENTS) as mail:
        assert await mail.pending() == 0


async def test_a_consumer_of_new_events_begins_at_its_first_start(buses: tuple[Bus, Bus]) -> None:
    operator, reader = buses
    for earlier_starts in range(2):
        await operator.publish(RoundStarted(run="shop", round=earlier_starts + 1))
        async with reader.pull("mail", EVENTS, only_new=True) as mail:
            assert await mail.pending() == earlier_starts


async def test_programs_that_start_at_once_share_a_consumer_only_if_they_share_a_name(buses: tuple[Bus, Bus]) -> None:
    _, reader = buses
    consumers = await asyncio.gather(*(consumer_of(reader, name) for name in "abcabc"))
    assert consumers[:3] == consumers[3:]
    assert len(set(consumers)) == 3


async def test_a_name_beyond_the_limit_is_refused_until_a_consumer_is_deleted(buses: tuple[Bus, Bus]) -> None:
    _, reader = buses
    for number in range(2, READER_CONSUMERS + 1):
        await reader.connection.js.add_consumer(EVENT_STREAM, durable_name=f"reader_{number}")
    assert await consumer_of(reader, "mail") == "reader_1"
    with pytest.raises(TooManyReadersError, match=r"reader_1 \(mail\)"):
        await consumer_of(reader, "chat")
    await reader.connection.js.delete_consumer(EVENT_STREAM, "reader_7")
    assert await consumer_of(reader, "mail") == "reader_1"
    assert await consumer_of(reader, "chat") == "reader_7"
