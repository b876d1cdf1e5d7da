"""What an earlier version left in a folder keeps working: its logins, its addresses and its join token."""

from __future__ import annotations

import contextlib
import json
from dataclasses import replace
from pathlib import Path

import nats
import pytest

from fedbus.agents.runtime.connection import FILE_NAME, read_connection
from fedbus.bus.broker.server import embedded_server
from fedbus.bus.broker.topology import ensure_topology
from fedbus.bus.client import Bus
from fedbus.bus.schemas.subjects import EVENT_STREAM, OBJECT_STREAM
from tests.broker.bus.conftest import any_server
from tests.commands.conftest import Shell

PASSWORDS = {role: f"old-{role}" for role in ("cli", "labeller", "dispatcher", "aggregator", "evaluator", "gateway")}
"""The first version had no logins for edge sites and for the garbage collector."""
PUBLISH = ("ev.>", "$JS.API.STREAM.INFO.*", "$JS.API.DIRECT.GET.>", "$JS.API.CONSUMER.CREATE.EVENTS.>")
OPERATOR_ONLY = ("$JS.API.STREAM.CREATE.*", "$JS.API.STREAM.UPDATE.*", "token.*")


def old_logins() -> str:
    """The authorization of the first version's broker, without the permissions that these tests do not need."""
    users = [
        {
            "user": role,
            "password": password,
            "permissions": {
                "publish": {"allow": [*PUBLISH, *(OPERATOR_ONLY if role == "cli" else ())]},
                "subscribe": {"allow": ["_INBOX.>", "progress.>", "hb.>"]},
            },
        }
        for role, password in PASSWORDS.items()
    ]
    return f"authorization: {json.dumps({'users': users})}\n"


def leave_connection(folder: Path, url: str) -> None:
    """Write the file that the first version's broker wrote."""
    store = folder / ".fedbus"
    store.mkdir()
    said = {"nats_url": url, "passwords": PASSWORDS, "gateway_url": "http://127.0.0.1:8700", "join_token": "old-token"}
    (store / FILE_NAME).write_text(json.dumps(said, indent=2))


async def create_old_streams(url: str) -> None:
    async with await nats.connect(url, user="cli", password=PASSWORDS["cli"]) as broker:
        await ensure_topology(broker.jetstream(), without=("OBJ_updates", "OBJ_sites", "OBJ_held_out"))


async def test_an_agent_waits_until_an_old_broker_is_restarted_and_every_old_login_stays(shell: Shell) -> None:
    config = f"jetstream {{ store_dir: {json.dumps(str(shell.folder / 'old'))} }}\n{old_logins()}"
    async with any_server(shell.folder / "config", config) as url:
        leave_connection(shell.folder, url)
        await create_old_streams(url)
        agent = await shell.start("agent", "evaluator")
        await agent.says(f"the broker at {url} runs with the logins of an earlier version (restart it")
        said = await shell.run("watch", "shop", code=1)
        assert f"{url} runs with the logins of an earlier version" in said
        assert "[broker_outdated]" in said
        assert "an earlier version started it, restart it" in await shell.run("gc", code=1)
    await (await shell.start("broker", "--nats-port", url.rsplit(":", 1)[1])).says("NATS on")
    await agent.says("connected; ready")
    assert "0 objects of 0 bytes" in await shell.run("gc", "--dry-run")
    known = read_connection(shell.folder / ".fedbus")
    assert known is not None
    assert known.nats_url == url
    assert known.join_token == "old-token"
    assert known.passwords.items() > PASSWORDS.items()


async def test_a_command_changes_no_stream_while_an_old_broker_runs(shell: Shell) -> None:
    config = f"jetstream {{ store_dir: {json.dumps(str(shell.folder / 'old'))} }}\n{old_logins()}"
    async with any_server(shell.folder / "config", config) as url:
        leave_connection(shell.folder, url)
        await create_old_streams(url)
        broker = await nats.connect(url, user="cli", password=PASSWORDS["cli"])
        async with contextlib.AsyncExitStack() as closing:
            closing.push_async_callback(broker.close)
            js = broker.jetstream()
            # Old agents store objects with rollup headers.
            objects = (await js.stream_info(OBJECT_STREAM)).config
            await js.update_stream(replace(objects, allow_rollup_hdrs=True))
            assert "[broker_outdated]" in await shell.run("token", "create", "--role", "watch", code=1)
            assert (await js.stream_info(OBJECT_STREAM)).config.allow_rollup_hdrs


@pytest.mark.parametrize("role", ["gc", "site", "reader"])
async def test_a_login_that_is_printed_before_the_broker_restarts_is_valid_afterwards(shell: Shell, role: str) -> None:
    leave_connection(shell.folder, "nats://127.0.0.1:1")
    printed = await shell.run("env", role)
    assert f"NATS_USER={role}" in printed
    await (await shell.start("broker", "--nats-port", "0")).says("NATS on")
    password = next(line for line in printed.splitlines() if "NATS_PASSWORD" in line)
    assert password in await shell.run("env", role)
    assert "old-" not in password


async def test_the_broker_tells_its_operator_that_it_has_edited_an_old_store(shell: Shell) -> None:
    store = shell.folder / ".fedbus" / "nats"
    async with embedded_server(store) as server, Bus.connect(server.settings, name="test") as bus:
        config = (await bus.connection.stream_info(EVENT_STREAM)).config
        await bus.connection.js.update_stream(replace(config, deny_delete=True))
    broker = await shell.start("broker", "--nats-port", "0")
    await broker.says("NATS on")
    assert "WARNING: upgraded the store of an earlier version" in broker.said
    assert "EVENTS/meta.inf" in broker.said
