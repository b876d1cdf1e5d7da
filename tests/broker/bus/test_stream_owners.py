"""Streams of other applications are never changed, and a program that only reads changes none at all."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path

import pytest
from nats.js import JetStreamContext
from nats.js.api import StreamConfig
from pydantic import SecretStr

from fedbus.agents.core.schemas.events import RoundStarted
from fedbus.bus.broker.settings import BusSettings
from fedbus.bus.broker.topology import ensure_topology
from fedbus.bus.client import Bus
from fedbus.bus.errors import BrokerUnavailableError, FedbusError, JetStreamMissingError, NoStreamsError
from fedbus.system.own_server import ACCOUNT_CONFIG, write_logins
from tests.broker.bus.conftest import any_server, nats_client

NAMES = ("EVENTS", "DLQ", "OBJ_objects", "TOKENS", "DELETIONS")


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
@pytest.mark.parametrize("name", NAMES)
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


async def test_a_command_that_only_reads_names_a_lost_stream(shared: JetStreamContext) -> None:
    await ensure_topology(shared)
    await shared.delete_stream("OBJ_sites")
    assert (await refused(shared, create_streams=False)).message.endswith("lacks OBJ_sites")


async def test_only_a_writer_updates_changed_streams(shared: JetStreamContext) -> None:
    await ensure_topology(shared)
    await shared.update_stream(replace((await shared.stream_info("DLQ")).config, allow_direct=False))
    for create_streams in (False, True):
        async with Bus.connect(settings_of(shared), name="test", wait_s=10, create_streams=create_streams):
            assert bool((await shared.stream_info("DLQ")).config.allow_direct) == create_streams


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
