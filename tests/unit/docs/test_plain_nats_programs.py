"""Run the programs in docs/reference/protocol.md that start and follow a round with plain nats-py."""

from __future__ import annotations

import asyncio
import os
import re
import sys
from collections.abc import AsyncIterator
from pathlib import Path

import pytest_asyncio

from fedbus.agents.core.schemas.events import RoundStarted
from fedbus.agents.runtime.connection import InstanceInfo, shared_connection
from fedbus.bus.broker.server import embedded_server
from fedbus.bus.client import Bus
from fedbus.bus.process.children import kill_and_close
from fedbus.bus.schemas.payload import OPERATOR
from fedbus.bus.schemas.subjects import event_subject
from tests.conftest import wait_for

PAGE = Path(__file__).parents[3] / "docs/reference/protocol.md"
SNIPPETS = [code for code in re.findall(r"```python\n(.*?)```", PAGE.read_text(), re.DOTALL) if "nats.connect" in code]


async def start(code: str, login: dict[str, str], run: str) -> asyncio.subprocess.Process:
    return await asyncio.create_subprocess_exec(
        sys.executable,
        "-c",
        code.replace("bazaar", run),
        env={**os.environ, **login, "PYTHONUNBUFFERED": "1"},
        stdout=asyncio.subprocess.PIPE,
    )


@pytest_asyncio.fixture
async def connection(tmp_path: Path) -> AsyncIterator[InstanceInfo]:
    """Start a broker with a login for each role, as ``fedbus broker`` does."""
    agreed = shared_connection(tmp_path)
    async with embedded_server(tmp_path / "nats", passwords=agreed.passwords) as server:
        yield agreed.model_copy(update={"nats_url": server.url})


async def test_the_first_program_starts_a_round_and_the_second_shows_it(
    connection: InstanceInfo, unique_run: str
) -> None:
    async with Bus.connect(connection.settings(), name="test", wait_s=10) as bus:
        await see_the_snippets_work(bus, connection.env(OPERATOR), unique_run)


async def see_the_snippets_work(bus: Bus, login: dict[str, str], unique_run: str) -> None:
    starting, watching = SNIPPETS
    watcher = await start(watching, login, unique_run)
    try:
        wanted = RoundStarted(run=unique_run, round=1)
        assert watcher.stdout is not None
        probe = asyncio.create_task(watcher.stdout.readline())
        # The watcher prints only events, so publish some until its subscription is active.
        number = 2
        while not probe.done():
            await bus.publish(RoundStarted(run=unique_run, round=number))
            number += 1
            await asyncio.wait({probe}, timeout=0.2)
            assert number < 100
        assert f"ev.{unique_run}.round.started." in (await probe).decode()
        starter = await start(starting, login, unique_run)
        async with asyncio.timeout(20):
            await starter.communicate()
            assert starter.returncode == 0
            stored = await wait_for(lambda: bus.find(event_subject(wanted)))
            line = ""
            while "round.started.1 " not in line:
                line = (await watcher.stdout.readline()).decode()
        assert stored.event.data == wanted
    finally:
        await kill_and_close(watcher)
