"""Run the server until Ctrl-C: all of it with ``fedbus up``, or only its broker with ``fedbus broker``.

Both commands write their addresses and logins into the store, where other commands find them.
"""

from __future__ import annotations

import asyncio
import logging
import shlex
from collections.abc import Collection
from contextlib import AbstractAsyncContextManager
from pathlib import Path
from typing import Annotated

import typer

from fedbus.agents.gateway.settings import GatewaySettings
from fedbus.agents.labeller.cache import adopt_store
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.agents.runtime.connection import (
    DEFAULT_GATEWAY_PORT,
    DEFAULT_STORE,
    InstanceInfo,
    misleading_variables,
    shared_connection,
)
from fedbus.agents.runtime.settings import MetricsSettings, variable
from fedbus.bus.broker.accounts import new_passwords
from fedbus.bus.broker.cluster import choose_members, embedded_cluster
from fedbus.bus.broker.settings import DEFAULT_BROKER_PORT, REPLICAS
from fedbus.bus.client import Bus
from fedbus.bus.process.logs import configure
from fedbus.bus.process.tasks import background
from fedbus.bus.schemas.payload import GATEWAY, GC
from fedbus.cli.server.clients_option import given_clients
from fedbus.cli.server.started_clients import StartedClients
from fedbus.cli.shared.bus_commands import warn_of_restore
from fedbus.cli.shared.console import console, print_notice
from fedbus.cli.shared.interruption import until_interrupted
from fedbus.cli.shared.shared_options import Clients, DashboardHost, Store, Threads
from fedbus.cli.watching.stall_monitor import report_stalled_runs
from fedbus.coordinator.accountability import revoke_token
from fedbus.coordinator.removal_notes import restored_tokens
from fedbus.system import AGENTS
from fedbus.system.brokers import BROKER_FOLDER, check_brokers
from fedbus.system.chromium import check_clients
from fedbus.system.client_mix import ClientMix
from fedbus.system.local_system import System, check_start, make_streams, metrics_host, running_system
from fedbus.system.migration.folder import open_store
from fedbus.system.pruning import keep_pruning
from fedbus.system.settings import SystemSettings

OPTIONAL_AGENTS = tuple(name for name in AGENTS if name != GATEWAY)
"""The agents that ``fedbus up`` can leave out. It needs the gateway's address for its dashboard and clients."""
MAX_AGGREGATORS = 16
"""Maximum number of aggregators. It also limits --metrics-port, because each agent has a port of its own."""
NatsPort = Annotated[
    int,
    typer.Option(
        "--nats-port",
        envvar=variable(SystemSettings, "broker_port"),
        min=0,
        max=65_535,
        help="Port of the broker. 0: any free port.",
    ),
]
DashboardPort = Annotated[
    int,
    typer.Option(
        "--port",
        envvar=variable(GatewaySettings, "port"),
        min=0,
        max=65_535,
        help="Port of the dashboard. 0: any free port.",
    ),
]
MetricsPort = Annotated[
    int | None,
    typer.Option(
        "--metrics-port",
        envvar=variable(MetricsSettings, "port"),
        min=0,
        max=65_535 - len(AGENTS) - MAX_AGGREGATORS,
        help="Port on which the first agent serves /metrics. Each further agent uses the next one. 0: any free ports. "
        "Default: no metrics.",
    ),
]


def _checked_size(cluster: int) -> int:
    if cluster not in REPLICAS:
        raise typer.BadParameter("--cluster is 1, 3 or 5")
    return cluster


Cluster = Annotated[
    int,
    typer.Option(
        "--cluster", callback=_checked_size, help="Number of brokers in the cluster: 1, 3 or 5. Each stores all data."
    ),
]
log = logging.getLogger(__name__)


def up(
    store: Store = DEFAULT_STORE,
    port: DashboardPort = DEFAULT_GATEWAY_PORT,
    host: DashboardHost = "127.0.0.1",
    nats_port: NatsPort = DEFAULT_BROKER_PORT,
    clients: Clients = "none",
    threads: Threads = None,
    metrics_port: MetricsPort = None,
    cluster: Cluster = 1,
    aggregators: Annotated[
        int,
        typer.Option(
            "--aggregators",
            min=1,
            max=MAX_AGGREGATORS,
            help="Number of aggregators. Several aggregators split large rounds.",
        ),
    ] = 1,
    without: Annotated[
        list[str] | None,
        typer.Option(
            "--without",
            metavar="AGENT",
            help=f"Leave out an agent that you replace or start yourself: {', '.join(OPTIONAL_AGENTS)}. "
            "Repeat it for several.",
        ),
    ] = None,
    reload: Annotated[
        bool,
        typer.Option(
            "--reload",
            help="Restart agents when their source files change, and rebuild the dashboard when its sources do.",
        ),
    ] = False,
) -> None:
    """Run broker, agents and dashboard until Ctrl-C."""
    agents = _agents_without(without or (), aggregators)
    mix = given_clients(clients)
    check_clients(mix)
    labelling = LabellerSettings()
    if labelling.openai_api_key is not None:
        # Report an unusable key before anything is started.
        labelling.api_key()
    configure("up")
    check_start(
        store,
        gateway_port=port,
        host=host,
        nats_port=nats_port,
        cluster=cluster,
        metrics_ports=range(metrics_port, metrics_port + len(agents) + aggregators - 1) if metrics_port else (),
    )
    if labelling.openai_api_key is not None:
        # Earlier versions cached the labels from OpenAI's vision model in the store. Copy them to the present cache.
        adopt_store(store, labelling.cache)
    system = running_system(
        store,
        store / "logs",
        nats_port=nats_port,
        gateway_port=port,
        host=host,
        agreed=shared_connection(store),
        metrics_port=metrics_port,
        cluster=cluster,
        aggregators=aggregators,
        agents=agents,
    )
    asyncio.run(until_interrupted(_up(system, mix, threads, reload)))


def _agents_without(left_out: Collection[str], aggregators: int) -> list[str]:
    for name in left_out:
        if name not in OPTIONAL_AGENTS:
            raise typer.BadParameter(f"--without is one of {', '.join(OPTIONAL_AGENTS)}, not {name!r}")
    if "aggregator" in left_out and aggregators > 1:
        raise typer.BadParameter("choose either --without aggregator or --aggregators")
    return [name for name in AGENTS if name not in left_out]


async def _up(running: AbstractAsyncContextManager[System], mix: ClientMix, threads: int | None, reload: bool) -> None:
    """Start broker, agents and clients, print how to use them, and report their problems until cancelled."""
    async with running as system:
        system.connection.write(system.store)
        _print_addresses(system)
        _warn_of_other_login(system.connection, system.store)
        async with Bus.connect(system.connection.settings(), name="up") as bus:
            for token in await restored_tokens(bus):
                await revoke_token(bus, token)
            await warn_of_restore(bus)
        console.print(
            f"Start a run in another terminal: {_start_command(system.store)}    Stop with Ctrl-C.", soft_wrap=True
        )
        # Keep running if all these clients fail, because others can join.
        system.start_clients(mix, threads=threads, needed=False)
        clients = StartedClients(mix, system.logs)
        left_out = set(AGENTS).difference(system.agents)
        async with (
            background(clients.report_failures(print_notice)),
            # Delete the old rounds of endless runs, with the login of the garbage collector.
            background(keep_pruning(system.connection.settings(GC))),
            background(
                report_stalled_runs(
                    system.connection.settings(), clients.none_joined, system.logs, print_notice, without=left_out
                )
            ),
        ):
            if reload:
                # Import it here, because it takes 0.1 s, and other commands import this module too.
                from fedbus.cli.server.reload import reload_on_change

                await reload_on_change(system)
            await asyncio.Event().wait()


def _print_addresses(system: System) -> None:
    """Print where the dashboard, the broker and the metrics are."""
    console.print(f"dashboard  {system.connection.page()}", soft_wrap=True)
    console.print(f"broker     {system.connection.nats_url}   logs  {system.logs}", soft_wrap=True)
    left_out = [name for name in AGENTS if name not in system.agents]
    if left_out:
        console.print(f"left out   {', '.join(left_out)}; runs wait until you start your own", soft_wrap=True)
    metrics_port = system.metrics_port
    if metrics_port is not None:
        ports = ", ".join(f"{name} {metrics_port + index}" for index, name in enumerate(system.agents))
        shown = ports if metrics_port else "free ports, see the logs"
        console.print(f"metrics    /metrics on {metrics_host()}: {shown}", soft_wrap=True)


def _start_command(store: Path) -> str:
    """Return the command that starts a run from a terminal in this folder."""
    option = _store_option(store)
    command = "fedbus run start --start-round"
    return f'eval "$(fedbus env{option})" && {command}' if option else command


def _warn_of_other_login(connection: InstanceInfo, store: Path) -> None:
    """Print a warning if environment variables send commands to another broker or give them another login.

    With another store than the default, commands need ``fedbus env`` anyway, which replaces these variables.
    """
    if _store_option(store):
        return
    if names := misleading_variables(connection):
        console.print(
            f"{', '.join(names)} in this shell point commands to another broker or login. To use this one: "
            f"unset {' '.join(names)}",
            soft_wrap=True,
        )


def _store_option(store: Path) -> str:
    """Return the option that other commands need to find this store: none for the default store."""
    is_default = store.absolute() == DEFAULT_STORE.absolute()
    return "" if is_default else f" --store {shlex.quote(str(store))}"


def broker(
    store: Store = DEFAULT_STORE,
    port: NatsPort = DEFAULT_BROKER_PORT,
    cluster: Cluster = 1,
) -> None:
    """Run only the broker, a nats-server, until Ctrl-C. Start the agents with fedbus agent."""
    configure("broker")
    check_brokers(store, port, cluster)
    asyncio.run(until_interrupted(_broker(store, port, cluster)))


async def _broker(store: Path, port: int, cluster: int) -> None:
    """Run the brokers until one exits. Their passwords come from the store, which gets new ones on its first use."""
    connection = shared_connection(store)
    await open_store(store)
    passwords = new_passwords(connection.passwords)
    async with embedded_cluster(
        store / BROKER_FOLDER, choose_members(cluster), port=port, passwords=passwords
    ) as servers:
        connection = connection.model_copy(update={"nats_url": servers.url, "passwords": passwords})
        connection.write(store)
        await make_streams(connection, replicas=servers.replicas)
        option = _store_option(store)
        note = "" if option else "; fedbus commands in this folder connect to it automatically"
        console.print(f"NATS on {servers.url}{note}", soft_wrap=True)
        _warn_of_other_login(connection, store)
        users = "fedbus commands and your own programs" if option else "your own programs"
        console.print(f'For {users}: eval "$(fedbus env{option})"', soft_wrap=True)
        code = await servers.wait()
        log.error("the broker exited with code %s", code)
        raise typer.Exit(1)
