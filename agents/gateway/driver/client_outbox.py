"""Queue the messages for one client, so that a slow client never makes the gateway wait."""

from __future__ import annotations

import asyncio
from collections import deque

from fedbus.agents.core.client_protocol.error_codes import NOT_READING, CloseReason
from fedbus.bus.schemas.values import Frozen

OUTBOX_CAPACITY = 256
"""Maximum number of messages that wait for one client: four for each of the 64 tasks that it may have.

The four are the assignment and up to three objects.
"""


class Outbox:
    """The messages to one client, in order. The client is disconnected when more than ``OUTBOX_CAPACITY`` wait."""

    def __init__(self) -> None:
        self._waiting: deque[Frozen | bytes] = deque()
        self._close_reason: CloseReason | None = None
        self._changed = asyncio.Event()

    def send(self, message: Frozen | bytes) -> bool:
        """Queue a message, or the bytes of an object.

        Return False if the queue was full. The earlier messages are then dropped, and the connection is closed.
        """
        is_full = len(self._waiting) >= OUTBOX_CAPACITY
        if is_full:
            self._waiting.clear()
            self.close(NOT_READING)
        self._waiting.append(message)
        self._changed.set()
        return not is_full

    def close(self, reason: CloseReason) -> None:
        """Close the connection after the queued messages. Only the first reason counts."""
        if self._close_reason is None:
            self._close_reason = reason
        self._changed.set()

    async def next(self) -> list[Frozen | bytes] | CloseReason:
        """Wait for messages and return all of them, or the close reason after the last one."""
        while not self._waiting and self._close_reason is None:
            self._changed.clear()
            await self._changed.wait()
        if self._waiting:
            waiting = list(self._waiting)
            self._waiting.clear()
            return waiting
        assert self._close_reason is not None
        return self._close_reason
