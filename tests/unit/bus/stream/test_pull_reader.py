"""A pull reader asks only for the messages that it lacks, and notices when its consumer is gone."""

from __future__ import annotations

import json
from datetime import UTC, datetime
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest
from nats.aio.msg import Msg

from fedbus.bus.stream.pull_reader import ConsumerGone, MessageMetadata, PullReader, metadata_of


class Consumer:
    """The broker's side of one reader."""

    def __init__(self) -> None:
        self.connection = SimpleNamespace(losses=0, nc=AsyncMock(new_inbox=Mock()))
        self.reader = PullReader(self.connection, "EVENTS", "worker")

    async def asked(self, batch: int) -> int:
        """Let the reader fill a batch, and return how many messages it has asked for."""
        publish = self.connection.nc.publish
        publish.reset_mock()
        await self.reader.request(batch)
        return json.loads(publish.call_args.args[1])["batch"] if publish.called else 0

    async def send(self, data: bytes = b"", headers: dict[str, str] | None = None) -> None:
        """Send an event, or without data a status."""
        deliver = self.connection.nc.subscribe.call_args.kwargs["cb"]
        await deliver(Msg(None, reply="ack" if data else "", data=data, headers=headers))


async def test_a_reader_asks_again_once_more_than_half_of_its_batch_is_lacking() -> None:
    consumer = Consumer()
    assert [await consumer.asked(6), await consumer.asked(6)] == [6, 0]
    for data in (b"a", b"b", b"c", b"d", b"e"):
        await consumer.send(data, {"Status": "409"})
    await consumer.send(headers={"Status": "100"})
    assert [message.data for message in await consumer.reader.take(3, timeout_s=0)] == [b"a", b"b", b"c"]
    assert await consumer.asked(6) == 0
    await consumer.send(headers={"Status": "408", "Nats-Pending-Messages": "1"})
    assert await consumer.asked(6) == 4
    assert ([message.data for message in consumer.reader.drain()], consumer.reader.buffered) == ([b"d", b"e"], 0)


@pytest.mark.parametrize(("is_lost", "subscriptions"), [(False, 1), (True, 2)])
async def test_requests_are_void_after_a_deletion_or_a_lost_connection(is_lost: bool, subscriptions: int) -> None:
    consumer = Consumer()
    await consumer.asked(6)
    if is_lost:
        consumer.connection.losses += 1
    else:
        await consumer.send(headers={"Status": "409", "Description": "Consumer Deleted"})
    with pytest.raises(ConsumerGone):
        await consumer.asked(6)
    consumer.reader.forget_requests()
    assert [await consumer.asked(6), await consumer.asked(6)] == [6, 0]
    assert consumer.connection.nc.subscribe.await_count == subscriptions


@pytest.mark.parametrize("subject", ["$JS.ACK.EVENTS.worker.{}", "$JS.ACK.hub.account.EVENTS.worker.{}.random"])
def test_metadata_are_read_with_and_without_a_domain(subject: str) -> None:
    message = Msg(None, reply=subject.format("2.30.4.1767225600123456999.5"))
    assert metadata_of(message) == MessageMetadata(2, 30, 4, datetime(2026, 1, 1, microsecond=123456, tzinfo=UTC), 5)
