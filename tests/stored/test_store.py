"""Open the stores that earlier commits have left, with ``fedbus up`` and on a nats-server of one's own."""

from __future__ import annotations

import asyncio
import json
import shutil
import signal
from contextlib import AbstractAsyncContextManager
from pathlib import Path

import httpx2
import pytest

import fedbus
from fedbus.agents.core.schemas.events import ROLES, ModelPublished, UpdateSubmitted, UserEvaluated
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.runtime.connection import read_connection
from fedbus.bus.broker.cluster import free_ports
from fedbus.bus.broker.erasure import check_erasable
from fedbus.bus.client import Bus
from fedbus.bus.interface import stored_events
from fedbus.bus.objects.reader import ref_of
from fedbus.bus.schemas.subjects import events_of
from fedbus.bus.schemas.values import Ref
from fedbus.coordinator.deletion.strays import is_summary
from fedbus.system import AGENTS
from tests.commands.conftest import Shell
from tests.commands.conftest import shell as shell
from tests.commands.test_streams import login, start_broker
from tests.stored.unpacking import unpack_sample

pytestmark = [pytest.mark.upgrade, pytest.mark.timeout(400)]
LAST_MODELS = {
    "6a2ee15": "a27836c6c489cdf3e194ce5829a52a1fcd2d6f8d66b5813e0fe2644507690304",
    "819cc67": "0c96d8dcefae6d59a8c01dbb18c76cb6f8cb2dbb0bc2e5de29df79949431ac09",
    "9026a199": "a8829637c80ab25edfb0cf161e90de6b98d1e8e7cb627d54f0d6b816f4e6fc12",
    "b24d00ce7": "a8829637c80ab25edfb0cf161e90de6b98d1e8e7cb627d54f0d6b816f4e6fc12",
}
"""The digest that each commit has recorded for the model of its run ``done``."""
KILLS = {
    "819cc67": ("migration.checksum_replaced", "migration.streams_moved", "migration.streams_updated"),
    "9026a199": ("migration.object_copied:2", "objects.marked:2"),
}
UP = ("up", "--port", "0", "--nats-port", "0", "--clients", "native:1")


def logged_in(shell: Shell, role: str) -> AbstractAsyncContextManager[Bus]:
    return Bus.connect(read_connection(shell.folder / ".fedbus").settings(role), name=role, wait_s=30)


async def objects_of_study(bus: Bus) -> list[Ref]:
    """Return all that the site has sent and got."""
    fields = {UpdateSubmitted: "update", UserEvaluated: "sums", ModelPublished: "model"}
    events = [stored.event.data async for stored in stored_events(bus, events_of("study"))]
    return [getattr(data, fields[type(data)]) for data in events if type(data) in fields]


async def private_objects(bus: Bus) -> list[Ref]:
    started = (await bus.find("ev.open.run.started")).event.data
    held_out = RunDataset.model_validate_json(await bus.objects.get(started.dataset)).held_out
    stored = [ref_of(entry.meta) for entry in await bus.objects.entries()]
    summaries = [ref for ref in stored if await is_summary(bus.objects, ref)]
    return [held_out, *summaries, *await objects_of_study(bus)]


async def check_logins(shell: Shell, before: dict) -> None:
    """Every earlier password and token is valid, and roles that were added since have a password too."""
    instance = read_connection(shell.folder / ".fedbus")
    # The login "site" was that of edge sites.
    assert before["passwords"].items() - instance.passwords.items() <= {("site", before["passwords"].get("site"))}
    assert instance.passwords.keys() == set(ROLES)
    async with httpx2.AsyncClient(base_url=instance.gateway_url, trust_env=False) as http:
        for token in (before["join_token"], (shell.folder / "token.txt").read_text()):
            runs = await http.get("/runs", headers={"Authorization": f"Bearer {token}"})
            assert '"done"' in runs.raise_for_status().text


async def check_site(shell: Shell) -> None:
    """The invitation is valid, and the finished study can be replayed and then erased."""
    url = read_connection(shell.folder / ".fedbus").gateway_url
    token = (shell.folder / "lyon-token.txt").read_text()
    site = await shell.start("site", "join", url, "--token", token, "--data", "lyon.csv", "--code", "study.py")
    await site.says("is connected")
    await site.stop()
    assert "not complete" not in await shell.run("site", "audit")
    await shell.run("record", "study", "-o", "study.jsonl", "--include", "all")
    assert fedbus.replay(shell.folder / "study.jsonl").differences == []
    async with logged_in(shell, "cli") as operator:
        refs = await objects_of_study(operator)
        await shell.run("run", "delete", "study", "--yes")
        assert [await operator.objects.info(ref.name) for ref in refs] == [None] * len(refs)


@pytest.mark.parametrize("commit", LAST_MODELS)
async def test_a_store_opens_whole_even_after_kills(shell: Shell, commit: str) -> None:
    folder = unpack_sample("store", commit, shell.folder)
    before = json.loads((folder / ".fedbus/connection.json").read_text())
    has_site = (folder / "lyon.csv").exists()
    for point in KILLS.get(commit, ()):
        killed = await shell.start("broker", "--nats-port", "0", FEDBUS_CRASH_AT=point)
        assert await killed.ended(within_s=60) == -signal.SIGKILL, killed.said
    await (await shell.start(*UP)).says("Start a run", within_s=120)

    assert (folder / ".fedbus/.fedbus-format").read_text() == "2\n"
    await check_logins(shell, before)
    assert "completed" in await shell.run("watch", "open")
    listed, letters, *_ = await asyncio.gather(
        shell.run("run", "list"),
        shell.run("dlq", "list"),
        shell.run("verify", "open"),
        shell.run("record", "done", "-o", "done.jsonl"),
    )
    assert listed.count("completed") == (3 if has_site else 2)
    assert "no dead letters" in letters
    assert fedbus.replay(folder / "done.jsonl").differences == []

    async with logged_in(shell, "cli") as operator, logged_in(shell, "reader") as reader:
        assert (await operator.newest("ev.done.model.published.>")).event.data.model.sha256 == LAST_MODELS[commit]
        await check_erasable(operator.connection)
        refs = await private_objects(operator)
        assert len(refs) == (9 if has_site else 1)
        await operator.objects.get_all(refs)
        assert [await reader.objects.info(ref.name) for ref in refs] == [None] * len(refs)

    if (folder / "notifier.py").exists():
        notifier = await shell.start_module("notifier")
        await notifier.says("open is completed")
        # It had handled the first run, and was stopped during the second.
        assert "done is completed" not in notifier.said
        assert "study is completed" in notifier.said
    if has_site:
        await check_site(shell)


async def test_a_login_that_a_store_lacks_is_not_printed_before_its_migration(shell: Shell) -> None:
    unpack_sample("store", "6a2ee15", shell.folder)
    assert "[broker_outdated]" in await shell.run("env", "reader", code=1)
    broker = await shell.start("broker", "--nats-port", "0")
    await broker.says("NATS on")
    assert "turned deny_delete off" in broker.said
    assert "NATS_PASSWORD" in await shell.run("env", "reader")


def unpack_for_own_server(commit: str, folder: Path) -> dict[str, dict[str, str]]:
    """Put the streams and the logins where ``start_broker`` expects them, and return the login of each role."""
    unpack_sample("store", commit, folder)
    (folder / ".fedbus/nats").rename(folder / "data")
    shutil.rmtree(folder / ".fedbus")
    shutil.copytree(folder / "logins", folder, dirs_exist_ok=True)
    return {role: login(folder, f"{role}.env") for role in ("cli", *AGENTS)}


async def test_agents_at_an_own_server_wait_until_its_streams_are_migrated(shell: Shell) -> None:
    logins = unpack_for_own_server("b24d00ce7", shell.folder)
    await shell.run("nats-config", "-o", ".")
    assert '"site"' not in (shell.folder / "authorization.conf").read_text()
    broker = {"NATS_URL": await start_broker(shell)}
    agent = await shell.start("agent", "evaluator", **broker, **logins["evaluator"])
    await agent.says("has the streams of an earlier version")
    assert "[broker_outdated]" in await shell.run("streams", code=1, **broker, **logins["evaluator"])
    assert "[broker_outdated]" in await shell.run("run", "list", code=1, **broker, **logins["cli"])

    assert "up to date" in await shell.run("streams", **broker, **logins["cli"])
    await agent.says("connected; ready")
    await shell.run("verify", "study", **broker, **logins["cli"])


@pytest.mark.parametrize("commit", ["6a2ee15", "819cc67", "9026a199"])
@pytest.mark.in_ci("819cc67")
async def test_an_own_server_gets_separate_accounts_as_the_manual_says(shell: Shell, commit: str) -> None:
    logins = unpack_for_own_server(commit, shell.folder)

    async def restart() -> dict[str, str]:
        await shell.close()
        return {"NATS_URL": await start_broker(shell), **logins["cli"]}

    assert "[broker_outdated]" in await shell.run("streams", code=1, **await restart())
    assert "separate_accounts.conf" in await shell.run("nats-config", "-o", ".")
    operator = await restart()
    assert "moving the private objects" in await shell.run("streams", **operator)
    assert "all logins share one" in await shell.run("doctor", **operator)

    # The steps of "Accounts" in docs/operate/maintenance.md, of which the operator at first forgets one.
    (shell.folder / "separate_accounts.conf").replace(shell.folder / "authorization.conf")
    assert "[streams_not_moved]" in await shell.run("streams", code=1, **await restart())
    await shell.close()
    (shell.folder / "data/jetstream/$G").rename(shell.folder / "data/jetstream/FEDBUS")
    operator = await restart()
    (port,) = free_ports(1)
    gateway = {"FEDBUS_GATEWAY_PORT": str(port), "FEDBUS_GATEWAY_JOIN_TOKEN": "sample-join-token"}
    for role in AGENTS:
        await shell.start("agent", role, **operator | logins[role], **gateway)
    await shell.start("client", "--native", "1", "--gateway", f"http://127.0.0.1:{port}", **gateway)
    assert "completed" in await shell.run("watch", "open", **operator)
    await shell.run("verify", "open", **operator)
