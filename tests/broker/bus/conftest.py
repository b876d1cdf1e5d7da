"""A separate broker for the tests of the bus, whose runs are incomplete, and plain NATS clients for comparison."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import hashlib
import json
import uuid
from collections.abc import AsyncIterator
from pathlib import Path

import pytest_asyncio
from nats.aio.client import Client
from nats.js import JetStreamContext

from fedbus.agents.core.schemas.events import RoundFailed
from fedbus.bus.broker.accounts import new_passwords
from fedbus.bus.broker.server import EmbeddedServer, find_nats_server
from fedbus.bus.client import Bus
from fedbus.bus.objects.bucket import meta_subject
from fedbus.bus.schemas.buckets import SHARED
from tests.conftest import wait_for
from tests.support.fast_broker import fast_broker


@pytest_asyncio.fixture(scope="session", loop_scope="session")
async def nats() -> AsyncIterator[EmbeddedServer]:
    """One nats-server for the tests of the bus."""
    async with fast_broker() as server:
        yield server


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def guarded() -> AsyncIterator[EmbeddedServer]:
    """A broker with one user for each role."""
    async with fast_broker(passwords=new_passwords()) as server:
        async with Bus.connect(server.settings, name="cli", wait_s=10):
            pass
        yield server


@pytest_asyncio.fixture
async def raw(nats: EmbeddedServer) -> AsyncIterator[JetStreamContext]:
    """JetStream through a plain NATS client."""
    client = nats_client()
    await client.connect(nats.url, token=nats.token)
    yield client.jetstream()
    await client.close()


async def plant(js: JetStreamContext, name: str, data: bytes, *, chunk: int = 128 * 1024) -> None:
    """Store any bytes as the object ``name``, in the format and with the chunk size of other NATS clients."""
    nuid = uuid.uuid4().hex
    parts = [data[start : start + chunk] for start in range(0, len(data), chunk)]
    for part in parts:
        await js.publish(f"$O.{SHARED}.C.{nuid}", part)
    meta = {"name": name, "bucket": SHARED, "nuid": nuid, "size": len(data), "chunks": len(parts)}
    meta["digest"] = "SHA-256=" + base64.urlsafe_b64encode(hashlib.sha256(data).digest()).decode()
    await js.publish(meta_subject(name), json.dumps(meta | {"options": {"max_chunk_size": chunk}}).encode())


def nats_client() -> Client:
    """Return an unconnected client."""
    return Client()


def failed(run: str, round_: int = 1, reason: str = "why") -> RoundFailed:
    """Return the smallest event that can differ from another one on the same subject."""
    return RoundFailed(run=run, round=round_, reason=reason)


@contextlib.asynccontextmanager
async def any_server(folder: Path, config: str) -> AsyncIterator[str]:
    """Run a nats-server with this configuration, and yield its address."""
    folder.mkdir(exist_ok=True)
    ports = f"port: -1\nhost: 127.0.0.1\nports_file_dir: {json.dumps(str(folder))}\n"
    (folder / "server.conf").write_text(ports + config)
    process = await asyncio.create_subprocess_exec(
        find_nats_server(), "-c", str(folder / "server.conf"), stderr=asyncio.subprocess.DEVNULL
    )
    try:
        file = folder / f"nats-server_{process.pid}.ports"
        await wait_for(lambda: file.exists() and file.read_text().endswith("}"))
        yield json.loads(file.read_text())["nats"][0]
    finally:
        process.terminate()
        await process.wait()


@pytest_asyncio.fixture
async def shared(tmp_path: Path) -> AsyncIterator[JetStreamContext]:
    """JetStream on a server without logins, which other applications use as well."""
    async with any_server(tmp_path / "shared", f"jetstream {{ store_dir: {json.dumps(str(tmp_path))} }}") as url:
        client = nats_client()
        await client.connect(url)
        yield client.jetstream()
        await client.close()
