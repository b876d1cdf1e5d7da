"""Durable pull consumers, which deliver each event to one worker, and again if it is not acknowledged."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass, field

import nats.errors
from nats.aio.msg import Msg
from nats.js.api import ConsumerConfig
from nats.js.errors import APIError, NotFoundError

from fedbus.bus.broker.connection import BrokerConnection
from fedbus.bus.broker.consumer_slots import add_essential
from fedbus.bus.broker.nats_client import cancellable
from fedbus.bus.broker.nats_errors import DELETING_CODES
from fedbus.bus.errors import MalformedEventError
from fedbus.bus.process.crash_points import crash_point
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import EVENT_STREAM
from fedbus.bus.stream.dead_letters import send_to_dlq
from fedbus.bus.stream.event_reader import read_event
from fedbus.bus.stream.foreign_checks import ForeignChecks
from fedbus.bus.stream.pull_reader import ConsumerGone, PullReader, metadata_of
from fedbus.bus.workers.backlogs import Backlog, backlog_in
from fedbus.bus.workers.failures import Failures

BACKOFF_S = (0.5, 2.0, 10.0, 30.0)
"""Seconds before an event is delivered again after its first, second, … failure.

The first delays are short, to continue soon after a short outage. The later ones are long, so that an outage does not
use up all attempts."""
RECREATE_S = 0.1
"""Seconds between attempts to create a consumer whose predecessor the broker is still deleting."""


@dataclass(frozen=True)
class EventDelivery:
    """An event that was delivered to this worker. ``attempt`` counts its deliveries to any worker, from 1.

    Unless the worker acknowledges or terminates it within the consumer's ``ack_wait_s``, it is delivered again, up to
    ``max_deliver`` times in all.
    """

    stored: Stored
    attempt: int
    _message: Msg = field(repr=False)
    _consumer: PullConsumer = field(repr=False)

    async def ack(self, *, noted: bool = True) -> None:
        """Acknowledge the event.

        If the acknowledgement is lost with the connection, no error is raised, and the event is delivered again.

        Args:
            noted: wait until the broker has confirmed the acknowledgement.
        """
        if noted:
            await self._consumer.acknowledge(self._message)
        else:
            with contextlib.suppress(nats.errors.Error):
                await self._message.ack()

    async def nak(self, delay_s: float | None = None) -> None:
        """Send a negative acknowledgement. The event is delivered again after ``delay_s`` or the backoff."""
        delay = self._consumer.backoff_s(self.attempt) if delay_s is None else delay_s
        with contextlib.suppress(nats.errors.Error):
            await self._message.nak(delay)

    async def in_progress(self) -> None:
        """Restart the ``ack_wait_s`` of this event, because it needs more time."""
        with contextlib.suppress(nats.errors.Error):
            await self._message.in_progress()

    async def terminate(self, reason: str) -> None:
        """Send the event to the dead-letter queue (DLQ) with ``reason``, and do not deliver it again."""
        await self._consumer.send_to_dlq(self._message, reason)


class PullConsumer:
    """One worker's connection to a durable consumer.

    Attributes:
        stream: name of the stream that the consumer reads.
        name: name of the durable consumer.
        reader: receives the requested messages until ``fetch`` takes them.
        redeliveries: events that this worker received and that had been delivered before.
        buried: events that this worker sent to the DLQ.
        failures: why events that this worker has tried wait for another attempt.
    """

    stream = EVENT_STREAM

    def __init__(
        self,
        connection: BrokerConnection,
        config: ConsumerConfig,
        backoff: Sequence[float] | None = None,
        checks: ForeignChecks | None = None,
    ) -> None:
        assert config.durable_name is not None
        self.name = config.durable_name
        self.connection = connection
        self._config = config
        self._checks = checks
        self._backoff = tuple(backoff or BACKOFF_S)
        self.reader = PullReader(connection, self.stream, self.name)
        # The fallbacks are JetStream's defaults, in which -1 means no limit.
        self.ack_wait_s = config.ack_wait or 30.0
        self.max_deliver = config.max_deliver or -1
        self.redeliveries = 0
        self.buried = 0
        self.failures = Failures()

    async def fetch(self, n: int, timeout_s: float) -> list[EventDelivery]:
        """Return up to ``n`` events as soon as there is one, or an empty list after ``timeout_s`` seconds.

        Malformed messages are sent to the DLQ and are not delivered again.
        """
        deadline = time.monotonic() + timeout_s
        while (left := deadline - time.monotonic()) > 0:
            try:
                await self.reader.request(n, expires_s=max(0.1, left))
            except ConsumerGone, nats.errors.Error:
                await self._restore(left)
                continue
            taken = [await self._deliver(message) for message in await self.reader.take(n, timeout_s=left)]
            deliveries = [delivery for delivery in taken if delivery is not None]
            if deliveries:
                self.redeliveries += sum(delivery.attempt > 1 for delivery in deliveries)
                return deliveries
        return []

    async def _restore(self, timeout_s: float) -> None:
        """Create the consumer again after a lost connection, or because it was deleted."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                while True:
                    try:
                        await self.ensure()
                        break
                    except APIError as error:
                        if error.err_code not in DELETING_CODES:
                            raise
                        await asyncio.sleep(RECREATE_S)
                self.reader.forget_requests()

    async def ensure(self) -> None:
        """Create the consumer, or update the configuration of an existing one."""
        await add_essential(self.connection, lambda: self.connection.js.add_consumer(self.stream, self._config))

    async def _deliver(self, message: Msg) -> EventDelivery | None:
        """Parse a message for the worker. Send a malformed one to the DLQ, and return None for it."""
        metadata = metadata_of(message)
        try:
            stored = await read_event(self.connection, message, metadata, self._checks)
            return EventDelivery(stored, metadata.delivered, message, self)
        except MalformedEventError as error:
            await self.send_to_dlq(message, error.message, malformed=True)
            return None

    async def acknowledge(self, message: Msg) -> None:
        """Acknowledge ``message``, and wait until the broker has confirmed that."""
        with contextlib.suppress(nats.errors.Error):
            await cancellable(message.ack_sync(timeout=5))

    async def send_to_dlq(self, message: Msg, reason: str, *, malformed: bool = False) -> None:
        """Write a dead letter for ``message``, and then end its delivery.

        In this order, a crash in between loses nothing.
        """
        # No consumer can read a malformed message, so its dead letter does not name one.
        sequence = metadata_of(message).sequence
        consumer = "" if malformed else self.name
        if await send_to_dlq(self.connection, sequence, message.subject, reason, message.data, consumer=consumer):
            self.buried += 1
        await self._terminate(message)

    async def _terminate(self, message: Msg) -> None:
        crash_point("worker.buried")
        with contextlib.suppress(nats.errors.Error):
            await message.term()

    def backoff_s(self, attempt: int) -> float:
        """Return the seconds to wait after the ``attempt``-th failure."""
        return self._backoff[min(attempt, len(self._backoff)) - 1]

    async def pending(self) -> int:
        """Return the number of events that the consumer has yet to finish; 0 if the consumer does not exist."""
        try:
            backlog = await self.connection.persist(self.backlog)
        except NotFoundError:
            return 0
        return backlog.waiting + backlog.unacknowledged

    async def backlog(self) -> Backlog:
        """Return the current backlog, with a single request.

        Raises:
            nats.errors.Error: the broker does not reply, or the consumer does not exist.
        """
        return backlog_in(await self.connection.js.consumer_info(self.stream, self.name))

    @contextlib.asynccontextmanager
    async def open(self) -> AsyncIterator[PullConsumer]:
        """Receive events until the end of the block.

        At the end, events that ``fetch`` did not take are returned to the broker, so that other workers receive them at
        once.
        """
        await self.ensure()
        try:
            async with self.reader.subscribed():
                yield self
        finally:
            for message in self.reader.drain():
                with contextlib.suppress(nats.errors.Error):
                    await message.nak()
