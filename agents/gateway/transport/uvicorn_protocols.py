"""Subclasses of uvicorn's protocols that apply the gateway's limits for slow or greedy peers.

This module has all code of the gateway that depends on private parts of uvicorn and asyncio, which any upgrade of them
may change.
"""

from __future__ import annotations

import asyncio
import ssl
from asyncio.sslproto import SSLProtocol
from typing import Any, cast

import h11
from starlette.types import Scope
from uvicorn.protocols.http.h11_impl import H11Protocol
from uvicorn.protocols.websockets.websockets_sansio_impl import WebSocketsSansIOProtocol
from websockets.frames import Frame

from fedbus.agents.gateway.transport.connection_limits import (
    MAX_UNREAD_BYTES,
    NO_REQUEST,
    NOT_READ,
    AbortTimer,
    ConnectionLimits,
    FrameLimit,
)
from fedbus.agents.gateway.transport.socket_eviction import EvictionPool

_TRANSPORT = "fedbus.transport"
"""Key in the ``state`` of a request's scope for the transport below TLS. Only this one can be aborted in any state:
asyncio's encrypted transport ignores an abort after it was closed twice."""
_CLOSE_S = 2.0
"""Seconds to wait for the peer's close frame before the socket is closed without it."""
_LOOP_ITERATIONS = 4
"""Iterations of the event loop from bytes in a socket to a message that the application has received."""


class _LazyTls(SSLProtocol):
    """asyncio's TLS protocol for servers, with a smaller buffer for each connection.

    The gateway creates it only when the first bytes arrive, so that silent connections cost no extra memory.

    Args:
        inner: gets the encrypted transport after the handshake, and ``connection_lost`` also if the handshake fails.
        tls: the context with the certificate.
    """

    max_size = 1 << 15
    """Size in bytes of the read buffer, which a connection keeps until it ends. asyncio's default of 256 KiB would take
    one gigabyte for 4,096 connections."""

    def __init__(self, inner: asyncio.Protocol, tls: ssl.SSLContext) -> None:
        loop = asyncio.get_running_loop()
        self._inner = inner
        self._handshake: asyncio.Future[None] = loop.create_future()
        super().__init__(loop, inner, tls, self._handshake, server_side=True)

    def begin(self, transport: asyncio.Transport, received: bytes) -> None:
        """Start the handshake on a transport from which ``received`` was already read."""
        transport.set_protocol(self)
        self.connection_made(transport)
        for start in range(0, len(received), self.max_size):
            part = received[start : start + self.max_size]
            self.get_buffer(len(part))[: len(part)] = part
            self.buffer_updated(len(part))

    def connection_lost(self, exc: BaseException | None) -> None:
        """Notify ``inner`` as well, which asyncio only does after a successful handshake."""
        succeeded = self._handshake.done() and self._handshake.exception() is None
        self._handshake.cancel()
        super().connection_lost(exc)
        if not succeeded:
            self._inner.connection_lost(None)


def abort_connection(scope: Scope) -> None:
    """Close the connection of a request immediately, also in the middle of a response."""
    scope["state"][_TRANSPORT].abort()


async def deliver_received_frames() -> None:
    """Wait until the application has received the frames that are in its socket now."""
    for _ in range(_LOOP_ITERATIONS):
        await asyncio.sleep(0)


def limited_protocols(
    limits: ConnectionLimits, tls: ssl.SSLContext | None = None
) -> tuple[type[H11Protocol], type[WebSocketsSansIOProtocol]]:
    """Return an HTTP and a WebSocket protocol class for one uvicorn server. They share its limit of connections.

    Args:
        tls: context for TLS connections, or None for unencrypted ones. Do not pass it to uvicorn as well. These classes
            would then see a connection only after its TLS handshake, and could not limit connections before it.
    """
    evictions = EvictionPool()

    class StallLimited(asyncio.Protocol):
        """Mixin that aborts the connection of a peer that does not read."""

        transport: asyncio.Transport
        app_state: dict[str, Any]

        @property
        def raw_transport(self) -> asyncio.Transport:
            transport: asyncio.Transport = self.app_state[_TRANSPORT]
            return transport

        def connection_made(self, transport: asyncio.BaseTransport) -> None:
            self._stall_timer = AbortTimer(NOT_READ)
            super().connection_made(transport)

        def pause_writing(self) -> None:
            self._stall_timer.start(limits.stall_s, self.raw_transport)
            super().pause_writing()

        def resume_writing(self) -> None:
            self._stall_timer.cancel()
            super().resume_writing()

        def connection_lost(self, exc: Exception | None) -> None:
            self._stall_timer.cancel()
            super().connection_lost(exc)

    class LimitedHttp(StallLimited, H11Protocol):
        """Limits the time for a request to arrive. uvicorn's ``cycle`` is the latest request with its response."""

        def connection_made(self, transport: asyncio.BaseTransport) -> None:
            self._request_timer = AbortTimer(NO_REQUEST)
            # All connections share uvicorn's dict, so this one gets a copy. uvicorn passes it on to a WebSocket.
            self.app_state = self.app_state | {_TRANSPORT: transport}
            super().connection_made(transport)
            if len(self.connections) > limits.connections and not evictions.evict_for(self.raw_transport):
                self.raw_transport.abort()
                return
            evictions.set_idle(self.raw_transport)
            self._request_timer.start(limits.request_s, self.raw_transport)

        def data_received(self, data: bytes) -> None:
            before = self.cycle
            if before is None or before.response_complete:
                self._request_timer.start(limits.request_s, self.raw_transport)
            super().data_received(data)
            # The timer ends when a request has begun, or the connection has become a WebSocket.
            if not self._is_http():
                self._request_timer.cancel()
            elif self.cycle is not before:
                self._request_timer.cancel()
                if not self.cycle.response_complete:
                    evictions.set_serving(self.raw_transport)

        def on_response_complete(self) -> None:
            before = self.cycle
            super().on_response_complete()
            # A pipelined request may have begun already.
            if self.cycle is before and self._is_http():
                evictions.set_idle(self.raw_transport)

        def _is_http(self) -> bool:
            """Return False if the connection has been handed over to the WebSocket protocol."""
            # A closing connection counts, so that it can still be evicted. With TLS, it waits for the peer's closing
            # message, which may take long.
            return self.transport.is_closing() or self.transport.get_protocol() is self

        def send_400_response(self, msg: str) -> None:
            # The invalid data may follow a valid request. No error response can be sent in the middle of its response.
            if self.cycle is not None and not self.cycle.response_complete:
                # Tell the application that still serves the valid request that its client is gone.
                self.cycle.disconnected = True
                self.cycle.message_event.set()
            if self.conn.our_state in (h11.IDLE, h11.SEND_RESPONSE):
                super().send_400_response(msg)
            else:
                self.transport.close()

        def connection_lost(self, exc: Exception | None) -> None:
            self._request_timer.cancel()
            evictions.remove(self.raw_transport)
            super().connection_lost(exc)

    class LimitedHttps(LimitedHttp):
        """Counts a connection from its start, with one timeout for the TLS handshake and the first request."""

        def connection_made(self, transport: asyncio.BaseTransport) -> None:
            # Called first for the socket, when uvicorn has not set ``scheme`` yet, and again after the TLS handshake.
            if self.scheme is None:
                super().connection_made(transport)
            else:
                H11Protocol.connection_made(self, cast(asyncio.Transport, transport))

        def data_received(self, data: bytes) -> None:
            if self.scheme == "https":
                super().data_received(data)
            else:
                # These are the first bytes of the TLS handshake. Later calls get decrypted data.
                assert tls is not None
                _LazyTls(self, tls).begin(self.raw_transport, data)

    class LimitedWebSocket(StallLimited, WebSocketsSansIOProtocol):
        """Limits the frames of a WebSocket, and protects it from eviction while it is open."""

        def connection_made(self, transport: asyncio.BaseTransport) -> None:
            super().connection_made(transport)
            evictions.set_serving(self.raw_transport)
            self.close_timeout = _CLOSE_S
            frame_limit = FrameLimit()
            receive = self.conn.recv_frame

            def receive_counted(frame: Frame) -> None:
                frame_limit.count(frame)
                receive(frame)

            # The library parses all received frames at once. Counting them afterwards would not limit that work.
            self.conn.recv_frame = receive_counted  # type: ignore[method-assign]

        def pause_writing(self) -> None:
            # Unlike later versions, uvicorn 0.49 would let ``send`` fill the memory for a peer that does not read.
            self.writable.clear()
            super().pause_writing()

        def resume_writing(self) -> None:
            self.writable.set()
            super().resume_writing()

        def handle_ping(self) -> None:
            # The library writes pongs without waiting. A peer that pings and never reads would fill the memory.
            if self.transport.get_write_buffer_size() > MAX_UNREAD_BYTES:
                self.transport.abort()
                return
            super().handle_ping()

        async def send(self, message: Any) -> None:
            """Send a message of the application. The one that completes the handshake protects it from eviction."""
            was_open = self.handshake_complete
            await super().send(message)
            if self.handshake_complete and not was_open:
                evictions.remove(self.raw_transport)
            self._allow_eviction()

        def data_received(self, data: bytes) -> None:
            super().data_received(data)
            self._allow_eviction()

        def shutdown(self) -> None:
            if self.transport.is_closing():
                # A close frame was sent, and a second one is not allowed.
                self.raw_transport.abort()
            else:
                super().shutdown()

        def _allow_eviction(self) -> None:
            # A closing WebSocket may wait for the peer's close frame as long as no other connection needs its slot.
            if self.close_sent or self.transport.is_closing():
                evictions.set_idle(self.raw_transport)

        def connection_lost(self, exc: Exception | None) -> None:
            evictions.remove(self.raw_transport)
            # Wake any ``send`` that waits for the peer to read.
            self.writable.set()
            super().connection_lost(exc)

    http = LimitedHttp if tls is None else LimitedHttps
    return http, LimitedWebSocket
