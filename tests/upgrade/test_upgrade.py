"""Upgrade the last release in the middle of a run. tests/stored has the data of earlier ones."""

from __future__ import annotations

import signal
from collections.abc import Iterator

import httpx2
import pytest

import fedbus
from fedbus.agents.runtime.connection import InstanceInfo, read_connection
from tests.commands.conftest import Shell
from tests.commands.conftest import shell as shell
from tests.conftest import BuiltOnce
from tests.installed.wheel import current_wheel
from tests.unit.agents.labeller.label_server import LabelServer, label_server
from tests.upgrade.installing import installed, installed_wheel
from tests.upgrade.releases import RELEASE, TODAY

pytestmark = [pytest.mark.upgrade, pytest.mark.timeout(900)]
CLASSES = ["t-shirt", "trouser", "pullover", "dress", "coat", "sandal", "shirt", "sneaker", "bag", "boot"]
PAID = "--labeller openai --label-model gpt-4o --users 2 --examples 2 --start-round"


@pytest.fixture
def server() -> Iterator[LabelServer]:
    with label_server(*CLASSES) as running:
        yield running


async def until_second_round(instance: InstanceInfo, run: str) -> None:
    headers = {"Authorization": f"Bearer {instance.join_token}"}
    async with (
        httpx2.AsyncClient(base_url=instance.gateway_url, headers=headers, timeout=120, trust_env=False) as http,
        http.stream("GET", f"/runs/{run}/events") as feed,
    ):
        async for line in feed.raise_for_status().aiter_lines():
            if f"ev.{run}.round.started.2" in line:
                return
    pytest.fail("the feed has ended")


@pytest.mark.parametrize("source", ["checkout", "wheel"])
@pytest.mark.in_ci("checkout")
async def test_a_run_of_the_last_release_goes_on_after_the_upgrade(
    source: str, shell: Shell, server: LabelServer, built_once: BuiltOnce
) -> None:
    old = installed(RELEASE, built_once)
    new = TODAY if source == "checkout" else installed_wheel(current_wheel(built_once), shell.folder / "venv")
    cache = shell.folder / "cache"
    shell.environment |= {"OPENAI_API_KEY": "key-1", "OPENAI_BASE_URL": server.url, "XDG_CACHE_HOME": str(cache)}

    up = await old.start(shell, "up", "--nats-port", "0", "--port", "0")
    await up.says("Start a run", within_s=120)
    before = read_connection(shell.folder / ".fedbus")
    # `fedbus client` would train in another process, which a signal does not reach.
    client = ("-m", "fedbus.agents.client", "--gateway", before.gateway_url, f"--token={before.join_token}")
    old_client = await shell.start_program(str(old.python), *client, PYTHONPATH="")
    await old.start(shell, *f"run start --name open --rounds 10 {PAID}".split())
    await until_second_round(before, "open")
    # Suspend the client, as on a closed laptop.
    old_client.process.send_signal(signal.SIGSTOP)
    assert await up.stop() == 0
    paid = len(server.requests)
    assert paid

    up = await new.start(shell, "up", "--nats-port", "0", "--port", before.gateway_url.rpartition(":")[2])
    await up.says("Start a run", within_s=120)
    kept = {role: password for role, password in before.passwords.items() if role != "site"}  # That was for edge sites.
    assert read_connection(shell.folder / ".fedbus").passwords == kept
    old_client.process.send_signal(signal.SIGCONT)
    assert await old_client.ended(within_s=120) == 1
    assert "this client must upgrade fedbus" in old_client.said
    assert "running" in await new.run(shell, "run list")

    await new.start(shell, "client", "--native", "1")
    assert "completed" in await new.run(shell, "watch open")
    await new.run(shell, f"run start --name again --rounds 1 {PAID}")
    assert "completed" in await new.run(shell, "watch again")
    assert len(server.requests) == paid, "paid labels were requested again"
    assert "no dead letters" in await new.run(shell, "dlq list")
    await new.run(shell, "verify open")
    await new.run(shell, "record open -o open.jsonl")
    assert fedbus.replay(shell.folder / "open.jsonl").differences == []
