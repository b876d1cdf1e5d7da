"""Hostile clients that share one token, take tasks under many names, and never do one."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import Literal

import websockets
from websockets.asyncio.client import connect

from fedbus.agents.core.client_protocol.frames import encode_chunk
from fedbus.agents.core.client_protocol.messages import (
    MAX_SLOTS,
    Assignment,
    Hello,
    Ping,
    Ready,
    TaskFailed,
    TaskRevoked,
    UploadBegin,
    UploadOffset,
)
from fedbus.agents.core.schemas.protocol_version import PROTOCOL_VERSION
from fedbus.bus.process.tasks import background
from tests.broker.gateway.conftest import Talk

Kind = Literal["ping", "drip", "refuse", "drop"]
KINDS: tuple[Kind, ...] = ("ping", "drip", "refuse", "drop")
PAUSE_S, DRIP_S = 0.2, 1.0


@contextlib.asynccontextmanager
async def attacked(url: str, token: str, names: int, kind: Kind, *, size: int) -> AsyncIterator[None]:
    """Connect hostile clients, which only ping, upload a byte per second, decline tasks, or drop the connection.

    Args:
        url: the gateway's WebSocket.
        token: the token of all clients.
        names: number of clients. All of them are connected when the block begins.
        kind: what they do with their tasks.
        size: size of an update in bytes.
    """
    welcome = [asyncio.Event() for _ in range(names)]
    async with asyncio.TaskGroup() as group:
        tasks = [
            group.create_task(_attack(url, token, f"bad{number}", kind, size, event))
            for number, event in enumerate(welcome)
        ]
        try:
            async with asyncio.timeout(30):
                for event in welcome:
                    await event.wait()
            yield
        finally:
            for task in tasks:
                task.cancel()


async def _attack(url: str, token: str, name: str, kind: Kind, size: int, welcome: asyncio.Event) -> None:
    while True:
        with contextlib.suppress(OSError, TimeoutError, websockets.WebSocketException):
            async with connect(url, compression=None, close_timeout=PAUSE_S) as socket:
                talk = Talk(socket)
                await talk.send(Hello(protocol=PROTOCOL_VERSION, token=token, client=name, engine="test"))
                await talk.receive()
                welcome.set()
                async with background(_pings(talk)):
                    await _take_tasks(talk, kind, size)
        await asyncio.sleep(PAUSE_S)


async def _pings(talk: Talk) -> None:
    with contextlib.suppress(websockets.WebSocketException):
        while True:
            await talk.send(Ping())
            await asyncio.sleep(DRIP_S)


async def _take_tasks(talk: Talk, kind: Kind, size: int) -> None:
    for _ in range(MAX_SLOTS):
        await talk.send(Ready())
    uploads = 0
    while True:
        match await talk.receive():
            case TaskRevoked():
                await talk.send(Ready())
            case Assignment(lease=lease):
                if kind == "drop":
                    return
                if kind == "refuse":
                    await talk.send(TaskFailed(lease=lease, reason="no"))
                    await talk.send(Ready())
                if kind == "drip":
                    uploads += 1
                    await talk.send(UploadBegin(lease=lease, upload=uploads, size=size, sha256="0" * 64))
            case UploadOffset(upload=upload, offset=offset):
                await asyncio.sleep(DRIP_S)
                await talk.send(encode_chunk(upload, offset, b"x"))
