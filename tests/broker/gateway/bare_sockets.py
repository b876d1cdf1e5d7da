"""Connections to a gateway for which the test sends every byte."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl
from collections.abc import AsyncIterator, Iterator
from typing import Any

import websockets

from tests.broker.gateway.conftest import DEADLINE_S, Gateway, talking

UPGRADE = (
    "GET /ws HTTP/1.1\r\nHost: {host}\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
    "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\nSec-WebSocket-Version: 13\r\n\r\n"
)


@contextlib.asynccontextmanager
async def opened(
    gateway: Gateway, tls: ssl.SSLContext | None = None
) -> AsyncIterator[tuple[asyncio.StreamReader, asyncio.StreamWriter]]:
    """Open a TCP or TLS connection."""
    reader, writer = await asyncio.open_connection(*_address(gateway), ssl=tls)
    try:
        yield reader, writer
    finally:
        writer.transport.abort()
        with contextlib.suppress(ConnectionError):
            await writer.wait_closed()


@contextlib.contextmanager
def silent(gateway: Gateway, count: int, *, of: str = "127.0.0.1") -> Iterator[list[socket.socket]]:
    """Open connections that send and read nothing by themselves."""
    with contextlib.ExitStack() as stack:
        yield [
            stack.enter_context(socket.create_connection(_address(gateway), source_address=(of, 0)))
            for _ in range(count)
        ]


def _address(gateway: Gateway) -> tuple[str, int]:
    host, port = gateway.url.split("://")[1].split(":")
    return host, int(port)


async def cut(reader: asyncio.StreamReader) -> bytes:
    """Read until the gateway closes the connection, and return the data."""
    received = b""
    async with asyncio.timeout(DEADLINE_S):
        try:
            while block := await reader.read(1 << 16):
                received += block
        except ConnectionResetError:
            pass
    return received


async def cut_of(sockets: list[socket.socket]) -> int:
    """Return how many of these the gateway has closed."""
    closed = 0
    for peer in sockets:
        peer.setblocking(False)
        with contextlib.suppress(BlockingIOError):
            try:
                while peer.recv(1 << 16):
                    pass
                closed += 1
            except ConnectionResetError:
                closed += 1
    return closed


async def welcome(gateway: Gateway, **options: Any) -> bool:
    """Return whether a client can connect now. ``options`` are passed on to its connection."""
    try:
        async with talking(gateway, **options):
            return True
    except OSError, websockets.WebSocketException:
        return False


@contextlib.asynccontextmanager
async def upgraded(gateway: Gateway) -> AsyncIterator[tuple[asyncio.StreamReader, asyncio.StreamWriter]]:
    """Open a WebSocket, for which the test sends every frame."""
    async with opened(gateway) as (reader, writer):
        writer.write(UPGRADE.format(host="{}:{}".format(*_address(gateway))).encode())
        async with asyncio.timeout(DEADLINE_S):
            await reader.readuntil(b"\r\n\r\n")
        yield reader, writer
