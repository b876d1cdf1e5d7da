"""Pull messages of a JetStream consumer in batches. At most the requested number is buffered."""

from __future__ import annotations

import asyncio
import contextlib
import json
import time
from collections import deque
from collections.abc import AsyncIterator
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

from nats.aio.msg import Msg
from nats.aio.subscription import Subscription

from fedbus.bus.broker.connection import BrokerConnection
from fedbus.bus.broker.nats_client import best_effort

EXPIRES_S = 10.0
"""Seconds after which the broker ends a pull request with a status. Without one, the consumer is probably gone."""
_GRACE_S = 3.0
"""Seconds beyond the end of a request to wait for the broker's reply."""
_END_OF_REQUEST = ("404", "408", "409")
"""Statuses with which the broker ends a request early: it has no messages, has expired, or has met a conflict."""
_HEARTBEAT = "100"
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


@dataclass(frozen=True)
class MessageMetadata:
    """Delivery metadata of a message, from its reply subject.

    Attributes:
        delivered: how often the message was delivered, this time included.
        sequence: sequence in the stream.
        consumer_sequence: number of the delivery, counted by the consumer.
        time: when the broker stored the message.
        pending: matching messages that the consumer has yet to deliver.
    """

    delivered: int
    sequence: int
    consumer_sequence: int
    time: datetime
    pending: int


def metadata_of(message: Msg) -> MessageMetadata:
    """Parse the reply subject, which is ``$JS.ACK.[<domain>.<account>.]<stream>.<consumer>.<numbers>``."""
    tokens = message.reply.split(".")
    # Without domain and account, the subject has four tokens before its five numbers.
    first = 4 if len(tokens) == 9 else 6
    delivered, sequence, consumer_sequence, nanoseconds, pending = (int(token) for token in tokens[first : first + 5])
    # Integer microseconds: a float would be inexact, and the time must equal the one that a direct get returns.
    stored_at = _EPOCH + timedelta(microseconds=nanoseconds // 1000)
    return MessageMetadata(delivered, sequence, consumer_sequence, stored_at, pending)


class ConsumerGone(Exception):
    """The consumer was deleted or does not reply, or the connection was lost."""


class PullReader:
    """Receives the messages of one pull consumer.

    ``request`` messages, then ``take`` those that have arrived.
    """

    def __init__(self, connection: BrokerConnection, stream: str, consumer: str) -> None:
        self._connection = connection
        self._next_subject = f"$JS.API.CONSUMER.MSG.NEXT.{stream}.{consumer}"
        self._subscription: Subscription | None = None
        self._subscribed_at = connection.losses
        """How often the connection had been lost before the subscription."""
        self._messages: deque[Msg] = deque()
        self._arrived = asyncio.Event()
        self._outstanding = 0
        """Number of messages that were requested and have not arrived."""
        self._reply_due = 0.0
        """The monotonic time by which the broker must have ended the latest request."""
        self._losses = connection.losses
        """How often the connection had been lost before the current requests. A further loss voids them."""
        self._gone: str | None = None
        """The broker's reason why the consumer is gone, or None."""

    @contextlib.asynccontextmanager
    async def subscribed(self) -> AsyncIterator[PullReader]:
        """Subscribe to the consumer's replies until the end of the block."""
        await self._current_subscription()
        try:
            with self._connection.notifying(self):
                yield self
        finally:
            subscription = self._subscription
            assert subscription is not None
            if self._connection.is_up:
                # Receive the messages that are on their way, so that the caller can return them to the broker.
                await best_effort(subscription.drain())  # type: ignore[no-untyped-call]
            else:
                await best_effort(subscription.unsubscribe())

    async def _current_subscription(self) -> Subscription:
        """Return the subscription for replies, which gets a new subject after each lost connection.

        The broker then no longer forwards to this account for earlier requests. But it would go on serving them as long
        as their subject has a subscriber, and their events would be lost until the next delivery.
        """
        earlier = self._subscription
        if earlier is not None and self._subscribed_at == self._connection.losses:
            return earlier
        nc, losses = self._connection.nc, self._connection.losses
        self._subscription = await nc.subscribe(nc.new_inbox(), cb=self._receive)
        self._subscribed_at = losses
        if earlier is not None:
            await best_effort(earlier.unsubscribe())
        return self._subscription

    async def request(self, batch: int, *, expires_s: float = EXPIRES_S) -> None:
        """Request messages until about ``batch`` of them are buffered or on their way.

        Raises:
            ConsumerGone: the consumer was deleted, the connection was lost, or the last request got no reply in time.
        """
        self._check()
        inbox = (await self._current_subscription()).subject
        lacking = batch - len(self._messages) - self._outstanding
        # Wait until more than half of a batch is lacking, so that requests are few and large.
        if lacking <= batch // 2:
            return
        self._outstanding += lacking
        self._reply_due = time.monotonic() + expires_s + _GRACE_S
        body = json.dumps({"batch": lacking, "expires": int(expires_s * 1e9)}).encode()
        await self._connection.nc.publish(self._next_subject, body, inbox)

    async def take(self, limit: int, *, timeout_s: float) -> list[Msg]:
        """Wait for the next messages and return up to ``limit`` of them.

        The list is empty if ``timeout_s`` passes, the connection changes, or the requests expire without a reply. The
        broker drops requests to a consumer that it is deleting, so waiting longer would be useless.
        """
        if not self._messages:
            if self._outstanding:
                timeout_s = min(timeout_s, max(0.0, self._reply_due - time.monotonic()))
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(timeout_s):
                    await self._arrived.wait()
        self._arrived.clear()
        return [self._messages.popleft() for _ in range(min(limit, len(self._messages)))]

    @property
    def buffered(self) -> int:
        """Number of messages that were received and not taken."""
        return len(self._messages)

    def forget_requests(self) -> None:
        """Reset the state of earlier requests after ``ConsumerGone``, because their messages will not arrive."""
        self._outstanding = 0
        self._gone = None
        self._losses = self._connection.losses

    def drain(self) -> list[Msg]:
        """Return the messages that were received and not taken."""
        left = list(self._messages)
        self._messages.clear()
        return left

    def wake(self) -> None:
        """Make a waiting ``take`` return."""
        self._arrived.set()

    def _check(self) -> None:
        if self._gone is not None:
            raise ConsumerGone(self._gone)
        if self._connection.losses != self._losses:
            raise ConsumerGone("the connection was lost")
        if self._outstanding and not self._messages and time.monotonic() >= self._reply_due:
            raise ConsumerGone("no reply")

    async def _receive(self, message: Msg) -> None:
        # Only status messages of the broker have no reply subject. The header alone proves nothing: events may have it.
        status = message.headers.get("Status") if message.headers and not message.reply else None
        self._count(message, status)
        if status is None:
            self._messages.append(message)
        self._arrived.set()

    def _count(self, message: Msg, status: str | None) -> None:
        """Update the number of outstanding messages, or record that the consumer is gone.

        ``status`` is None for a delivered message. ``Nats-Pending-Messages`` is the number of messages that an ended
        request did not get.
        """
        headers = message.headers or {}
        if status is None:
            self._outstanding = max(0, self._outstanding - 1)
        elif status in _END_OF_REQUEST and "Nats-Pending-Messages" in headers:
            self._outstanding = max(0, self._outstanding - int(headers["Nats-Pending-Messages"]))
        elif status != _HEARTBEAT:
            self._gone = headers.get("Description") or f"status {status}"
