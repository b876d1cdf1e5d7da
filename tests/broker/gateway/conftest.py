"""Fixtures for tests of the gateway: an empty broker, a gateway, access tokens, and a client that sends any message."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
from collections.abc import AsyncIterator
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from typing import Any

import httpx2
import numpy as np
import pytest_asyncio
from websockets.asyncio.client import ClientConnection, connect

from fedbus.agents.core.client_protocol.frames import encode_chunk, parse_server_message
from fedbus.agents.core.client_protocol.messages import (
    Assignment,
    ErrorMessage,
    Hello,
    Ready,
    UploadBegin,
    UploadCommit,
    UploadOffset,
)
from fedbus.agents.core.learning.encodings import encode_update
from fedbus.agents.core.rounds.state import RoundState
from fedbus.agents.core.schemas.events import RoundPlanned, RunStarted, TaskAssigned
from fedbus.agents.core.schemas.protocol_version import PROTOCOL_VERSION
from fedbus.agents.core.schemas.results import UpdateMetrics
from fedbus.agents.core.schemas.run_config import QuorumSpec, RunConfig
from fedbus.agents.core.schemas.run_dataset import RunDataset, UserShard
from fedbus.agents.gateway.service import running_gateway
from fedbus.agents.gateway.settings import GatewaySettings
from fedbus.agents.runtime.address import Address
from fedbus.bus.broker.server import EmbeddedServer
from fedbus.bus.client import Bus
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.subjects import events_of
from fedbus.bus.schemas.tokens import Role, TokenLimits, new_token
from fedbus.bus.schemas.values import Frozen, Ref
from fedbus.dashboard.routes import with_dashboard
from fedbus.data.user_dataset import encode_examples
from tests.conftest import wait_for
from tests.support.builders import config, planned, run_started

DEADLINE_S = 20.0
JOIN = "the-join-token"
PARAMETERS = 300_000
"""Enough for an update of several chunks."""
LABELS = (1, None, 0)


@pytest_asyncio.fixture
async def nats(empty_broker: EmbeddedServer) -> EmbeddedServer:
    """Return an empty broker, because the gateway's consumer would keep unfinished tasks for the next test."""
    return empty_broker


@dataclass
class Gateway:
    """A running gateway, and the run that it serves."""

    bus: Bus
    url: str
    settings: GatewaySettings
    run: str
    started: RunStarted
    dataset: RunDataset
    base: Ref

    @property
    def socket_url(self) -> str:
        return self.url.replace("http", "ws", 1) + "/ws"

    async def assign(self, *users: str, round: int = 1, deadline_s: float = 60.0) -> list[TaskAssigned]:
        """Plan a round and assign a task to each of these users."""
        plan = planned(len(users), len(users), round=round, deadline_s=deadline_s).model_copy(
            update={"run": self.run, "base_model": self.base}
        )
        await self.bus.publish(RoundPlanned.model_validate(plan.model_dump()))
        shard = self.dataset.users[0].shard
        tasks = [
            TaskAssigned(run=self.run, round=round, user=user, shard=shard, labels=LABELS, spec=shard, seed=1)
            for user in users
        ]
        await self.bus.publish_many(tasks)
        return tasks

    async def events(self, kind: type[Payload]) -> list[Any]:
        """Return the payloads of all events of this kind."""
        async with self.bus.follow(events_of(self.run), live=False) as items:
            return [
                item.event.data async for item in items if hasattr(item, "event") and isinstance(item.event.data, kind)
            ]


@contextlib.asynccontextmanager
async def serving(
    bus: Bus,
    folder: Path,
    run_config: RunConfig | None = None,
    *,
    parameters: int = PARAMETERS,
    **settings: object,
) -> AsyncIterator[Gateway]:
    """Run a gateway with one run, whose users share a shard."""
    images = np.arange(3 * 4 * 4, dtype=np.uint8).reshape(3, 4, 4, 1)
    shard = await bus.objects.put(encode_examples(images))
    base = await bus.objects.put(np.zeros(parameters, "<f4").tobytes())
    dataset = RunDataset(
        classes=("a", "b", "c"),
        users=(UserShard(user="u0", shard=shard),),
        held_out=await bus.objects.put(encode_examples(images, np.zeros(3, np.int64))),
        truth=await bus.objects.put(b'{"u0": [1, 2, 0]}'),
    )
    ref = await bus.objects.put(dataset.model_dump_json().encode())
    started = run_started(run_config or config()).model_copy(
        update={"run": "shop", "dataset": ref, "artifacts": shard, "base_model": base}
    )
    await bus.publish(started)
    chosen = GatewaySettings.model_validate(
        {
            "port": 0,
            "spool_dir": folder / "spool",
            "data_dir": folder / "data",
            "static_dir": folder,
            "lease_s": 20.0,
            **settings,
        }
    )
    async with running_gateway(bus, chosen, with_dashboard) as url:
        yield Gateway(bus, url, chosen, "shop", started, dataset, base)


@pytest_asyncio.fixture
async def gateway(bus: Bus, tmp_path: Path) -> AsyncIterator[Gateway]:
    """Run a gateway with default settings."""
    async with serving(bus, tmp_path) as running:
        yield running


@pytest_asyncio.fixture
async def http(gateway: Gateway) -> AsyncIterator[httpx2.AsyncClient]:
    """Return an HTTP client once the gateway has read the stream."""
    async with httpx2.AsyncClient(base_url=gateway.url, timeout=DEADLINE_S) as client:
        await readiness(client)
        yield client


async def readiness(client: httpx2.AsyncClient) -> None:
    """Wait until the gateway has read the stream."""

    async def ready() -> bool:
        return (await client.get("/readyz")).status_code == 200

    await wait_for(ready)


async def decided(gateway: Gateway) -> Payload | None:
    """Return the event with which the aggregator would end round 1 now, if any."""
    state = RoundState(gateway.run, 1, QuorumSpec())
    async with gateway.bus.follow(events_of(gateway.run), live=False) as items:
        stored = [item async for item in items if hasattr(item, "event")]
    for event in stored:
        state.fold(event)
    return state.decide(stored[-1].time) if state.planned else None


class Talk:
    """One WebSocket connection to the gateway."""

    def __init__(self, socket: ClientConnection) -> None:
        self.socket = socket

    async def send(self, message: Frozen | str | bytes) -> None:
        await self.socket.send(message.model_dump_json() if isinstance(message, Frozen) else message)

    async def receive(self) -> Any:
        async with asyncio.timeout(DEADLINE_S):
            return parse_server_message(str(await self.socket.recv()))

    async def receive_a(self, kind: type[Frozen]) -> Any:
        """Return the next message, which must be of this kind."""
        message = await self.receive()
        assert isinstance(message, kind), message
        return message

    async def closed_with(self) -> int | None:
        """Wait until the gateway closes the connection, and return its close code."""
        async with asyncio.timeout(DEADLINE_S):
            await self.socket.wait_closed()
        return self.socket.close_code

    async def task(self) -> Assignment:
        """Request a task and wait for it."""
        await self.send(Ready())
        assignment: Assignment = await self.receive_a(Assignment)
        return assignment

    async def begin(self, lease: str, data: bytes, *, upload: int = 1, sha256: str | None = None) -> int:
        """Announce an upload, and return the offset at which it starts."""
        digest = sha256 or hashlib.sha256(data).hexdigest()
        await self.send(UploadBegin(lease=lease, upload=upload, size=len(data), sha256=digest))
        answer: UploadOffset = await self.receive_a(UploadOffset)
        return answer.offset

    async def send_bytes(self, data: bytes, offset: int = 0, *, upload: int = 1, until: int | None = None) -> int:
        """Send the bytes from ``offset`` to ``until``, and return the offset that the gateway acknowledged."""
        end = len(data) if until is None else until
        while offset < end:
            await self.send(encode_chunk(upload, offset, data[offset : min(end, offset + 400_000)]))
            offset = (await self.receive_a(UploadOffset)).offset
        return offset

    async def upload(self, lease: str, data: bytes, metrics: UpdateMetrics | None = None, **begin: Any) -> Any:
        """Upload an update in chunks, and return the answer to its commit."""
        offset = await self.begin(lease, data, **begin)
        await self.send_bytes(data, offset)
        await self.send(UploadCommit(lease=lease, upload=1, metrics=metrics or METRICS))
        return await self.receive()


METRICS = UpdateMetrics(predictions=(1, 0, 2), examples=2, mismatched_images=1, trained_images=7)


def update(value: float = 0.25) -> bytes:
    """Return an update of the expected size."""
    return encode_update(np.full(PARAMETERS, value, np.float32), "float32")


@contextlib.asynccontextmanager
async def talking(
    gateway: Gateway,
    name: str = "one",
    *,
    token: str = "",
    resume: tuple[str, ...] = (),
    welcome: bool = True,
    **options: Any,
) -> AsyncIterator[Talk]:
    """Connect a client; with ``welcome``, wait until the gateway accepts it."""
    async with connect(gateway.socket_url, compression=None, **options) as socket:
        talk = Talk(socket)
        await talk.send(Hello(protocol=PROTOCOL_VERSION, token=token, client=name, engine="test", resume=resume))
        if welcome:
            assert (await talk.receive()).type == "welcome"
        yield talk


@contextlib.asynccontextmanager
async def reading(gateway: Gateway, token: str = "") -> AsyncIterator[httpx2.AsyncClient]:
    """Return an HTTP client with this token once the gateway has read the stream."""
    address = Address(gateway.url, token)
    async with httpx2.AsyncClient(base_url=gateway.url, headers=address.headers, timeout=DEADLINE_S) as client:
        await readiness(client)
        yield client


async def granted(
    bus: Bus, role: Role, limits: TokenLimits | None = None, expires: datetime | None = None, *, run: str | None = None
) -> str:
    """Create a token."""
    token, record = new_token(role, run=run, limits=limits, expires=expires)
    await bus.tokens.put(record)
    return token


def id_of(token: str) -> str:
    """Return the ID of a token's record."""
    return token.split("_")[1]


async def refused(gateway: Gateway, token: str, name: str = "other") -> str:
    """Return the code with which the gateway refuses a client."""
    async with connect(gateway.socket_url, compression=None) as socket:
        talk = Talk(socket)
        await talk.send(Hello(protocol=PROTOCOL_VERSION, token=token, client=name, engine="test"))
        error: ErrorMessage = await talk.receive_a(ErrorMessage)
        assert await talk.closed_with() == 1008
        return error.code


@contextlib.asynccontextmanager
async def feed(http: httpx2.AsyncClient, path: str, **headers: str) -> AsyncIterator[AsyncIterator[dict[str, str]]]:
    """Yield the messages of an event feed as dictionaries of their fields."""

    async def messages(answer: httpx2.Response) -> AsyncIterator[dict[str, str]]:
        found: dict[str, str] = {}
        async for line in answer.aiter_lines():
            if not line:
                if "data" in found:
                    yield found
                found = {}
            elif not line.startswith(":"):
                name, _, value = line.partition(":")
                found[name] = value.strip()

    async with asyncio.timeout(DEADLINE_S), http.stream("GET", path, headers=headers) as answer:
        assert answer.status_code == 200
        assert answer.headers["content-type"].startswith("text/event-stream")
        yield messages(answer)
