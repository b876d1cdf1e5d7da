"""Run a complete fedbus in the test's process: broker, agents, and gateways that tests can start and stop."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections import Counter
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from urllib.request import Request, urlopen

from fedbus.agents.aggregator import service as aggregator
from fedbus.agents.core.schemas.events import RoundStarted
from fedbus.agents.core.schemas.run_config import QuorumSpec, RunConfig
from fedbus.agents.dispatcher import service as dispatcher
from fedbus.agents.evaluator import service as evaluator
from fedbus.agents.gateway.service import running_gateway
from fedbus.agents.gateway.settings import GatewaySettings
from fedbus.agents.labeller import service as labeller
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.agents.runtime.process import sending_heartbeats
from fedbus.bus.broker.server import EmbeddedServer
from fedbus.bus.client import Bus, CaughtUp
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.subjects import events_of
from fedbus.dashboard.routes import with_dashboard
from fedbus.starting.begin import start_run
from tests.support.builders import config as run_config
from tests.support.fast_broker import fast_broker
from tests.support.small_data import sources

AGENTS = {
    "labeller": labeller.serve,
    "dispatcher": dispatcher.serve,
    "aggregator": aggregator.serve,
    "evaluator": evaluator.serve,
}
TOKEN = "join"
DEADLINE_S = 150.0


@dataclass
class System:
    """A running broker with agents. Tests start gateways and runs on it."""

    server: EmbeddedServer
    bus: Bus
    folder: Path
    page: Path

    @contextlib.asynccontextmanager
    async def gateway(self, **settings: object) -> AsyncIterator[str]:
        """Start a gateway that serves the dashboard, and yield its URL."""
        defaults = {"port": 0, "static_dir": self.page, "spool_dir": self.folder / "spool", "join_token": TOKEN}
        defaults["data_dir"] = self.folder / "data"
        chosen = GatewaySettings.model_validate({**defaults, "heartbeat_s": 1.0, **settings})
        async with (
            Bus.connect(self.server.settings, name="gateway", wait_s=10) as bus,
            running_gateway(bus, chosen, with_dashboard) as url,
            sending_heartbeats(bus, "gateway"),
        ):
            try:
                yield url
            except Exception as error:
                error.add_note(f"the gateway's metrics: {await asyncio.to_thread(_metrics, url)}")
                raise

    async def start(
        self,
        run: str,
        *,
        users: int,
        rounds: int = 1,
        images: int = 20,
        artifacts: Path = DEFAULT_ARTIFACTS,
        go: bool = True,
    ) -> RunConfig:
        """Start a run of the default task. With ``go``, also start its first round."""
        quorum = QuorumSpec(deadline_s=DEADLINE_S)
        config = run_config(rounds=rounds, users=users).model_copy(update={"images_per_user": images, "quorum": quorum})
        await start_run(self.bus, run, config, sources(artifacts))
        if go:
            await self.bus.publish(RoundStarted(run=run, round=1))
        return config

    async def events_until(self, run: str, last: type[Payload], *, count: int = 1) -> list[Payload]:
        """Return the run's events up to the ``count``-th of this type.

        Raises:
            TimeoutError: the event did not arrive within ``DEADLINE_S`` seconds. A note lists the events that did.
        """
        events: list[Payload] = []
        last_event_at = time.monotonic()
        try:
            async with asyncio.timeout(DEADLINE_S), self.bus.follow(events_of(run)) as items:
                async for item in items:
                    if isinstance(item, CaughtUp):
                        continue
                    events.append(item.event.data)
                    last_event_at = time.monotonic()
                    if sum(isinstance(event, last) for event in events) == count:
                        break
        except TimeoutError as error:
            error.add_note(f"events of {run}, last {time.monotonic() - last_event_at:.1f} s ago: {_counted(events)}")
            raise
        return events


def _counted(events: Sequence[Payload]) -> str:
    """Return the number of events by type and client, as text."""
    kinds = Counter(" ".join((type(event).__name__, getattr(event, "client", ""))).strip() for event in events)
    return ", ".join(f"{count} {kind}" for kind, count in kinds.items()) or "nothing"


def _metrics(url: str) -> str:
    """Return the gateway's own metrics, without those that all agents have."""
    try:
        with urlopen(Request(f"{url}/metrics", headers={"Authorization": f"Bearer {TOKEN}"}), timeout=5) as answer:
            lines = answer.read().decode().splitlines()
    except OSError as error:
        return str(error)
    return ", ".join(line.removeprefix("fedbus_gateway_") for line in lines if line.startswith("fedbus_gateway_"))


@contextlib.asynccontextmanager
async def whole_system(folder: Path, page: Path) -> AsyncIterator[System]:
    """Run a broker and all agents until the block ends."""
    stop = asyncio.Event()
    async with (
        fast_broker() as server,
        Bus.connect(server.settings, name="test", wait_s=10) as bus,
        asyncio.TaskGroup() as group,
    ):

        async def run_agent(name: str) -> None:
            async with (
                Bus.connect(server.settings, name=name, wait_s=10) as agent_bus,
                sending_heartbeats(agent_bus, name),
            ):
                await AGENTS[name](agent_bus, stop)

        for name in AGENTS:
            group.create_task(run_agent(name))
        try:
            yield System(server, bus, folder, page)
        finally:
            stop.set()
