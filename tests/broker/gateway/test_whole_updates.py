"""Small updates arrive in one frame, and clients can reconnect to another gateway."""

from __future__ import annotations

import contextlib
import hashlib
from collections.abc import AsyncIterator
from pathlib import Path

import numpy as np
import pytest
import pytest_asyncio
from websockets.asyncio.client import connect

from fedbus.agents.core.client_protocol.frames import encode_whole, parse_server_messages
from fedbus.agents.core.client_protocol.messages import (
    CHUNK_HEADER,
    MAX_CHUNK_BYTES,
    MAX_TEXT_BYTES,
    WHOLE_UPDATE_NUMBER,
    ErrorMessage,
    Hello,
    Ready,
    UploadAccepted,
    UploadCommit,
    UploadRejected,
    Welcome,
    WholeUpdate,
)
from fedbus.agents.core.learning.encodings import encode_update
from fedbus.agents.core.schemas.events import UpdateSubmitted
from fedbus.agents.core.schemas.protocol_version import PROTOCOL_VERSION
from fedbus.bus.client import Bus
from tests.broker.gateway.conftest import METRICS, Gateway, Talk, serving, talking

FEW = 64


def update(value: float = 0.25) -> bytes:
    return encode_update(np.full(FEW, value, np.float32), "float32")


@pytest_asyncio.fixture
async def gateway(bus: Bus, tmp_path: Path) -> AsyncIterator[Gateway]:
    async with serving(bus, tmp_path, parameters=FEW) as running:
        yield running


def whole(lease: str, data: bytes, *, upload: int = 1, sha256: str | None = None) -> bytes:
    digest = sha256 or hashlib.sha256(data).hexdigest()
    return encode_whole(WholeUpdate(lease=lease, upload=upload, sha256=digest, metrics=METRICS), data)


async def test_an_update_in_one_frame_is_accepted_and_a_repetition_gets_the_same_answer(gateway: Gateway) -> None:
    await gateway.assign("u0")
    async with talking(gateway) as talk:
        lease = (await talk.task()).lease
        await talk.send(whole(lease, update()))
        assert await talk.receive() == UploadAccepted(lease=lease, upload=1)
        await talk.send(whole(lease, update(), upload=2))
        assert await talk.receive() == UploadAccepted(lease=lease, upload=2)
    (submitted,) = await gateway.events(UpdateSubmitted)
    assert await gateway.bus.objects.get(submitted.update) == update()


@pytest.mark.parametrize(
    ("data", "sha256", "code"),
    [(update()[:-1], None, "size"), (update(), "0" * 64, "digest"), (b"\xff" * len(update()), None, "nonfinite")],
)
async def test_an_invalid_update_in_one_frame_is_rejected_with_the_reason(
    gateway: Gateway, data: bytes, sha256: str | None, code: str
) -> None:
    await gateway.assign("u0")
    async with talking(gateway) as talk:
        lease = (await talk.task()).lease
        await talk.send(whole(lease, data, sha256=sha256))
        assert (await talk.receive_a(UploadRejected)).code == code


@pytest.mark.parametrize(
    ("frame", "code"),
    [
        (CHUNK_HEADER.pack(WHOLE_UPDATE_NUMBER, 5) + b"{}", "too_large"),
        (CHUNK_HEADER.pack(WHOLE_UPDATE_NUMBER, MAX_TEXT_BYTES + 1) + bytes(MAX_TEXT_BYTES + 1), "too_large"),
        (CHUNK_HEADER.pack(WHOLE_UPDATE_NUMBER, 2) + b"{}", "bad_message"),
        (CHUNK_HEADER.pack(WHOLE_UPDATE_NUMBER, 2) + b"{}" + bytes(MAX_CHUNK_BYTES + 1), "too_large"),
        (whole("never", b"1234"), "unknown_lease"),
    ],
)
async def test_a_malformed_update_frame_is_refused(gateway: Gateway, frame: bytes, code: str) -> None:
    async with talking(gateway) as talk:
        await talk.send(frame)
        assert (await talk.receive_a(ErrorMessage)).code == code


async def test_many_simultaneous_updates_are_accepted(gateway: Gateway) -> None:
    users = [f"u{number}" for number in range(20)]
    await gateway.assign(*users)
    async with connect(gateway.socket_url, compression=None) as socket:
        talk = Talk(socket)
        await talk.send(Hello(protocol=PROTOCOL_VERSION, client="one", engine="test", several=True))
        await talk.receive_a(Welcome)
        done: set[str] = set()
        await talk.send(Ready(tasks=len(users)))
        while len(done) < len(users):
            for message in parse_server_messages(str(await socket.recv())):
                if message.type == "assignment":
                    number = int(message.task.user[1:])
                    await talk.send(whole(message.lease, update(number / 64), upload=number))
                else:
                    assert isinstance(message, UploadAccepted), message
                    done.add(message.lease.split(".")[2])
    assert {event.user for event in await gateway.events(UpdateSubmitted)} == set(users)


async def test_a_client_continues_its_upload_at_another_gateway(bus: Bus, tmp_path: Path) -> None:
    data = update()
    async with contextlib.AsyncExitStack() as stack:
        first = await stack.enter_async_context(serving(bus, tmp_path, parameters=FEW))
        await first.assign("u0", "u1")
        async with talking(first) as talk:
            lease, other = (await talk.task()).lease, (await talk.task()).lease
            await talk.begin(lease, data)
            assert await talk.send_bytes(data, until=10) == 10
        second = await stack.enter_async_context(serving(bus, tmp_path, parameters=FEW))
        async with talking(second, resume=(lease, other), welcome=False) as talk:
            assert set((await talk.receive_a(Welcome)).resumed) == {lease, other}
            assert await talk.begin(lease, data) == 10
            await talk.send_bytes(data, 10)
            await talk.send(UploadCommit(lease=lease, upload=1, metrics=METRICS))
            assert await talk.receive() == UploadAccepted(lease=lease, upload=1)
            await talk.send(whole(other, data, upload=9))
            assert await talk.receive() == UploadAccepted(lease=other, upload=9)
