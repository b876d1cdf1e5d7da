"""Receive live messages over core NATS. They are not stored, and a slow reader loses the oldest."""

from __future__ import annotations

import asyncio
import contextlib
from collections import deque
from collections.abc import AsyncIterator

from nats.aio.msg import Msg
from pydantic import ValidationError

from fedbus.bus.broker.connection import BrokerConnection
from fedbus.bus.broker.direct_get import is_broker_reply
from fedbus.bus.schemas.payload import Live

CAPACITY = 4096
"""Messages that wait for a slow reader. Beyond that, the oldest is dropped, to bound memory."""


class LiveReader[M: Live]:
    """An endless iterator over live messages of one class. Iterate over it within ``async with reader.subscribed()``.

    Attributes:
        dropped: messages that were lost because the reader was too slow.
        malformed: messages that were ignored because they did not match the class, or may have been forged.
    """

    def __init__(self, connection: BrokerConnection, subject: str, model: type[M]) -> None:
        self._connection = connection
        self._subject = subject
        self._model = model
        self._messages: deque[M] = deque(maxlen=CAPACITY)
        self._arrived = asyncio.Event()
        self.dropped = 0
        self.malformed = 0

    @contextlib.asynccontextmanager
    async def subscribed(self) -> AsyncIterator[LiveReader[M]]:
        """Subscribe until the end of the block.

        At its beginning, the broker has confirmed the subscription. The other brokers of a cluster forward messages to
        it a moment later.
        """
        subscription = await self._connection.nc.subscribe(self._subject, cb=self._receive)
        try:
            await self._connection.wait_until_processed()
            with self._connection.notifying(self):
                yield self
        finally:
            if not self._connection.nc.is_closed and not self._connection.nc.is_draining:
                await subscription.unsubscribe()

    def __aiter__(self) -> LiveReader[M]:
        return self

    async def __anext__(self) -> M:
        while not self._messages:
            self._arrived.clear()
            # This waits during an outage, and raises an error if the connection is closed for good.
            await self._connection.connected()
            await self._arrived.wait()
        return self._messages.popleft()

    def wake(self) -> None:
        """Make a waiting reader check the connection."""
        self._arrived.set()

    async def _receive(self, message: Msg) -> None:
        # A reply of the broker would be a forged message: see ``direct_get.REPLY_HEADER``.
        if is_broker_reply(message):
            self.malformed += 1
            return
        try:
            item = self._model.model_validate_json(message.data)
        except ValidationError:
            self.malformed += 1
            return
        if len(self._messages) == CAPACITY:
            self.dropped += 1
        self._messages.append(item)
        self._arrived.set()
