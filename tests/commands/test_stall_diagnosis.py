"""Commands print once why a run does not advance, and which command helps."""

from __future__ import annotations

import pytest

from fedbus.cli.demo import demo as demo_module
from fedbus.cli.watching.stall_diagnosis import NO_CLIENT
from tests.commands.conftest import Shell

START = ("run", "start", "--users", "2", "--examples", "2", "--rounds", "1", "--name", "shop")
NO_ROUND = "no round was started; start the first: fedbus round start shop"


@pytest.mark.large
@pytest.mark.timeout(180)
@pytest.mark.full
async def test_without_clients_each_command_prints_once_how_to_start_one(shell: Shell) -> None:
    up = await shell.start("up", "--port", "0", "--nats-port", "0")
    await up.says("Stop with Ctrl-C")
    assert NO_CLIENT not in await shell.run(*START)
    watch = await shell.start("watch", "shop")
    await watch.says(NO_ROUND)
    assert (await shell.run("round", "start", "shop")).splitlines() == ["round 1 of shop started", NO_CLIENT]
    await watch.says(NO_CLIENT)
    await up.says(f"shop: {NO_CLIENT}")
    assert "waiting for a device" in await shell.run("run", "show", "shop")
    await (await shell.start("client", "--native", "1")).says("connected to")
    assert await watch.ended(within_s=60) == 0
    assert "run completed" in watch.said
    assert [watch.said.count(line) for line in (NO_ROUND, NO_CLIENT)] == [1, 1]
    assert [up.said.count(line) for line in (NO_ROUND, NO_CLIENT)] == [0, 1]
    assert "no client" not in await shell.run(*START[:-1], "other", "--start-round")


@pytest.mark.large
@pytest.mark.full
async def test_a_demo_reports_that_no_client_is_connected(shell: Shell) -> None:
    demo = await shell.start("demo", "--clients", "none", "--users", "2", "--examples", "2", "--rounds", "1")
    await demo.says(demo_module.NO_CLIENT)
    assert demo.process.returncode is None
    await demo.stop()
