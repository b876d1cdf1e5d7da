"""Choose which connection to close when the gateway has too many, so that all IP addresses get a fair share."""

from __future__ import annotations

import asyncio
import logging
import math
import time

log = logging.getLogger(__name__)
MIN_HOLD_S = 1.0
"""Seconds before a connection may be evicted, unless its address has more connections than the newcomer's. A correct
client usually finishes its handshake in that time."""


class AddressQueue[T]:
    """Connections in the order of their arrival.

    The caller limits their number. If there are too many, it evicts the oldest one from the address with the most
    connections (``next_to_evict``). So a peer with many connections evicts its own, and delays others only briefly.
    """

    def __init__(self) -> None:
        self._by_address: dict[str, dict[T, float]] = {}
        """For each address, its connections with their times of arrival, oldest first."""

    def __len__(self) -> int:
        return sum(map(len, self._by_address.values()))

    def add(self, connection: T, address: str) -> None:
        """Add a connection."""
        self._by_address.setdefault(address, {})[connection] = time.monotonic()

    def remove(self, connection: T, address: str) -> None:
        """Remove a connection. Does nothing if it is not in the queue."""
        waiting = self._by_address.get(address, {})
        waiting.pop(connection, None)
        if not waiting:
            self._by_address.pop(address, None)

    def count(self, address: str) -> int:
        """Return the number of connections from this address."""
        return len(self._by_address.get(address, ()))

    def next_to_evict(self, newcomer_count: int, min_hold_s: float) -> tuple[T, str, float] | None:
        """Return the connection to evict for a newcomer, its address, and the seconds until it may be evicted.

        That is immediately if its address has more connections than the newcomer's, including the newcomer, and
        otherwise ``min_hold_s`` after it arrived. The result is None if the queue is empty.

        Args:
            newcomer_count: number of connections that the newcomer's address already has.
        """
        if not self._by_address:
            return None
        address, connections = max(self._by_address.items(), key=lambda item: len(item[1]))
        oldest, since = next(iter(connections.items()))
        has_more = len(connections) > 1 + newcomer_count
        wait_s = 0.0 if has_more else max(0.0, since + min_hold_s - time.monotonic())
        return oldest, address, wait_s


class EvictionPool:
    """The sockets that may be closed to accept a new one.

    Sockets without a request in progress are closed first: they sent no request or only a part, or have their response.
    Sockets with a request in progress, or with a WebSocket handshake, are only closed for an address that has fewer
    sockets. Open WebSockets are never closed here.

    A socket is identified by its transport below TLS, which can be aborted in any state.
    """

    def __init__(self) -> None:
        self._idle: AddressQueue[asyncio.Transport] = AddressQueue()
        self._serving: AddressQueue[asyncio.Transport] = AddressQueue()
        self._queues: dict[asyncio.Transport, tuple[AddressQueue[asyncio.Transport], str]] = {}

    def set_idle(self, transport: asyncio.Transport) -> None:
        """Mark a socket as waiting for a request."""
        self._add(self._idle, transport)

    def set_serving(self, transport: asyncio.Transport) -> None:
        """Mark a socket as having a request in progress."""
        self._add(self._serving, transport)

    def _add(self, queue: AddressQueue[asyncio.Transport], transport: asyncio.Transport) -> None:
        self.remove(transport)
        address = _address(transport)
        queue.add(transport, address)
        self._queues[transport] = queue, address

    def remove(self, transport: asyncio.Transport) -> None:
        """Stop tracking a socket that is closed or must not be closed any more."""
        if (entry := self._queues.pop(transport, None)) is not None:
            queue, address = entry
            queue.remove(transport, address)

    def evict_for(self, newcomer: asyncio.Transport) -> bool:
        """Close a socket to accept a new one; return False if none may be closed."""
        address = _address(newcomer)
        count = self._idle.count(address) + self._serving.count(address)
        # With an infinite hold, age alone never makes a socket with a request in progress evictable.
        for queue, min_hold_s in ((self._idle, MIN_HOLD_S), (self._serving, math.inf)):
            candidate = queue.next_to_evict(count, min_hold_s)
            if candidate is None:
                continue
            transport, _, wait_s = candidate
            if wait_s == 0:
                self.remove(transport)
                log.debug("closed a connection to accept a new one")
                transport.abort()
                return True
        return False


def _address(transport: asyncio.Transport) -> str:
    peer = transport.get_extra_info("peername")
    return str(peer[0]) if peer else "unknown"
