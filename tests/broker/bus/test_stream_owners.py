"""Streams of other applications are never changed, and a program that only reads changes none at all."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from nats.js import JetStreamContext
from nats.js.api import StreamConfig
from pydantic import SecretStr

from fedbus.agents.core.schemas.events import RoundStarted
from fedbus.bus.broker.settings import BusSettings
from fedbus.bus.broker.topology import MARK, STREAMS
from fedbus.bus.client import Bus
from fedbus.bus.errors import BrokerUnavailableError, FedbusError, JetStreamMissingError, NoStreamsError
from fedbus.tools.system.own_server import ACCOUNT_CONFIG, write_logins
from tests.broker.bus.conftest import any_server, nats_client

# Descriptions from versions that set no mark in the metadata. Their stores are still in use.
RELEASED = {
    "EVENTS": "every durable event of every run",
    "DLQ": "messages that nobody could understand or handle",
    "OBJ_objects": "immutable objects named by their SHA-256",
    "TOKENS": "the newest record of each join token, without its secret",
    "DELETIONS": "what was deleted from the object store, and why",
}


def settings_of(js: JetStreamContext) -> BusSettings:
    return BusSettings(url=js._nc.connected_url.geturl())


async def names(js: JetStreamContext) -> set[str]:
    return {str(info.config.name) for info in await js.streams_info()}


async def refused(js: JetStreamContext, *, create_streams: bool = True) -> FedbusError:
    with pytest.raises(FedbusError) as caught:
        async with Bus.connect(settings_of(js), name="test", wait_s=10, create_streams=create_streams):
            pass
    return caught.value


@pytest.mark.parametrize("create_streams", [True, False])
@pytest.mark.parametrize("name", RELEASED)
async def test_a_stream_of_another_application_is_not_changed(
    shared: JetStreamContext, name: str, create_streams: bool
) -> None:
    await shared.add_stream(StreamConfig(name=name, subjects=["orders.*"], description="shop orders"))
    for number in range(200):
        await shared.publish("orders.new", b"%d" % number)
    before = await shared.stream_info(name)
    error = await refused(shared, create_streams=create_streams)
    assert error.code == "stream_taken"
    assert name in error.message
    assert "orders.*" in error.message
    after = await shared.stream_info(name)
    assert (after.config, after.state) == (before.config, before.state)
    assert await names(shared) == {name}


@pytest.mark.parametrize("subject", ["ev.>", "dlq.*", "deleted.record"])
async def test_a_conflicting_stream_is_named_and_no_streams_are_left_behind(
    shared: JetStreamContext, subject: str
) -> None:
    await shared.add_stream(StreamConfig(name="MINE", subjects=[subject]))
    error = await refused(shared)
    assert error.code == "stream_taken"
    assert "MINE" in error.message
    assert await names(shared) == {"MINE"}


async def test_a_broker_without_storage_is_reported_and_no_streams_are_left_behind(tmp_path: Path) -> None:
    store = json.dumps(str(tmp_path))
    async with any_server(tmp_path / "small", f"jetstream {{ store_dir: {store}, max_file_store: 1MB }}") as url:
        with pytest.raises(FedbusError, match="insufficient storage") as caught:
            async with Bus.connect(BusSettings(url=url), name="test", wait_s=10):
                pass
        assert caught.value.code == "stream_refused"
        with pytest.raises(NoStreamsError):
            async with Bus.connect(BusSettings(url=url), name="test", wait_s=10, create_streams=False):
                pass


async def test_a_reader_creates_no_streams(shared: JetStreamContext) -> None:
    assert (await refused(shared, create_streams=False)).code == "no_streams"
    assert await names(shared) == set()


async def released(js: JetStreamContext, **changed: Any) -> list[StreamConfig]:
    """Create the streams as released versions did, and return their configurations."""
    for stream in STREAMS:
        if stream.name in RELEASED:
            await js.add_stream(replace(stream, metadata=None, description=RELEASED[stream.name], **changed))
    return await configs(js)


async def configs(js: JetStreamContext) -> list[StreamConfig]:
    return [(await js.stream_info(name)).config for name in RELEASED]


async def test_streams_of_released_versions_are_used_unchanged(shared: JetStreamContext) -> None:
    before = await released(shared)
    # Agents may not update streams, and an upgrade must not need the operator.
    async with Bus.connect(settings_of(shared), name="writer", wait_s=10) as bus:
        await bus.publish(RoundStarted(run="shop", round=1))
    assert await configs(shared) == before


async def test_only_a_writer_updates_outdated_streams(shared: JetStreamContext) -> None:
    before = await released(shared, allow_direct=False)
    async with Bus.connect(settings_of(shared), name="reader", wait_s=10, create_streams=False) as bus:
        assert await bus.last_sequence() == 0
    assert await configs(shared) == before
    async with Bus.connect(settings_of(shared), name="writer", wait_s=10):
        pass
    for config in await configs(shared):
        assert config.allow_direct
        assert MARK.items() <= (config.metadata or {}).items()


@pytest.mark.parametrize(
    ("config", "message"),
    [
        ("", "has no JetStream"),
        (
            "jetstream { store_dir: %s }\naccounts { A { users: [{user: a, password: a}] } }\nno_auth_user: a",
            "this account has no JetStream",
        ),
    ],
)
async def test_a_broker_without_jetstream_is_not_waited_for(tmp_path: Path, config: str, message: str) -> None:
    config = config.replace("%s", json.dumps(str(tmp_path)))
    async with any_server(tmp_path / "plain", config) as url:
        with pytest.raises(JetStreamMissingError, match=message) as caught:
            async with Bus.connect(BusSettings(url=url), name="test", wait_s=10):
                pass
        assert isinstance(caught.value, BrokerUnavailableError)
        assert caught.value.hint


def test_an_address_with_another_scheme_is_refused() -> None:
    with pytest.raises(ValueError, match="NATS_URL must begin with nats:// or tls://, not with http://"):
        BusSettings(url="http://127.0.0.1:4222")
    for url in ("nats://a:1,tls://b:2", "127.0.0.1:4222", "TLS://a"):
        assert BusSettings(url=url).url == url


async def test_a_separate_account_isolates_fedbus_on_a_shared_server(tmp_path: Path) -> None:
    write_logins(tmp_path / "logins", account_name="fedbus")
    config = f"""
    jetstream {{ store_dir: {json.dumps(str(tmp_path))} }}
    no_auth_user: shop
    accounts {{
      SHOP {{ jetstream: enabled, users: [{{user: shop, password: shop}}] }}
      include "../logins/{ACCOUNT_CONFIG}"
    }}"""
    login = dict(line.split("=", 1) for line in (tmp_path / "logins/cli.env").read_text().splitlines())
    async with any_server(tmp_path / "shared", config) as url:
        client = nats_client()
        await client.connect(url)
        others = client.jetstream()
        await others.add_stream(StreamConfig(name="EVENTS", subjects=["ev.>"]))
        settings = BusSettings(url=url, user=login["NATS_USER"], password=SecretStr(login["NATS_PASSWORD"]))
        async with Bus.connect(settings, name="cli", wait_s=10) as bus:
            await bus.publish(RoundStarted(run="shop", round=1))
        assert (await others.stream_info("EVENTS")).state.messages == 0
        assert await names(others) == {"EVENTS"}
        await client.close()
