"""Run an edge site on this machine: a broker connected to the hub's broker, a labeller and a gateway."""

from __future__ import annotations

import asyncio
import contextlib
import secrets
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from urllib.parse import urlsplit

from fedbus.agents.runtime.connection import InstanceInfo
from fedbus.agents.runtime.environment_checks import check_environment
from fedbus.agents.runtime.location import read_edge
from fedbus.agents.runtime.settings import SiteSettings, variable
from fedbus.bus.broker.accounts import new_passwords
from fedbus.bus.broker.leaf import hub_urls
from fedbus.bus.broker.server import EmbeddedServer
from fedbus.bus.client import Bus
from fedbus.bus.process.tasks import background
from fedbus.bus.process.throttled_log import ThrottledLog
from fedbus.bus.schemas.payload import EDGE
from fedbus.tools.system.brokers import EDGE_BROKER_FOLDER, keep_broker
from fedbus.tools.system.local_system import System, gateway_environment
from fedbus.tools.system.migration.folder import open_store
from fedbus.tools.system.processes import supervisor

AGENTS = ("labeller", "gateway")
"""The server processes of an edge. All others run only at the hub."""
HUB_TIMEOUT_S = 3.0
"""Seconds to wait for the hub before the next attempt, and before the first log line about it."""


@contextlib.asynccontextmanager
async def running_edge(
    folder: Path,
    hub: str,
    store: Path,
    logs: Path,
    *,
    gateway_port: int,
    host: str = "127.0.0.1",
    agreed: InstanceInfo | None = None,
    say: Callable[[str], object],
) -> AsyncIterator[System]:
    """Run the edge until the block ends. Wait for the hub first.

    Args:
        folder: the edge's folder with its examples, from ``fedbus site prepare``.
        hub: addresses of the hub's brokers, with their login.
        store: folder for everything that must survive a restart.
        logs: folder for the logs of the processes.
        gateway_port: port of the gateway; 0 picks a free port.
        host: address on which the gateway listens.
        agreed: connection data of an earlier start, whose broker passwords and client token are used again. Without it,
            new ones are generated.
        say: called with a message while the hub does not answer or rejects the login.

    Raises:
        SettingsError: an environment variable has an invalid value.
        EdgeUnknownError: the folder has no valid ``site.json``.
        HubAddressError: ``hub`` is malformed or lacks the login.
        LaterFormatError: a later version has written the store.
        StoreLockedError: another instance of fedbus uses the store.
        PortTakenError: another process listens on the gateway's port.
        HostUnusableError: ``host`` is not an address of this machine, and ``gateway_port`` is not 0.
        ServerStartError: the edge's broker cannot start.
        GatewayNotReadyError: the gateway did not start in time.
        ProcessFailedError: the labeller or the gateway exits soon after every start.
    """
    check_environment()
    # Refuse an invalid folder before any process starts.
    read_edge(folder)
    hubs = hub_urls(hub)
    await open_store(store)
    # These passwords are for the edge's own broker. The agents never get the hub's password, which is part of ``hubs``.
    passwords = new_passwords(agreed.passwords if agreed else None)
    # FEDBUS_GATEWAY_JOIN_TOKEN is ignored here, because it may be the hub's token, which must not give access to the
    # edge's examples.
    earlier_token = agreed.join_token if agreed else ""
    join_token = earlier_token or secrets.token_urlsafe(16)
    ready: asyncio.Future[EmbeddedServer] = asyncio.get_running_loop().create_future()
    async with background(keep_broker(store / EDGE_BROKER_FOLDER, 0, passwords, ready, hubs=hubs)):
        connection = InstanceInfo(nats_url=(await ready).url, passwords=passwords, join_token=join_token)
        environment = {
            variable(SiteSettings, "folder"): str(folder.absolute()),
            **gateway_environment(store, host, gateway_port),
        }
        await _wait_for_hub(connection, hubs, say)
        async with supervisor() as processes:
            system = System(connection, processes, store, logs, environment, role=EDGE)
            for name in AGENTS:
                processes.start(system.agent(name))
            await system.find_gateway()
            yield system


async def _wait_for_hub(connection: InstanceInfo, hubs: list[str], say: Callable[[str], object]) -> None:
    """Wait until the hub's streams can be reached through the edge's own broker."""
    throttled_log = ThrottledLog(say)
    urls = [urlsplit(hub) for hub in hubs]
    addresses = ", ".join(f"{url.hostname}:{url.port}" for url in urls)
    while True:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(HUB_TIMEOUT_S), Bus.connect(connection.settings(EDGE), name="site"):
                return
        throttled_log.waits(
            f"the hub at {addresses} does not answer, or rejects this login; retrying "
            "(on the hub, fedbus up --sites PORT must run; fedbus env site prints its address with the login; "
            "hub and site need the same version)"
        )
