"""Every source of objects returns the right bytes or a typed error: the store, a client's cache and a recording."""

from __future__ import annotations

import hashlib
import os
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path

import httpx2
import pytest
import pytest_asyncio

from fedbus.agents.client.objects import ClientObjects
from fedbus.agents.core.schemas.events import RoundStarted
from fedbus.agents.runtime.address import Address
from fedbus.bus.broker.server import embedded_server
from fedbus.bus.client import Bus
from fedbus.bus.errors import ObjectCorruptError, ObjectMissingError
from fedbus.bus.objects.bucket import CHUNK_BYTES
from fedbus.bus.recording.files import load_recording, record
from fedbus.bus.schemas.subjects import OBJECT_STREAM
from fedbus.bus.schemas.values import Ref
from fedbus.replays.recorded import find_object
from tests.broker.bus.conftest import plant
from tests.broker.gateway.conftest import Gateway, readiness, serving

pytestmark = pytest.mark.asyncio(loop_scope="module")
Get = Callable[[Ref], Awaitable[bytes]]
CHECKING = ["store", "file of the store", "client", "file of the client"]
"""Sources that check each object. A recording is checked as a whole when it is loaded."""


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def gateway(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Gateway]:
    """Run one gateway for this module. Its tests can share it, because each uses different objects and another run."""
    folder = tmp_path_factory.mktemp("sources")
    async with (
        embedded_server(folder / "nats") as server,
        Bus.connect(server.settings, name="test", wait_s=10) as bus,
        serving(bus, folder) as running,
    ):
        async with httpx2.AsyncClient(base_url=running.url) as http:
            await readiness(http)
        yield running


@pytest_asyncio.fixture(loop_scope="module")
async def get(request: pytest.FixtureRequest, gateway: Gateway, tmp_path: Path, unique_run: str) -> AsyncIterator[Get]:
    """Return the function that reads an object from the requested source."""
    bus, cache = gateway.bus, ClientObjects(Address(gateway.url), tmp_path / "cache")

    async def from_file_of_the_store(ref: Ref) -> bytes:
        await bus.objects.fetch_to(ref, tmp_path / "fetched")
        return (tmp_path / "fetched").read_bytes()

    async def from_file_of_the_client(ref: Ref) -> bytes:
        return (await cache.path(ref)).read_bytes()

    async def from_recording(ref: Ref) -> bytes:
        # A recording contains the objects that its run names.
        known = ref if await bus.objects.info(ref.name) else None
        await bus.publish(RoundStarted(run=unique_run, round=1, base_model=known))
        await record(bus, unique_run, tmp_path / "other.jsonl")
        return find_object(load_recording(tmp_path / "other.jsonl").objects, ref)

    sources: dict[str, Get] = {
        "store": bus.objects.get,
        "file of the store": from_file_of_the_store,
        "client": cache.get,
        "file of the client": from_file_of_the_client,
        "recording": from_recording,
    }
    try:
        yield sources[request.param]
    finally:
        await cache.close()


async def replace(bus: Bus, data: bytes, ref: Ref) -> None:
    """Replace the bytes of an object in the store."""
    await bus.connection.js.purge_stream(OBJECT_STREAM)
    await plant(bus.connection.js, ref.name, data)


@pytest.mark.parametrize("size", [0, 1, CHUNK_BYTES, 12 * CHUNK_BYTES + 7])
@pytest.mark.parametrize("get", [*CHECKING, "recording"], indirect=True)
async def test_every_source_returns_the_stored_bytes(gateway: Gateway, get: Get, size: int) -> None:
    data = os.urandom(size)
    assert await get(await gateway.bus.objects.put(data)) == data


@pytest.mark.parametrize("get", [*CHECKING, "recording"], indirect=True)
async def test_every_source_reports_a_missing_object(get: Get) -> None:
    digest = hashlib.sha256(os.urandom(8)).hexdigest()
    with pytest.raises(ObjectMissingError):
        await get(Ref(name=f"sha256-{digest}", size=3, sha256=digest))


@pytest.mark.parametrize("get", CHECKING, indirect=True)
async def test_every_source_detects_a_reference_with_a_wrong_size(gateway: Gateway, get: Get) -> None:
    ref = await gateway.bus.objects.put(os.urandom(2 * CHUNK_BYTES))
    with pytest.raises(ObjectCorruptError):
        await get(ref.model_copy(update={"size": ref.size - 1}))


@pytest.mark.parametrize("get", CHECKING, indirect=True)
async def test_every_source_detects_wrong_bytes_and_leaves_no_file(gateway: Gateway, get: Get, tmp_path: Path) -> None:
    data = os.urandom(5 * CHUNK_BYTES)
    ref = await gateway.bus.objects.put(data)
    await replace(gateway.bus, data[:CHUNK_BYTES] + bytes(CHUNK_BYTES) + data[2 * CHUNK_BYTES :], ref)
    with pytest.raises(ObjectCorruptError):
        await get(ref)
    assert not [*tmp_path.glob("fetched*"), *(tmp_path / "cache").glob("*")]
