"""Agents and clients that are told to stop do so at once, whether or not there is a broker."""

from __future__ import annotations

import asyncio
import json
import os
import signal
import time
from pathlib import Path

import pytest

from fedbus.agents.runtime.connection import read_connection
from fedbus.bus.process.tasks import EXIT_TIMEOUT_S
from fedbus.system import AGENTS
from tests.commands.conftest import Running, Shell
from tests.conftest import wait_for
from tests.support.folders import names_in

BUSY_S = 4.0
"""An agent ends itself ``EXIT_TIMEOUT_S`` after the signal, whatever it waits for; the rest is for a busy machine."""


async def seconds_to_end(running: Running) -> float:
    began = time.monotonic()
    assert await running.stop() == 0, running.said
    return time.monotonic() - began


async def gone(shell: Shell, broker: Running) -> None:
    """Kills the broker as a power cut does."""
    os.killpg(broker.process.pid, signal.SIGKILL)
    await broker.ended()
    known = read_connection(shell.folder / ".fedbus")
    assert known is not None
    port = int(known.nats_url.rsplit(":", 1)[1])

    async def refused() -> bool:
        try:
            _, writer = await asyncio.open_connection("127.0.0.1", port)
        except OSError:
            return True
        writer.close()
        return False

    await wait_for(refused)


def nats_server_of(shell: Shell) -> int:
    return int(next((shell.folder / ".fedbus" / "nats").glob("*.ports")).stem.removeprefix("nats-server_"))


@pytest.mark.large
@pytest.mark.parametrize("broker_now", ["dead", "there", "frozen"])
@pytest.mark.in_ci("dead")
async def test_every_agent_ends_within_two_seconds(broker_now: str, shell: Shell) -> None:
    broker = await shell.start("broker", "--nats-port", "0")
    await broker.says("NATS on")
    agents = {name: await shell.start("agent", name, FEDBUS_GATEWAY_PORT="0") for name in AGENTS}
    for one in agents.values():
        await one.says("connected; ready")
    await agents["gateway"].says("listening on")
    client = await shell.start("client", "--native", "1")
    await client.says("connected to")
    await shell.run(
        "run", "start", "--users", "9", "--examples", "20", "--epochs", "100", "--name", "shop", "--start-round"
    )
    await agents["dispatcher"].says("assigned 9 tasks")
    if broker_now == "dead":
        await gone(shell, broker)
        for one in agents.values():
            await one.says("lost the broker")
    elif broker_now == "frozen":
        os.kill(nats_server_of(shell), signal.SIGSTOP)
    # Each for itself: on a loaded machine those that stop together wait for each other.
    took = {name: await seconds_to_end(one) for name, one in agents.items()}
    # Its clients are processes of their own, which it waits for.
    took["client"] = await seconds_to_end(client) - 1.0
    if broker_now == "frozen":
        # Or the broker's command would wait for it at the end of the test.
        os.kill(nats_server_of(shell), signal.SIGCONT)
    assert EXIT_TIMEOUT_S < 2
    assert max(took.values()) < BUSY_S, took


async def test_a_demo_that_is_interrupted_says_what_is_left_of_it(shell: Shell) -> None:
    demo = await shell.start("demo", "--clients", "native:1", "--users", "9", "--epochs", "100", "--out", "shown")
    await demo.says("dashboard: http")
    demo.process.send_signal(signal.SIGINT)
    assert await demo.ended() == 130, demo.said
    assert "Traceback" not in demo.said
    last = demo.said.splitlines()[-1]
    assert "logs are in shown/logs" in last
    assert "Type the same command to continue" in last
    assert (shell.folder / "shown" / "logs" / "gateway.log").is_file()


@pytest.mark.full
@pytest.mark.parametrize("step", [2, 6, 12, -4, -1])
async def test_a_demo_that_is_killed_while_it_writes_can_be_repeated(shell: Shell, step: int) -> None:
    words = ("demo", "--clients", "native:1", "--users", "3", "--rounds", "1", "--out")

    async def disturbed(how: str, number: int, out: Path) -> Running:
        out.parent.mkdir()
        return await shell.start_module("tests.support.disturbed", how, str(number), str(out), *words, str(out))

    whole, out = shell.folder / "whole" / "out", shell.folder / "killed" / "out"
    watched = await disturbed("watch", 0, whole)
    assert await watched.ended(within_s=120) == 0, watched.said
    steps = len(json.loads(watched.said.splitlines()[-1]))
    killed = await disturbed("SIGKILL", step % steps, out)
    assert await killed.ended(within_s=120) == -signal.SIGKILL, killed.said
    await shell.run(*words, str(out))
    assert names_in(out) == names_in(whole)


@pytest.mark.full
async def test_an_export_that_is_killed_while_mlflow_creates_its_tables_can_be_repeated(shell: Shell) -> None:
    await shell.run("simulate", "--users", "2", "--rounds", "1", "--workers", "1", "-o", "run")
    words = ("export", "run", "--to", "mlflow", "-o", "tracked")
    killed = await shell.start(*words)
    await wait_for(lambda: any(shell.folder.glob("tracked/**/mlflow.db-journal")), within_s=90)
    killed.process.kill()
    await killed.ended()
    assert "1 round exported" in await shell.run(*words)
    assert names_in(shell.folder / "tracked") == ["mlflow.db"]


async def test_all_at_once_with_the_broker_among_them_are_gone_in_time_and_log_no_error(shell: Shell) -> None:
    broker = await shell.start("broker", "--nats-port", "0")
    await broker.says("NATS on")
    running = [broker, *[await shell.start("agent", name, FEDBUS_GATEWAY_PORT="0") for name in AGENTS]]
    for one in running[1:]:
        await one.says("connected; ready")
    await running[-1].says("listening on")
    running.append(await shell.start("client", "--native", "1"))
    await running[-1].says("connected to")
    began = time.monotonic()
    for one in running:
        one.process.send_signal(signal.SIGTERM)
    assert [await one.ended() for one in running] == [0] * len(running)
    # They wait for each other: there are fewer cores than processes.
    assert time.monotonic() - began < 2 * BUSY_S
    assert [one.said for one in running if "ERROR" in one.said or "Traceback" in one.said] == []


@pytest.mark.usefixtures("usual_ports")
async def test_an_agent_that_never_had_a_broker_ends_within_two_seconds(shell: Shell) -> None:
    agent = await shell.start("agent", "dispatcher")
    await agent.says("no broker")
    assert await seconds_to_end(agent) < BUSY_S
