"""Upgrade a folder that a released version used, and check that everything in it still works."""

from __future__ import annotations

import json
import os
import signal
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import httpx2
import nats
import pytest

from tests.commands.conftest import Running, Shell
from tests.commands.conftest import shell as shell
from tests.conftest import BuiltOnce
from tests.installed.wheel import current_wheel
from tests.unit.agents.labeller.label_server import LabelServer, label_server
from tests.upgrade.installing import installed, installed_wheel
from tests.upgrade.releases import COMMITS, TODAY, WITH_STORED_DATA, Version, released

pytestmark = pytest.mark.upgrade
CLASSES = ["t-shirt", "trouser", "pullover", "dress", "coat", "sandal", "shirt", "sneaker", "bag", "boot"]
PAID = ("--labeller", "openai", "--label-model", "gpt-4o", "--users", "2", "--images", "2", "--rounds", "1")


class User:
    """Runs commands in one folder, first with a released version and later with the current one."""

    def __init__(self, shell: Shell, version: Version, server: LabelServer) -> None:
        self.shell = shell
        self.version = version
        self._openai = {"OPENAI_API_KEY": "key-1", "OPENAI_BASE_URL": server.url}

    async def start(self, *words: str) -> Running:
        environment = {**self._openai, "XDG_CACHE_HOME": str(self.shell.folder / "cache")}
        return await self.version.start(self.shell, *words, **environment)

    async def run(self, *words: str) -> str:
        running = await self.start(*words)
        assert await running.ended(within_s=120) == 0, running.said
        return running.said

    async def up(self, port: str = "0") -> Running:
        running = await self.start("up", "--nats-port", "0", "--port", port)
        await running.says("http://")
        return running

    async def completes(self, run: str) -> None:
        said = await self.run("watch", run)
        assert "completed" in said, said


@pytest.fixture
def server() -> Iterator[LabelServer]:
    with label_server(*CLASSES) as running:
        yield running


@pytest.mark.timeout(600)
@pytest.mark.parametrize("commit", COMMITS)
@pytest.mark.in_ci(COMMITS[0], WITH_STORED_DATA, "9026a199")
async def test_the_current_version_continues_the_runs_of_a_released_one(
    commit: str, shell: Shell, server: LabelServer, built_once: BuiltOnce
) -> None:
    # The first commit trains only with onnxruntime's training build, which today's Python cannot load.
    version = installed(commit, built_once) if commit == COMMITS[0] else released(commit, built_once)
    user = User(shell, version, server)
    left = await leave(user, server)
    user.version = TODAY
    await go_on(user, left, server)


@pytest.mark.timeout(1_800)
@pytest.mark.parametrize("commit", COMMITS)
@pytest.mark.full
async def test_pip_upgrades_a_released_version(
    commit: str, shell: Shell, server: LabelServer, tmp_path_factory: pytest.TempPathFactory, built_once: BuiltOnce
) -> None:
    user = User(shell, installed(commit, built_once), server)
    left = await leave(user, server)
    wheel = current_wheel(built_once)
    user.version = installed_wheel(wheel, tmp_path_factory.mktemp(commit))
    assert f"fedbus {wheel.name.split('-')[1]}" in await user.run("--version")
    user.version = user.version.forking()
    await go_on(user, left, server)
    await user.run("record", "open", "-o", "open.jsonl.gz")
    assert "identical to the recorded one" in await user.run("replay", "open.jsonl.gz")


@dataclass(frozen=True)
class Left:
    """Addresses, secrets and a sleeping client from before the upgrade."""

    gateway: str
    token: str
    connection: dict[str, Any]
    client: Running
    requests: int


async def leave(user: User, server: LabelServer) -> Left:
    """Finish a run with paid labels, start another one, and stop fedbus while a client process is suspended."""
    folder = user.shell.folder / ".fedbus"
    up = await user.up()
    client = await user.start("client", "--native", "1")
    await user.run("run", "start", "--name", "paid", *PAID, "--go")
    await user.completes("paid")
    token = (await user.run("token", "create", "--role", "watch")).split()
    # Suspend the client, as on a closed laptop.
    os.killpg(client.process.pid, signal.SIGSTOP)
    await user.run("run", "start", "--name", "open", "--users", "3", "--images", "2", "--rounds", "2", "--go")
    assert await up.stop() == 0
    connection = json.loads((folder / "connection.json").read_text())
    gateway = (folder / "gateway.url").read_text().strip()
    assert server.requests
    return Left(gateway, max(token, key=len), connection, client, len(server.requests))


async def go_on(user: User, left: Left, server: LabelServer) -> None:
    """Start the current version in the same folder, and check that all data and credentials still work."""
    await user.up(left.gateway.rpartition(":")[2])
    known = json.loads((user.shell.folder / ".fedbus" / "connection.json").read_text())
    assert known["passwords"].items() >= left.connection["passwords"].items()
    async with httpx2.AsyncClient(base_url=left.gateway) as http:
        for token in (left.connection["join_token"], left.token):
            assert (await http.get("/runs", headers={"Authorization": f"Bearer {token}"})).status_code == 200
    broker = await nats.connect(known["nats_url"], user="cli", password=left.connection["passwords"]["cli"])
    await broker.close()

    os.killpg(left.client.process.pid, signal.SIGCONT)
    await user.start("client", "--native", "1")
    await user.completes("open")
    await user.run("run", "start", "--name", "again", *PAID, "--go")
    await user.completes("again")
    assert len(server.requests) == left.requests, "paid labels were requested again"

    await user.run("verify", "open")
    assert "no dead letters" in await user.run("dlq", "list")
