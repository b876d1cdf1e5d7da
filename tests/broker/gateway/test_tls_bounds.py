"""With TLS, the limits for slow or greedy peers apply from the start of a connection."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl
import time
from collections.abc import AsyncIterator, Callable
from pathlib import Path

import pytest

from fedbus.bus.client import Bus
from tests.broker.gateway.bare_sockets import UPGRADE, cut, cut_of, opened, silent, welcome
from tests.broker.gateway.conftest import DEADLINE_S, Gateway, serving
from tests.conftest import wait_for

REQUEST_S = 0.5
SOCKETS = 16
REQUEST = b"GET /healthz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"
STARTS = {"nothing": b"", "the first bytes of a handshake": b"\x16\x03\x01"}


@pytest.fixture
def trusting(authority: Path) -> ssl.SSLContext:
    """Return the context of a client that trusts the gateway's certificate authority."""
    return ssl.create_default_context(cafile=authority / "ca.pem")


@contextlib.asynccontextmanager
async def encrypted(bus: Bus, folder: Path, authority: Path, **settings: object) -> AsyncIterator[Gateway]:
    """Run a gateway with TLS."""
    files = {"tls_cert": authority / "cert.pem", "tls_key": authority / "key.pem"}
    async with serving(bus, folder, **files, **settings) as gateway:
        yield gateway


@pytest.mark.parametrize("start", STARTS)
async def test_an_unfinished_handshake_times_out_like_a_request(
    bus: Bus, tmp_path: Path, authority: Path, start: str
) -> None:
    async with encrypted(bus, tmp_path, authority, request_s=REQUEST_S) as gateway, opened(gateway) as (reader, writer):
        began = time.monotonic()
        writer.write(STARTS[start])
        assert await cut(reader) == b""
        assert time.monotonic() - began >= 0.9 * REQUEST_S


@pytest.mark.parametrize("start", STARTS)
async def test_unfinished_handshakes_of_one_address_cannot_occupy_all_sockets(
    bus: Bus, tmp_path: Path, authority: Path, trusting: ssl.SSLContext, start: str
) -> None:
    async with encrypted(bus, tmp_path, authority, request_s=60, max_connections=SOCKETS) as gateway:
        with silent(gateway, 2 * SOCKETS, of="127.0.0.2") as sockets:
            for peer in sockets:
                with contextlib.suppress(ConnectionError):
                    peer.sendall(STARTS[start])
            assert await welcome(gateway, ssl=trusting)
            assert await cut_of(sockets) == SOCKETS + 1


LEAVES = {
    "a request": (REQUEST,),
    "a WebSocket": (UPGRADE.format(host="localhost").encode(), b"\x88\x80mask"),
}
"""Data that make the gateway close the connection. For a WebSocket, that is an empty close frame."""


@pytest.mark.parametrize("leaves", LEAVES)
async def test_a_connection_that_does_not_finish_closing_tls_can_be_evicted(
    bus: Bus, tmp_path: Path, authority: Path, trusting: ssl.SSLContext, monkeypatch: pytest.MonkeyPatch, leaves: str
) -> None:
    monkeypatch.setattr("fedbus.agents.gateway.transport.socket_eviction.MIN_HOLD_S", 0.3)

    async with encrypted(bus, tmp_path, authority, max_connections=SOCKETS) as gateway:
        with silent(gateway, SOCKETS) as sockets:
            for peer in sockets:
                await asyncio.to_thread(ask, peer, trusting, *LEAVES[leaves])
            # That is sooner than the timeout of asyncio for closing TLS.
            await wait_for(lambda: welcome(gateway, ssl=trusting), within_s=DEADLINE_S)
            assert await cut_of(sockets) >= 1


async def test_a_gateway_stops_although_a_peer_does_not_finish_closing_tls(
    bus: Bus, tmp_path: Path, authority: Path, trusting: ssl.SSLContext
) -> None:
    with contextlib.ExitStack() as stack:
        async with encrypted(bus, tmp_path, authority) as gateway:
            (peer,) = stack.enter_context(silent(gateway, 1))
            await asyncio.to_thread(ask, peer, trusting, *LEAVES["a WebSocket"])


async def test_a_request_can_arrive_together_with_the_end_of_the_handshake(
    bus: Bus, tmp_path: Path, authority: Path, trusting: ssl.SSLContext
) -> None:
    async with encrypted(bus, tmp_path, authority) as gateway:
        with silent(gateway, 1) as (peer,):
            assert b" 200 " in await asyncio.to_thread(ask, peer, trusting, REQUEST)


def ask(peer: socket.socket, trusting: ssl.SSLContext, *requests: bytes) -> bytes:
    """Send these requests and return the last response. The first request is sent together with the end of the
    handshake."""
    peer.settimeout(DEADLINE_S)
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    tls = trusting.wrap_bio(incoming, outgoing, server_hostname="127.0.0.1")

    def done[T](step: Callable[[], T]) -> T:
        while True:
            try:
                return step()
            except ssl.SSLWantReadError:
                peer.sendall(outgoing.read())
                assert incoming.write(peer.recv(1 << 16)), "the gateway closed the connection"

    done(tls.do_handshake)
    answer = b""
    for part in requests:
        tls.write(part)
        answer = done(lambda: tls.read(1 << 16))
    return answer
