"""The WebSocket at ``/ws``, which passes frames between a client and the gateway's ``CoreDriver``.

A client's first message is ``hello``, which contains its token. If the gateway accepts it, the client is *welcomed*.
"""

from __future__ import annotations

import asyncio
import contextlib
from weakref import WeakValueDictionary

from starlette.status import WS_1008_POLICY_VIOLATION
from starlette.websockets import WebSocket, WebSocketDisconnect

from fedbus.agents.core.client_protocol.connections import ClientSession
from fedbus.agents.core.client_protocol.error_codes import CROWDED, CloseReason
from fedbus.agents.core.client_protocol.frames import frames_of
from fedbus.agents.gateway.driver.client_outbox import Outbox
from fedbus.agents.gateway.driver.core_driver import CoreDriver
from fedbus.agents.gateway.transport.access import address_of, host_of, process_of
from fedbus.agents.gateway.transport.cross_origin import OriginRule, is_foreign
from fedbus.agents.gateway.transport.socket_eviction import MIN_HOLD_S, AddressQueue
from fedbus.agents.gateway.transport.uvicorn_protocols import deliver_received_frames
from fedbus.agents.runtime.public_runs import is_public
from fedbus.bus.process.tasks import background

CLOSE_S = 5.0
"""Seconds for a silent client to receive the reason why its connection is closed. Then the connection is dropped."""
MAX_PENDING = 1_024
"""Maximum number of WebSockets without an accepted ``hello``, or half of all allowed sockets if that is less."""


class PendingHandshakes:
    """Limits the WebSockets that have not sent an accepted ``hello``, so that clients with a token find a free slot.

    If no slot is free, a new connection evicts the oldest one from the IP address with the most connections. If that
    connection may not be evicted yet, the new one waits.

    Args:
        min_hold_s: seconds for which a connection is safe from eviction, so that it can send its ``hello``. This does
            not apply if its address has more pending connections than that of the new one.
    """

    def __init__(self, limit: int, min_hold_s: float) -> None:
        self._limit = limit
        self._min_hold_s = min_hold_s
        self._pending: AddressQueue[asyncio.Event] = AddressQueue()
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        """The new connections of one address wait in line, so that only one of them competes for a slot."""

    async def enter(self, address: str) -> asyncio.Event:
        """Wait for a slot, and return an event that is set when the connection is evicted."""
        lock = self._locks.setdefault(address, asyncio.Lock())
        async with lock:
            while len(self._pending) >= self._limit:
                candidate = self._pending.next_to_evict(self._pending.count(address), self._min_hold_s)
                assert candidate is not None
                evicted, evicted_address, wait_s = candidate
                if wait_s > 0:
                    await asyncio.sleep(wait_s)
                else:
                    self._pending.remove(evicted, evicted_address)
                    evicted.set()
        slot = asyncio.Event()
        self._pending.add(slot, address)
        return slot

    def leave(self, slot: asyncio.Event, address: str) -> None:
        """Free the slot of a connection that was welcomed or has ended."""
        self._pending.remove(slot, address)


class ClientSocket:
    """The WebSocket endpoint for all clients."""

    def __init__(self, driver: CoreDriver, origins: OriginRule) -> None:
        self._driver = driver
        self._origins = origins
        self._pending = PendingHandshakes(min(MAX_PENDING, driver.settings.max_connections // 2), MIN_HOLD_S)

    async def __call__(self, socket: WebSocket) -> None:
        """Serve one connection until it ends."""
        address = address_of(socket.scope)
        if not self._origins.allows(socket.headers):
            await socket.close(WS_1008_POLICY_VIOLATION)
            return
        evicted = await self._pending.enter(address)
        connection: ClientSession | None = None
        try:
            await socket.accept()
            outbox = Outbox()
            unlisted = self._origins.unlisted_origin(socket.headers)
            is_public_page = is_foreign(socket.headers) and is_public(socket.headers["origin"])
            host = host_of(socket.scope)
            connection = self._driver.connect(outbox, address, unlisted, is_public=is_public_page, host=host)
            connection.process = process_of(socket.scope)
            async with background(_write(socket, outbox, connection)):
                if await self._handshake(socket, connection, evicted):
                    self._pending.leave(evicted, address)
                    await self._read(socket, connection)
        except WebSocketDisconnect:
            # The connection ended while the gateway was sending.
            pass
        finally:
            self._pending.leave(evicted, address)
            if connection is not None:
                self._driver.disconnect(connection)

    async def _handshake(self, socket: WebSocket, connection: ClientSession, evicted: asyncio.Event) -> bool:
        """Read until the client is welcomed, and return whether it is. Other messages do not extend the timeout."""
        reading = asyncio.create_task(self._read(socket, connection, until_welcomed=True))
        leaving = asyncio.create_task(evicted.wait())
        try:
            timeout_s = self._driver.core.presence.timeout_s(connection)
            await asyncio.wait({reading, leaving}, timeout=timeout_s, return_when=asyncio.FIRST_COMPLETED)
            if evicted.is_set():
                # Before the eviction, read a hello that has already arrived, and wait while its token is being checked
                # (``busy``). The client may still be welcomed.
                await deliver_received_frames()
                while connection.busy and not reading.done():
                    await asyncio.wait({reading}, timeout=MIN_HOLD_S)
        finally:
            ended = reading.done()
            for task in (reading, leaving):
                task.cancel()
            await asyncio.wait({reading, leaving})
        if ended:
            return reading.result()
        if evicted.is_set():
            with contextlib.suppress(RuntimeError):
                await socket.close(*CROWDED)
        else:
            await self._close_silent(socket, connection)
        return False

    async def _read(self, socket: WebSocket, connection: ClientSession, *, until_welcomed: bool = False) -> bool:
        """Process frames until the connection ends (False) or, if requested, until the client is welcomed (True)."""
        while not (until_welcomed and connection.welcomed):
            # The handshake has one timeout for all its frames.
            timeout_s = None if until_welcomed else self._driver.core.presence.timeout_s(connection)
            try:
                async with asyncio.timeout(timeout_s):
                    event = await socket.receive()
            except TimeoutError:
                await self._close_silent(socket, connection)
                return False
            if event["type"] == "websocket.disconnect":
                return False
            frame = event.get("text")
            if frame is None:
                frame = event.get("bytes") or b""
            if wait_s := await self._driver.receive(connection, frame):
                await asyncio.sleep(wait_s)
        return True

    async def _close_silent(self, socket: WebSocket, connection: ClientSession) -> None:
        """Queue the close of a connection that has timed out, and give the client ``CLOSE_S`` to confirm it."""
        self._driver.timed_out(connection)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(CLOSE_S):
                while (await socket.receive())["type"] != "websocket.disconnect":
                    pass


async def _write(socket: WebSocket, outbox: Outbox, connection: ClientSession) -> None:
    """Send the queued messages, until the outbox returns a reason to close the connection."""
    while True:
        messages = await outbox.next()
        try:
            if isinstance(messages, CloseReason):
                await socket.close(messages.code, messages.reason)
                return
            several = connection.hello is not None and connection.hello.several
            for frame in frames_of(messages, several=several):
                if isinstance(frame, bytes):
                    await socket.send_bytes(frame)
                else:
                    await socket.send_text(frame)
        except RuntimeError as error:
            # The WebSocket library has closed the connection itself, because of an invalid or too large frame.
            raise WebSocketDisconnect(1006) from error
