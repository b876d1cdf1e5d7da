"""Run the agents on a broker that the test controls, directly or through proxies."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from fedbus.agents.runtime.connection import InstanceInfo
from fedbus.bus.broker.accounts import new_passwords
from fedbus.bus.broker.server import embedded_server
from fedbus.bus.broker.settings import BusSettings
from fedbus.bus.client import Bus
from fedbus.system.local_system import AGENTS, System
from fedbus.system.processes import supervisor
from tests.chaos.proxy import Proxy, proxy
from tests.chaos.system import HEARTBEAT_S, LEASE_S, Chaos
from tests.conftest import wait_for

# Timeout for starting the gateway, in seconds.
READY_S = 60.0


@contextlib.asynccontextmanager
async def agents_on(
    nats_url: str, folder: Path, *, bus: BusSettings, passwords: Mapping[str, str], **variables: str
) -> AsyncIterator[Chaos]:
    """Start the agents on the broker at ``nats_url``. The test's own connection uses the settings ``bus``."""
    logs, url_file = folder / "logs", folder / "gateway.url"
    connection = InstanceInfo(nats_url=nats_url, passwords=dict(passwords), join_token="a-token-of-the-test")
    environment = {
        "FEDBUS_GATEWAY_PORT": "0",
        "FEDBUS_GATEWAY_URL_FILE": str(url_file),
        "FEDBUS_GATEWAY_SPOOL_DIR": str(folder / "spool"),
        "FEDBUS_GATEWAY_LEASE_S": str(LEASE_S),
        "FEDBUS_GATEWAY_HEARTBEAT_S": str(HEARTBEAT_S),
        **variables,
    }
    async with supervisor() as processes, Bus.connect(bus, name="chaos", wait_s=20) as connected:
        system = System(connection, processes, folder, logs, environment)
        for name in reversed(AGENTS):
            processes.start(system.agent(name))
        await wait_for(url_file.exists, within_s=READY_S)
        system.connection = connection.model_copy(update={"gateway_url": url_file.read_text().strip()})
        yield Chaos(system, connected)


@dataclass(frozen=True)
class Network:
    """A system behind proxies for its broker and its gateway. The test's own connection bypasses them."""

    chaos: Chaos
    broker: Proxy
    gateway: Proxy


@contextlib.asynccontextmanager
async def proxied(folder: Path) -> AsyncIterator[Network]:
    """Start a system whose agents and clients connect only through proxies. The caller starts the clients."""
    async with (
        embedded_server(folder / "nats", passwords=new_passwords()) as server,
        proxy(server.url.removeprefix("nats://")) as broker,
        agents_on(f"nats://{broker.address}", folder, bus=server.settings, passwords=server.passwords) as chaos,
        proxy(chaos.system.connection.gateway_url.removeprefix("http://")) as gateway,
    ):
        connection = chaos.system.connection.model_copy(update={"gateway_url": f"http://{gateway.address}"})
        chaos.system.connection = connection
        yield Network(chaos, broker, gateway)
        # Stop the clients before the gateway's proxy ends.
        await chaos.system.processes.stop_all()
