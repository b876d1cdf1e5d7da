"""Upgrade as docs/operate/upgrading.md says, with a nats-server of one's own and with an edge site."""

from __future__ import annotations

import re

import pytest

from fedbus.bus.broker.cluster import free_ports
from tests.commands.conftest import Running, Shell
from tests.commands.conftest import shell as shell
from tests.commands.test_streams import login, start_broker
from tests.conftest import BuiltOnce, wait_for
from tests.upgrade.releases import COMMITS, Version, released

pytestmark = [pytest.mark.upgrade, pytest.mark.timeout(600)]


async def start(shell: Shell, version: Version, line: str, **environment: str) -> Running:
    return await version.start(shell, *line.split(), **environment)


@pytest.mark.parametrize("commit", COMMITS[1:])
@pytest.mark.in_ci(COMMITS[-1])
async def test_agents_continue_a_run_after_the_streams_are_updated(
    commit: str, shell: Shell, built_once: BuiltOnce
) -> None:
    old = released(commit, built_once)
    await old.run(shell, "nats-config -o .")
    broker = {"NATS_URL": await start_broker(shell)}
    line = "run start --name open --users 2 --images 2 --rounds 1 --go"
    await old.run(shell, line, **broker, **login(shell.folder, "cli.env"))
    await shell.close()

    await shell.run("nats-config", "-o", ".", "--force")
    broker = {"NATS_URL": await start_broker(shell)}
    operator = broker | login(shell.folder, "cli.env")
    assert "up to date" in await shell.run("streams", **operator)
    (port,) = free_ports(1)
    for role in ("labeller", "dispatcher", "aggregator", "evaluator", "gateway"):
        await shell.start("agent", role, **broker, **login(shell.folder, f"{role}.env"), FEDBUS_GATEWAY_PORT=str(port))
    await shell.start("client", "--native", "1", "--gateway", f"http://127.0.0.1:{port}")
    assert "completed" in await shell.run("watch", "open", **operator)


@pytest.mark.full
async def test_one_command_removes_the_dead_letters_of_an_older_site(shell: Shell, built_once: BuiltOnce) -> None:
    old = released("819cc67", built_once)
    (port,) = free_ports(1)
    line = f"up --nats-port 0 --port 0 --sites {port} --clients native:1"
    hub = await start(shell, old, line)
    await hub.says("http://")
    address = re.findall(r"nats://[^'\s]+", await shell.run("env", "site"))[0]
    assert old.source is not None
    sample = next(old.source.glob("data/**/users/manifest.json")).parent
    await old.run(shell, f"site prepare {sample} --name lyon --users 2 --images 2 -o lyon")
    site = await start(shell, old, f"site up lyon --port 0 --hub {address}")
    await site.says("http://")
    await hub.stop()
    await (await shell.start(*line.split())).says("Stop with Ctrl-C")
    await shell.run("run", "start", "--name", "new", "--users", "2", "--images", "2", "--rounds", "1", "--go")
    await shell.run("watch", "new")

    async def has_dead_letters() -> bool:
        return "no dead letters" not in await shell.run("dlq", "list")

    await wait_for(has_dead_letters, within_s=60)
    await site.stop()
    assert "0 other dead letters stay" in await shell.run("dlq", "remove", "--malformed")
    assert "no dead letters" in await shell.run("dlq", "list")
