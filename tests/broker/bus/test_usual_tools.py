"""Common NATS tools work with the operator's login, and the broker refuses their requests from agents."""

from __future__ import annotations

import contextlib
import json
import os
from collections.abc import AsyncIterator
from pathlib import Path

import nats.errors
import pytest
import pytest_asyncio
from nats.aio.client import Client
from pydantic import SecretStr

from fedbus.bus.broker.accounts import new_passwords, separate_accounts, single_account
from fedbus.bus.broker.server import EmbeddedServer, embedded_server
from fedbus.bus.broker.settings import BusSettings
from fedbus.bus.broker.topology import EVENT_STREAM, STREAMS
from fedbus.bus.client import Bus
from fedbus.bus.schemas.payload import OPERATOR
from fedbus.bus.schemas.subjects import DLQ_STREAM
from tests.broker.bus.conftest import any_server
from tests.support.builders import config, run_started

STREAM_NAMES = [str(stream.name) for stream in STREAMS]


@pytest_asyncio.fixture
async def guarded(tmp_path: Path, request, monkeypatch) -> AsyncIterator[EmbeddedServer]:
    """A broker with one user for each role, an event and an object."""
    monkeypatch.setattr("fedbus.bus.broker.server.separate_accounts", getattr(request, "param", separate_accounts))
    async with embedded_server(tmp_path / "nats", passwords=new_passwords()) as server:
        async with Bus.connect(server.settings, name="cli", wait_s=10) as bus:
            await bus.publish(run_started(config()))
            await bus.objects.put(os.urandom(100_000))
        yield server


@contextlib.asynccontextmanager
async def logged_in(server: EmbeddedServer, role: str) -> AsyncIterator[Client]:
    """Connect a plain NATS client with this role."""
    nc = Client()
    await nc.connect(server.url, error_cb=_ignored, **server.settings_for(role).options(None))
    try:
        yield nc
    finally:
        await nc.close()


async def _ignored(_: Exception) -> None:
    """Ignore denied requests, which nats-py also reports here."""


async def test_the_operator_may_inspect_the_account_the_streams_and_their_messages(guarded: EmbeddedServer) -> None:
    async with logged_in(guarded, OPERATOR) as nc:
        js = nc.jetstream(timeout=10)
        assert (await js.account_info()).streams >= 3
        assert {EVENT_STREAM, DLQ_STREAM} <= {info.config.name for info in await js.streams_info()}
        assert await js.find_stream_name_by_subject("ev.run.run.started") == EVENT_STREAM
        assert b"run.started" in (await js.get_msg(EVENT_STREAM, seq=1, direct=False)).data
        assert await js.consumers_info(EVENT_STREAM) == []
        reading = await js.pull_subscribe("ev.>", stream=EVENT_STREAM)
        (message,) = await reading.fetch(1, timeout=10)
        assert message.subject == "ev.run.run.started"
        await message.ack()


async def test_an_agent_may_not_list_streams_or_consumers(guarded: EmbeddedServer) -> None:
    async with logged_in(guarded, "labeller") as nc:
        for request in ("$JS.API.CONSUMER.NAMES.EVENTS", "$JS.API.CONSUMER.LIST.OBJ_objects", "$JS.API.STREAM.LIST"):
            assert not await is_answered(nc, request)


async def is_answered(nc: Client, subject: str) -> bool:
    try:
        await nc.request(subject, b"", timeout=0.5)
    except TimeoutError, nats.errors.Error:
        return False
    return True


@pytest.mark.parametrize("guarded", [separate_accounts, single_account], indirect=True)
async def test_the_operator_may_back_up_the_broker_and_restore_it_elsewhere(
    guarded: EmbeddedServer, tmp_path: Path
) -> None:
    async with logged_in(guarded, OPERATOR) as nc:
        infos = [json.loads((await nc.request(f"$JS.API.STREAM.INFO.{name}")).data) for name in STREAM_NAMES]
        backups = [await snapshot(nc, name) for name in STREAM_NAMES]
    # An empty nats-server with the same logins.
    config = f"jetstream {{ store_dir: {json.dumps(str(tmp_path / 'new'))} }}\n{separate_accounts(guarded.passwords)}"
    async with any_server(tmp_path / "other", config) as url:
        nc = Client()
        await nc.connect(url, user=OPERATOR, password=guarded.passwords[OPERATOR])
        for info, backup in zip(infos, backups, strict=True):
            await restore(nc, info, backup)
        await nc.close()
        settings = BusSettings(url=url, user=OPERATOR, password=SecretStr(guarded.passwords[OPERATOR]))
        async with Bus.connect(settings, name="cli", wait_s=10) as bus:
            assert await bus.last_sequence() == 1
            assert await bus.find("ev.run.run.started") is not None


async def snapshot(nc: Client, stream: str) -> bytes:
    """Back up a stream with the same requests as ``nats account backup``."""
    inbox = nc.new_inbox()
    parts = await nc.subscribe(inbox)
    request = {"deliver_subject": inbox, "no_consumers": False, "chunk_size": 1024}
    answer = json.loads((await nc.request(f"$JS.API.STREAM.SNAPSHOT.{stream}", json.dumps(request).encode())).data)
    assert "error" not in answer
    found = b""
    while part := await parts.next_msg(timeout=10):
        if not part.data:
            return found
        found += part.data
        # The broker stops sending if full parts are not acknowledged.
        if part.reply:
            await part.respond(b"")
    raise AssertionError("the last part of a backup is empty")


async def restore(nc: Client, info: dict[str, object], backup: bytes) -> None:
    """Restore a stream with the same requests as ``nats account restore``."""
    config = info["config"]
    assert isinstance(config, dict)
    request = json.dumps({"config": config, "state": info["state"]}).encode()
    answer = json.loads((await nc.request(f"$JS.API.STREAM.RESTORE.{config['name']}", request, timeout=10)).data)
    assert "error" not in answer, answer
    for start in range(0, len(backup), 64 * 1024):
        await nc.request(answer["deliver_subject"], backup[start : start + 64 * 1024], timeout=10)
    done = json.loads((await nc.request(answer["deliver_subject"], b"", timeout=10)).data)
    assert "error" not in done, done
