"""Receive NATS replies that consist of several messages, such as those to a batched direct get.

A request of nats-py returns only the first message. Here, replies arrive on ``<prefix>.<inbox>.<request>``, where the
two numbers identify the caller and its request.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import time
from collections import deque
from collections.abc import AsyncIterator

from nats.aio.client import Client
from nats.aio.msg import Msg


class Inbox:
    """Receives the reply to the newest request of one caller."""

    def __init__(self, prefix: str) -> None:
        self._prefix = prefix
        self._request = 0
        self._messages: deque[Msg] = deque()
        self._arrived = asyncio.Event()

    def new_request(self) -> str:
        """Return the reply subject for a new request.

        From now on, replies to earlier requests are ignored. They can still arrive after a timeout or a reconnection.
        """
        self._request += 1
        self._messages.clear()
        return f"{self._prefix}.{self._request}"

    def add(self, message: Msg) -> None:
        """Add a message, if it belongs to the newest request."""
        if message.subject == f"{self._prefix}.{self._request}":
            self._messages.append(message)
            self._arrived.set()

    async def next(self, deadline: float) -> Msg | None:
        """Return the next message, or ``None`` if the connection was lost, restored or closed meanwhile.

        Raises:
            TimeoutError: no message arrived before ``deadline``, which is a time of ``time.monotonic``.
        """
        if not self._messages:
            async with asyncio.timeout(max(0.0, deadline - time.monotonic())):
                await self._arrived.wait()
        self._arrived.clear()
        return self._messages.popleft() if self._messages else None

    def wake(self) -> None:
        """Make ``next`` return, because the connection changed."""
        self._arrived.set()


class Inboxes:
    """Receives the replies of one connection that consist of several messages.

    All requests share one subscription, because creating one for each would take longer than the request.
    """

    def __init__(self, nc: Client) -> None:
        self._nc = nc
        self._prefix = ""
        """The beginning of all reply subjects. It is empty until the first ``open`` has subscribed."""
        self._inboxes: dict[str, Inbox] = {}
        self._numbers = itertools.count()
        self._subscribing = asyncio.Lock()

    @contextlib.asynccontextmanager
    async def open(self) -> AsyncIterator[Inbox]:
        """Return an inbox that is valid until the end of the block."""
        if not self._prefix:
            await self._subscribe()
        number = str(next(self._numbers))
        inbox = self._inboxes[number] = Inbox(f"{self._prefix}.{number}")
        try:
            yield inbox
        finally:
            del self._inboxes[number]

    def wake(self) -> None:
        """Wake all inboxes, because the connection was lost, restored or closed."""
        for inbox in self._inboxes.values():
            inbox.wake()

    async def _subscribe(self) -> None:
        async with self._subscribing:
            if not self._prefix:
                prefix = self._nc.new_inbox()
                # Without limits, because callers buffer no more than they requested.
                await self._nc.subscribe(f"{prefix}.*.*", cb=self._receive, pending_msgs_limit=0, pending_bytes_limit=0)
                self._prefix = prefix

    async def _receive(self, message: Msg) -> None:
        _prefix, number, _request = message.subject.rsplit(".", 2)
        if (inbox := self._inboxes.get(number)) is not None:
            inbox.add(message)
