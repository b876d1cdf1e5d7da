"""Slow or greedy peers cannot occupy all sockets, and unfinished requests and unread responses time out."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import resource
import ssl
import time
from pathlib import Path
from typing import Any

import httpx2
import pytest

from fedbus.agents.core.client_protocol.messages import Ping
from fedbus.agents.gateway.routes.websocket import PendingHandshakes
from fedbus.agents.gateway.transport.connection_limits import NOT_READ
from fedbus.bus.client import Bus
from tests.broker.gateway.bare_sockets import UPGRADE, cut, cut_of, opened, silent, upgraded, welcome
from tests.broker.gateway.conftest import DEADLINE_S, Gateway, readiness, serving, talking
from tests.conftest import wait_for

REQUEST_S = 0.5
SOCKETS = 16
BIG = 32 << 20


async def test_a_silent_connection_is_closed(bus: Bus, tmp_path: Path) -> None:
    async with serving(bus, tmp_path, request_s=REQUEST_S) as gateway, opened(gateway) as (reader, _):
        began = time.monotonic()
        assert await cut(reader) == b""
        assert time.monotonic() - began >= 0.9 * REQUEST_S


async def test_a_request_that_arrives_too_slowly_is_aborted(bus: Bus, tmp_path: Path) -> None:
    async with serving(bus, tmp_path, request_s=REQUEST_S) as gateway, opened(gateway) as (reader, writer):
        ended = asyncio.create_task(cut(reader))
        writer.write(b"GET /healthz HTTP/1.1\r\nHost: localhost\r\nX-Slow: ")
        while not ended.done():
            writer.write(b"x")
            await asyncio.wait({ended}, timeout=REQUEST_S / 20)
        assert await ended == b""


async def test_later_requests_of_a_connection_have_the_same_timeout(bus: Bus, tmp_path: Path) -> None:
    async with serving(bus, tmp_path, request_s=REQUEST_S) as gateway, opened(gateway) as (reader, writer):
        writer.write(b"GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n")
        async with asyncio.timeout(DEADLINE_S):
            assert (await reader.readuntil(b"ok\n")).startswith(b"HTTP/1.1 200")
        writer.write(b"GET /healthz HTTP/1.1\r\n")
        began = time.monotonic()
        assert await cut(reader) == b""
        # That is less than uvicorn's own timeout of five seconds for idle connections.
        assert time.monotonic() - began < 4.0


async def test_a_websocket_may_last_longer_than_the_request_timeout(bus: Bus, tmp_path: Path) -> None:
    async with serving(bus, tmp_path, request_s=REQUEST_S) as gateway, talking(gateway) as talk:
        began = time.monotonic()
        while time.monotonic() - began < 2 * REQUEST_S:
            await talk.send(Ping())
            assert (await talk.receive()).type == "pong"


async def test_the_head_of_a_request_has_a_maximum_size(gateway: Gateway) -> None:
    async with opened(gateway) as (reader, writer):
        writer.write(b"GET /healthz HTTP/1.1\r\nHost: localhost\r\nX-Long: " + b"x" * (1 << 17))
        assert (await cut(reader))[:12] in (b"HTTP/1.1 400", b"")


async def test_the_number_of_open_sockets_is_limited(bus: Bus, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("fedbus.agents.gateway.transport.socket_eviction.MIN_HOLD_S", 60.0)
    async with serving(bus, tmp_path, max_connections=SOCKETS) as gateway, opened(gateway) as (reader, writer):
        with silent(gateway, SOCKETS - 1):
            async with opened(gateway) as (refused, _):
                assert await cut(refused) == b""
            # Older connections from the same address keep their slots for a while.
            writer.write(b"GET /healthz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
            assert (await cut(reader)).endswith(b"ok\n")
        await wait_for(lambda: welcome(gateway))


STARTS = {
    "nothing": b"",
    "a slow head": b"GET /healthz HTTP/1.1\r\nX-Slow: ",
    "an idle connection": b"GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n",
    "an answer that is not read": b"GET /runs/shop/events HTTP/1.1\r\nHost: localhost\r\n\r\n",
    "a socket that waits for its turn": UPGRADE.format(host="localhost").encode(),
}


@pytest.mark.parametrize("start", STARTS)
async def test_one_address_cannot_occupy_all_sockets(bus: Bus, tmp_path: Path, start: str, monkeypatch: Any) -> None:
    monkeypatch.setattr("fedbus.agents.gateway.routes.websocket.MIN_HOLD_S", 60.0)
    greedy, limits = "127.0.0.2", {"max_connections": SOCKETS, "max_watchers": SOCKETS, "max_token_watchers": SOCKETS}
    async with serving(bus, tmp_path, request_s=60, stall_s=60, **limits) as gateway:
        with silent(gateway, SOCKETS, of=greedy) as sockets:
            for peer in sockets:
                peer.sendall(STARTS[start])
            if start == "an idle connection":
                for peer in sockets:
                    while not (await asyncio.to_thread(peer.recv, 1_000)).endswith(b"ok\n"):
                        pass
            assert await welcome(gateway)
            assert await cut_of(sockets) == 1
            # A connected client keeps its slot even if the greedy address reconnects again and again.
            async with talking(gateway) as talk:
                with silent(gateway, 2 * SOCKETS, of=greedy):
                    await talk.send(Ping())
                    assert (await talk.receive()).type == "pong"


async def test_an_idle_socket_is_evicted_after_a_moment_for_one_from_the_same_address(
    bus: Bus, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("fedbus.agents.gateway.transport.socket_eviction.MIN_HOLD_S", 0.3)
    async with serving(bus, tmp_path, max_connections=SOCKETS, request_s=60) as gateway:
        with silent(gateway, SOCKETS) as sockets:
            await wait_for(lambda: welcome(gateway))
            assert await cut_of(sockets) >= 1


async def test_a_client_can_connect_soon_although_a_thousand_sockets_are_idle(bus: Bus, tmp_path: Path) -> None:
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(hard, max(soft, 4_096)), hard))
    try:
        async with serving(bus, tmp_path, max_connections=SOCKETS, request_s=REQUEST_S) as gateway:
            with silent(gateway, 1_000):
                await wait_for(lambda: welcome(gateway), within_s=30)
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


async def test_a_connection_is_closed_if_its_peer_does_not_read(
    bus: Bus, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.DEBUG, "fedbus.agents.gateway.transport.connection_limits")
    async with serving(bus, tmp_path, stall_s=0.5) as gateway:
        big = await bus.objects.put(os.urandom(BIG))
        async with httpx2.AsyncClient(base_url=gateway.url) as http:
            await readiness(http)
        with silent(gateway, 1) as (reader,):
            reader.sendall(f"GET /objects/{big.sha256} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
            await wait_for(lambda: NOT_READ in caplog.text)
            # Only data that was already in the socket buffers arrives.
            reader.settimeout(DEADLINE_S)
            received = 0
            with contextlib.suppress(ConnectionError):
                while block := await asyncio.to_thread(reader.recv, 1 << 20):
                    received += len(block)
            assert received < BIG


LOOPS = 160


async def test_clients_can_connect_although_many_sockets_never_send_hello(
    bus: Bus, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    # With so few slots, most of the loops wait for one at any time.
    monkeypatch.setattr("fedbus.agents.gateway.routes.websocket.MAX_PENDING", 64)
    monkeypatch.setattr("fedbus.agents.gateway.routes.websocket.MIN_HOLD_S", 0.3)
    opened_so_far = 0

    async def loop(gateway: Gateway) -> None:
        nonlocal opened_so_far
        while True:
            with contextlib.suppress(OSError, asyncio.IncompleteReadError, TimeoutError):
                async with upgraded(gateway) as (reader, _):
                    opened_so_far += 1
                    await reader.read()

    async with serving(bus, tmp_path) as gateway, asyncio.TaskGroup() as group:
        loops = [group.create_task(loop(gateway)) for _ in range(LOOPS)]
        await wait_for(lambda: opened_so_far > LOOPS, within_s=60)
        assert [await welcome(gateway) for _ in range(8)] == [True] * 8
        for task in loops:
            task.cancel()


async def test_the_oldest_handshake_of_the_address_with_most_is_evicted() -> None:
    handshakes = PendingHandshakes(4, min_hold_s=60)
    async with asyncio.timeout(DEADLINE_S):
        slots = [await handshakes.enter(address) for address in "aaabcd"]
    assert [slot.is_set() for slot in slots] == [True, True, False, False, False, False]


async def test_handshakes_of_one_address_keep_their_slots_for_a_while_and_wait_in_order() -> None:
    handshakes, min_hold_s, entered = PendingHandshakes(2, min_hold_s=0.5), 0.5, list[int]()
    began = time.monotonic()

    async def enter(number: int) -> asyncio.Event:
        evicted = await handshakes.enter("a")
        entered.append(number)
        return evicted

    async with asyncio.timeout(DEADLINE_S), asyncio.TaskGroup() as group:
        entering = [group.create_task(enter(number)) for number in range(5)]
    assert entered == [0, 1, 2, 3, 4]
    assert [task.result().is_set() for task in entering] == [True, True, True, False, False]
    assert time.monotonic() - began >= 2 * min_hold_s


ODD = {
    "CONNECT elsewhere:443 HTTP/1.1\r\nHost: elsewhere:443\r\n\r\n": b"421",
    "CONNECT localhost:443 HTTP/1.1\r\nHost: localhost:443\r\n\r\nbytes of a tunnel": b"405",
    "OPTIONS * HTTP/1.1\r\nHost: localhost\r\n\r\n": b"405",
    "TRACE /runs HTTP/1.1\r\nHost: localhost\r\n\r\n": b"405",
    "POST /clients HTTP/1.1\r\nHost: localhost\r\nContent-Length: 3\r\n\r\nabcGET": b"405",
    "POST /runs HTTP/1.1\r\nHost: localhost\r\nContent-Length: 3\r\n\r\nabcGET": b"400",
    "PUT /healthz HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\nno chunk": b"4",
    "GET /healthz HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\nno chunk\r\n": b"400",
    "POST /healthz HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\nContent-Length: 9\r\n\r\n": b"405",
    "GET http://localhost/healthz HTTP/1.1\r\nHost: localhost\r\n\r\n": b"404",
    "GET /a%00b HTTP/1.1\r\nHost: localhost\r\n\r\n": b"404",
    "GET /%ff%fe/.. HTTP/1.1\r\nHost: localhost\r\n\r\n": b"307",
    f"GET /{'a' * 5_000} HTTP/1.1\r\nHost: localhost\r\n\r\n": b"404",
    "GET /runs/a%00b/events HTTP/1.1\r\nHost: localhost\r\n\r\n": b"40",
    "GET /healthz HTTP/1.1\r\nHost: localhost\r\nHost: localhost\r\n\r\n": b"4",
    "GET /healthz HTTP/1.0\r\n\r\n": b"200",
    "GET /healthz HTTP/1.1\r\n\r\n": b"400",
    "GET /healthz HTTP/1.1\r\nHost: localhost\r\nUpgrade: h2c\r\nConnection: Upgrade\r\n\r\n": b"200",
    "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n\x00\x01 nonsense\r\n\r\n": b"200",
    "POST /ws HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\r\n": b"405",
    "GET /ws HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\r\n": b"4",
    "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n": b"4",
}


@pytest.mark.parametrize("encrypted", [False, True])
async def test_unusual_requests_are_refused_without_a_traceback(
    bus: Bus, tmp_path: Path, caplog: pytest.LogCaptureFixture, authority: Path, encrypted: bool
) -> None:
    (tmp_path / "index.html").write_text("<!doctype html>")
    files = {"tls_cert": authority / "cert.pem", "tls_key": authority / "key.pem"} if encrypted else {}
    tls = ssl.create_default_context(cafile=authority / "ca.pem") if encrypted else None
    async with serving(bus, tmp_path, request_s=REQUEST_S, **files) as gateway:
        for request, status in ODD.items():
            async with opened(gateway, tls) as (reader, writer):
                writer.write(request.encode("latin-1"))
                async with asyncio.timeout(DEADLINE_S):
                    answer = await reader.readuntil(b"\r\n\r\n")
                    # The gateway must also handle a request that follows.
                    writer.write(b"GET /healthz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
                    with contextlib.suppress(ConnectionError):
                        await reader.read()
                assert answer.split(b" ")[1].startswith(status), (request, answer[:200])
                assert b"405" not in answer[:12] or b"allow: get" in answer.lower(), answer
        assert await welcome(gateway, ssl=tls)
    assert [record for record in caplog.records if record.exc_info or "Traceback" in record.getMessage()] == []


@pytest.mark.parametrize("host", ["localhost", "elsewhere"])
async def test_data_after_a_body_with_an_ambiguous_end_are_not_a_request(gateway: Gateway, host: str) -> None:
    both = f"GET /healthz HTTP/1.1\r\nHost: {host}\r\nContent-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n"
    async with opened(gateway) as (reader, writer):
        writer.write(both.encode() + b"GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n")
        answers = await cut(reader)
    assert answers.startswith(b"HTTP/1.1 400")
    assert answers.count(b"HTTP/1.1") == 1
