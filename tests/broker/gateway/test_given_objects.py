"""Clients that accept objects get those for their tasks without a request, once, if they are small."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

from websockets.asyncio.client import ClientConnection, connect

from fedbus.agents.core.client_protocol.connections import PUSHED_REMEMBERED, ClientSession
from fedbus.agents.core.client_protocol.frames import frames_of, parse_server_message
from fedbus.agents.core.client_protocol.messages import MAX_GIVEN_BYTES, Assignment, Hello, Ready, Welcome
from fedbus.agents.core.schemas.protocol_version import PROTOCOL_VERSION
from fedbus.bus.client import Bus
from fedbus.bus.schemas.values import Ref
from tests.broker.gateway.conftest import DEADLINE_S, Gateway, serving
from tests.support.builders import ref_of


@contextlib.asynccontextmanager
async def taking(gateway: Gateway, *, objects: bool = True) -> AsyncIterator[ClientConnection]:
    async with connect(gateway.socket_url, compression=None) as socket:
        await socket.send(
            Hello(protocol=PROTOCOL_VERSION, client="one", engine="test", objects=objects).model_dump_json()
        )
        assert isinstance(parse_server_message(str(await socket.recv())), Welcome)
        yield socket


async def until_a_task(socket: ClientConnection) -> list[bytes]:
    """Request a task, and return the objects that arrive before it."""
    await socket.send(Ready().model_dump_json())
    objects = []
    async with asyncio.timeout(DEADLINE_S):
        while isinstance(frame := await socket.recv(), bytes):
            objects.append(frame)
    assert isinstance(parse_server_message(frame), Assignment)
    return objects


async def test_the_objects_for_a_task_arrive_before_it_and_only_once(bus: Bus, tmp_path: Path) -> None:
    async with serving(bus, tmp_path, parameters=MAX_GIVEN_BYTES // 4) as gateway, taking(gateway) as socket:
        shard, base = [await bus.objects.get(ref) for ref in (gateway.dataset.users[0].shard, gateway.base)]
        await gateway.assign("u0", "u1")
        # The spec of these tasks is the shard. The gateway may not have the model in memory yet.
        assert await until_a_task(socket) in ([shard, base], [shard])
        assert await until_a_task(socket) == []


async def test_a_client_that_does_not_accept_objects_gets_none(gateway: Gateway) -> None:
    async with taking(gateway, objects=False) as socket:
        await gateway.assign("u0")
        assert await until_a_task(socket) == []


async def test_a_large_model_is_not_pushed(gateway: Gateway) -> None:
    assert gateway.base.size > MAX_GIVEN_BYTES
    async with taking(gateway) as socket:
        await gateway.assign("u0")
        assert gateway.base.sha256 not in {ref_of(data).sha256 for data in await until_a_task(socket)}


def _connection(**fields: Any) -> ClientSession:
    # These tests send no frames, so the rate limit is not used.
    return ClientSession(rate_limit=None, hello=Hello(protocol=PROTOCOL_VERSION, client="one", engine="test", **fields))  # type: ignore[arg-type]


def _ref(number: int, size: int = 1) -> Ref:
    digest = f"{number:064x}"
    return Ref(name=f"sha256-{digest}", size=size, sha256=digest)


def test_pushed_objects_have_a_maximum_size_and_a_limited_number_is_remembered() -> None:
    connection = _connection(objects=True)
    assert connection.claim_push(_ref(1, MAX_GIVEN_BYTES))
    assert not connection.claim_push(_ref(1, MAX_GIVEN_BYTES))
    assert not connection.claim_push(_ref(2, MAX_GIVEN_BYTES + 1))
    assert not _connection().claim_push(_ref(3))
    for number in range(10, 10 + PUSHED_REMEMBERED):
        assert connection.claim_push(_ref(number))
    assert len(connection.pushed) == PUSHED_REMEMBERED
    assert connection.claim_push(_ref(1))


def test_objects_and_messages_keep_their_order() -> None:
    first, second = Ready(), Ready(tasks=2)
    frames = list(frames_of([first, first, b"object", second, second], several=True))
    one, two = first.model_dump_json(), second.model_dump_json()
    assert frames == [f"[{one},{one}]", b"object", f"[{two},{two}]"]
