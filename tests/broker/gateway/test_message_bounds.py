"""Limits for the messages of one WebSocket: size, number, rate and time."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import os
import struct
import time
from pathlib import Path

import pytest
from websockets.asyncio.client import connect

from fedbus.agents.core.client_protocol.frames import encode_chunk
from fedbus.agents.core.client_protocol.messages import (
    CHUNK_HEADER,
    MAX_CHUNK_BYTES,
    MAX_FRAME_BYTES,
    MAX_TEXT_BYTES,
    ErrorMessage,
    Ping,
)
from fedbus.agents.core.client_protocol.rate_limits import BURST_S
from fedbus.agents.gateway.transport.connection_limits import FRAMES_PER_S, MAX_FRAGMENTS, MAX_UNREAD_BYTES
from fedbus.bus.client import Bus
from fedbus.bus.schemas.tokens import TokenLimits, new_token
from tests.broker.gateway.bare_sockets import cut, silent, upgraded, welcome
from tests.broker.gateway.conftest import DEADLINE_S, Gateway, Talk, serving, talking


async def test_a_peer_that_pings_and_never_reads_is_disconnected(gateway: Gateway) -> None:
    key = base64.b64encode(os.urandom(16)).decode()
    ping = struct.pack("!BB", 0x89, 0x80 | 125) + bytes(4) + bytes(125)
    with silent(gateway, 1) as (peer,):
        peer.sendall(
            f"GET /ws HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
            f"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: {key}\r\n\r\n".encode()
        )
        peer.setblocking(False)
        loop, sent = asyncio.get_running_loop(), 0
        async with asyncio.timeout(DEADLINE_S):
            with contextlib.suppress(ConnectionError):
                while True:
                    await loop.sock_sendall(peer, 1_000 * ping)
                    sent += 1_000 * len(ping)
    # The socket buffers of both sides fill up before the gateway's own buffer.
    assert sent > MAX_UNREAD_BYTES


@pytest.mark.parametrize("spare", [0, 1])
async def test_a_chunk_has_a_maximum_size(gateway: Gateway, spare: int) -> None:
    async with talking(gateway) as talk:
        await talk.send(encode_chunk(1, 0, bytes(MAX_CHUNK_BYTES)) + bytes(spare))
        assert (await talk.receive_a(ErrorMessage)).code == ("bad_chunk" if spare else "unknown_upload")


@pytest.mark.parametrize("spare", [0, 1])
async def test_a_frame_has_the_maximum_size_of_a_whole_update(gateway: Gateway, spare: int) -> None:
    async with talking(gateway) as talk:
        await talk.send(bytes(MAX_FRAME_BYTES + spare))
        if spare:
            assert await talk.closed_with() == 1009
        else:
            assert (await talk.receive_a(ErrorMessage)).code == "bad_chunk"


async def test_the_maximum_size_applies_to_all_fragments_of_a_message_together(gateway: Gateway) -> None:
    async with talking(gateway) as talk:
        await talk.socket.send(bytes(MAX_FRAME_BYTES // 4) for _ in range(5))
        assert await talk.closed_with() == 1009


async def test_compression_is_not_negotiated(gateway: Gateway) -> None:
    async with connect(gateway.socket_url, compression="deflate") as socket:
        assert socket.protocol.extensions == []


async def test_a_client_that_sends_too_fast_is_slowed_down(bus: Bus, tmp_path: Path) -> None:
    rate, spare = 50.0, 25
    async with serving(bus, tmp_path, messages_per_s=rate) as gateway, talking(gateway) as talk:
        began = time.monotonic()
        count = int(2 * rate) + spare
        for _ in range(count):
            await talk.send(Ping())
        for _ in range(count):
            assert (await talk.receive()).type == "pong"
        assert time.monotonic() - began >= 0.9 * spare / rate


async def test_the_clients_of_a_token_share_its_rate(bus: Bus, tmp_path: Path) -> None:
    frame = encode_chunk(1, 0, bytes(50_000))
    rate = 5 * len(frame)
    token, record = new_token("train", limits=TokenLimits(bytes_per_s=float(rate)))
    await bus.tokens.put(record)
    async with (
        serving(bus, tmp_path, max_errors=100) as gateway,
        talking(gateway, "one", token=token) as one,
        talking(gateway, "two", token=token) as two,
        talking(gateway, "three", token=token) as three,
    ):

        async def send(talk: Talk) -> None:
            for _ in range(5):
                await talk.send(frame)
                assert (await talk.receive_a(ErrorMessage)).code == "unknown_upload"
            await talk.send(Ping())
            assert (await talk.receive()).type == "pong"

        began = time.monotonic()
        async with asyncio.timeout(DEADLINE_S), asyncio.TaskGroup() as group:
            for talk in (one, two, three):
                group.create_task(send(talk))
        # Of the 15 frames, ten are the burst of two seconds.
        assert time.monotonic() - began >= 0.9 * 5 / 5


def test_the_protocol_defines_the_size_of_a_chunk() -> None:
    assert (MAX_CHUNK_BYTES, CHUNK_HEADER.size) == (524_288, 12)


def frame(opcode: int, payload: bytes = b"", *, fin: bool = True) -> bytes:
    """Return a frame of at most 125 bytes, masked with zeros."""
    return bytes([(0x80 if fin else 0) | opcode, 0x80 | len(payload)]) + bytes(4) + payload


async def test_malformed_messages_do_not_extend_the_handshake(
    bus: Bus, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("fedbus.agents.core.client_protocol.presence.HELLO_S", 0.5)
    async with serving(bus, tmp_path, max_errors=1_000) as gateway, upgraded(gateway) as (reader, writer):
        # Wait for the close frame only, because the socket stays open until the peer answers it.
        close_frame = asyncio.create_task(reader.readuntil(b"no_hello"))
        async with asyncio.timeout(DEADLINE_S):
            while not close_frame.done():
                writer.write(frame(1, b"{"))
                await asyncio.wait({close_frame}, timeout=0.1)
            await close_frame


@pytest.mark.parametrize("opcode", [0, 1, 2, 9, 10])
async def test_too_many_empty_frames_close_only_their_own_connection(gateway: Gateway, opcode: int) -> None:
    flood = frame(opcode, fin=opcode != 0) * int(2 * BURST_S * FRAMES_PER_S)
    async with contextlib.AsyncExitStack() as stack:
        stack.enter_context(contextlib.suppress(ConnectionError))
        reader, writer = await stack.enter_async_context(upgraded(gateway))
        writer.write(frame(1, fin=False) if opcode == 0 else b"")
        writer.write(flood)
        # Continuation frames reach the limit for one message first.
        assert b"too many frames" in await cut(reader)
    assert await welcome(gateway)


async def test_a_message_has_a_maximum_number_of_frames(gateway: Gateway) -> None:
    for fragments, accepted in ((MAX_FRAGMENTS, True), (MAX_FRAGMENTS + 1, False)):
        async with upgraded(gateway) as (reader, writer):
            writer.write(frame(1, b"{", fin=False) + frame(0, fin=False) * (fragments - 1) + frame(0))
            async with asyncio.timeout(DEADLINE_S):
                answer = await reader.read(200)
            assert (b"bad_message" in answer) is accepted
            assert (b"too many frames" in answer) is not accepted


async def test_the_maximum_size_of_a_text_is_in_bytes_and_not_characters(gateway: Gateway) -> None:
    async with talking(gateway) as talk:
        for text, code in (
            ("\u00e4" * (MAX_TEXT_BYTES // 2), "bad_message"),
            ("\u00e4" * (MAX_TEXT_BYTES // 2 + 1), "too_large"),
        ):
            await talk.send(text)
            assert (await talk.receive_a(ErrorMessage)).code == code
