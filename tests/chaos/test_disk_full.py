"""When the broker's disk is full during a run, all processes wait and continue once there is space again."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from pathlib import Path

import nats
import pytest

from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.bus.broker.server import find_nats_server
from fedbus.bus.broker.settings import BusSettings
from fedbus.system.client_mix import ClientMix
from tests.chaos.conftest import Survived
from tests.chaos.network import agents_on
from tests.chaos.system import Chaos, Outcome, run_to_the_end, small
from tests.conftest import wait_for

FULL, WAITING = "resource limits exceeded", "insufficient resources"
"""The messages in the logs of the broker and the gateway when the disk is full."""


class Broker:
    """A broker with a limited amount of storage, which the test can change."""

    def __init__(self, folder: Path) -> None:
        folder.mkdir(parents=True)
        with socket.create_server(("127.0.0.1", 0)) as taken:
            self._port = taken.getsockname()[1]
        self.url = f"nats://127.0.0.1:{self._port}"
        self.log = folder / "log"
        self._folder = folder
        self._process: asyncio.subprocess.Process | None = None

    async def start(self, storage: int) -> None:
        """Start or restart the broker with this storage limit in bytes."""
        await self.stop()
        config = self._folder / "config"
        config.write_text(
            f"""host: "127.0.0.1"
port: {self._port}
log_file: "{self.log}"
jetstream {{
  store_dir: "{self._folder}"
  max_file_store: {storage}
}}
"""
        )
        self._process = await asyncio.create_subprocess_exec(find_nats_server(), "-c", str(config))

    async def stop(self) -> None:
        """Stop the broker if it is running."""
        if self._process is not None:
            self._process.terminate()
            async with asyncio.timeout(20):
                await self._process.wait()
            self._process = None

    async def used(self) -> int:
        """Return the bytes of all stored messages."""
        client = await nats.connect(self.url)
        try:
            return (await client.jetstream().account_info()).storage
        finally:
            await client.close()


@pytest.mark.chaos
@pytest.mark.timeout(240)
async def test_a_full_disk_delays_a_run_and_changes_nothing(
    undisturbed: Outcome, survived: list[Survived], tmp_path: Path
) -> None:
    broker = Broker(tmp_path / "broker")
    async with contextlib.AsyncExitStack() as stack:
        await broker.start(1 << 30)
        stack.push_async_callback(broker.stop)
        chaos = await stack.enter_async_context(
            agents_on(broker.url, tmp_path, bus=BusSettings(url=broker.url), passwords={})
        )

        async def fill_up(on: Chaos) -> None:
            # Do this before any update arrives, so that there is no space for the updates' objects.
            await on.until(TaskAssigned)
            await broker.start(await broker.used() + 10_000)
            await wait_for(lambda: FULL in broker.log.read_text(), within_s=60)
            await wait_for(lambda: WAITING in (on.system.logs / "gateway.log").read_text(), within_s=60)
            await broker.start(1 << 30)

        chaos.system.start_clients(ClientMix(native=2))
        outcome = await run_to_the_end(chaos, small(), fill_up)
    assert outcome.status == "completed"
    assert outcome.restarts == {}
    assert outcome.models == undisturbed.models
    assert outcome.verdict.problems == []
    survived.append(Survived("a full disk of the broker", outcome))
