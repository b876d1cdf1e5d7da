"""Run a complete fedbus on this machine.

The broker starts first, and then each agent under a supervisor. Further processes follow if they are needed: clients,
an exporter of traces, and the operator's helper.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import secrets
from collections import ChainMap
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

from fedbus.agents.client.settings import ClientSettings
from fedbus.agents.core.schemas.protection import OWN_HELPER
from fedbus.agents.runtime.address import Address
from fedbus.agents.runtime.connection import FILE_NAME, GATEWAY_FILE, HELPERS, InstanceInfo
from fedbus.agents.runtime.environment_checks import check_environment
from fedbus.agents.runtime.network import note_own_gateway
from fedbus.agents.runtime.settings import MetricsSettings
from fedbus.bus.broker.accounts import new_passwords
from fedbus.bus.broker.free_port import check_port_free
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.folder_format import NUMBER_FILE
from fedbus.bus.process.installation import import_package
from fedbus.bus.process.tasks import background
from fedbus.bus.schemas.payload import GATEWAY, OPERATOR
from fedbus.system import AGENTS
from fedbus.system.brokers import BROKER_FOLDER, check_brokers, running_brokers
from fedbus.system.client_mix import ClientMix
from fedbus.system.launching import OWN, launcher
from fedbus.system.local_clients import client_commands
from fedbus.system.migration.folder import open_store
from fedbus.system.migration.streams import open_streams
from fedbus.system.processes import Command, Supervisor, supervisor
from fedbus.system.settings import TRACE_EXTRA, TRACE_SENDER, TraceSettings

GATEWAY_READY_S = 60.0
"""Seconds in which the gateway must start. Importing its modules takes about one, and much longer on a busy machine."""
BROKER_READY_S = 20.0
"""Seconds in which a started broker must answer. The members of a cluster elect a leader first."""
_OTHER_PORT = "choose another port with --port, or --port 0 for a free one"


class GatewayNotReadyError(FedbusError):
    """The gateway did not start in time. The hint names its log."""

    code = "gateway_not_ready"


@dataclass
class System:
    """A running fedbus and its processes.

    Attributes:
        connection: addresses and logins of its broker and its gateway.
        processes: the supervisor of its agents and clients.
        store: folder for everything that must survive a restart.
        logs: folder for the logs of the processes.
        environment: variables for all agents. A change takes effect when an agent is restarted.
        metrics_port: port on which the first agent serves its metrics. The other agents use the ports after it, in the
            order of ``agents``. 0 picks free ports, ``None`` serves no metrics.
        agents: names of the agents' processes: ``AGENTS``, and ``aggregator-2`` and so on with several aggregators.
    """

    connection: InstanceInfo
    processes: Supervisor
    store: Path
    logs: Path
    environment: dict[str, str]
    metrics_port: int | None = None
    agents: Sequence[str] = AGENTS

    def agent(self, name: str) -> Command:
        """Return the command for one of the ``agents``."""
        role = role_of(name)
        argv = (*OWN, f"fedbus.agents.{role}")
        # A ChainMap refers to `self.environment`, so a restarted agent gets variables set after its first start.
        environment = ChainMap(
            self.connection.env(role), {"FEDBUS_METRICS_PORT": self._port_of(name)}, self.environment
        )
        return Command(name, argv, self.logs / f"{name}.log", environment)

    def _port_of(self, name: str) -> str:
        """Return the value of ``FEDBUS_METRICS_PORT`` for an agent."""
        if not self.metrics_port:
            # An empty value hides the variable that this process inherited, because agents cannot share a port.
            return "" if self.metrics_port is None else "0"
        return str(self.metrics_port + self.agents.index(name))

    async def find_gateway(self) -> None:
        """Wait until the gateway listens, and set its URL in ``connection``.

        Raises:
            GatewayNotReadyError: the gateway did not start within ``GATEWAY_READY_S``.
        """
        url = await _gateway_url(self.store / GATEWAY_FILE, self.logs)
        note_own_gateway(url)
        # A restarted gateway must use the same port, because its clients reconnect there.
        self.environment["FEDBUS_GATEWAY_PORT"] = url.rsplit(":", 1)[1]
        self.connection = self.connection.model_copy(update={"gateway_url": url})

    def helper(self, name: str = OWN_HELPER, token: str = "") -> Command:
        """Return the command for a helper of protected runs. Only the operator's needs no ``token``."""
        argv = [*OWN, "fedbus", "helper", "--name", name, "--gateway", self.connection.gateway_url]
        argv += ["--folder", str((self.store / HELPERS / name).absolute())]
        environment = {"FEDBUS_HELPER_TOKEN": token or self.connection.helper_token}
        return Command(f"helper-{name}", argv, self.logs / f"helper-{name}.log", environment, is_optional=True)

    async def start_helper_when_needed(self) -> None:
        """Start the operator's helper as soon as a run names it, or at once if it still stores keys of earlier runs."""
        # These modules take 0.1 s to import, which passes here while the agents start.
        from fedbus.agents.helper.folder import stored_runs
        from fedbus.agents.helper.service import until_needed

        await self.find_gateway()
        if not stored_runs(self.store / HELPERS / OWN_HELPER):
            address = Address(self.connection.gateway_url, self.connection.helper_token, ClientSettings().ca)
            await until_needed(address, OWN_HELPER)
        self.processes.start(self.helper())

    def start_clients(self, mix: ClientMix, *, threads: int | None = None, needed: bool = True) -> None:
        """Start clients that train for the gateway until the system stops.

        Args:
            mix: how many browser and native clients to start.
            threads: threads per client; see ``client_commands``.
            needed: stop the system when all clients have failed. Otherwise it keeps serving other clients.
        """
        self.processes.needs_clients = needed
        # A server for other clients keeps its store and its port. Its browser would hold the lock for days.
        commands = client_commands(
            mix, self.connection, store=self.store, logs=self.logs, threads=threads, keeps_features=needed
        )
        for command in commands:
            self.processes.start(command)


def files_of_system(store: Path) -> list[Path]:
    """Return the files and folders that a system with one broker has created in its store."""
    folders = (BROKER_FOLDER, "spool", "data", "cache", "browsers", HELPERS)
    names = (*folders, NUMBER_FILE, GATEWAY_FILE, FILE_NAME, f"{FILE_NAME}.*.new")
    return [path for name in names for path in store.glob(name)]


def gateway_environment(store: Path, host: str, port: int) -> dict[str, str]:
    """Return a gateway's environment variables for its address and its files in ``store``.

    This deletes the file with the previous gateway's URL. Call it only while a broker of this process runs, because the
    broker locks its folder in ``store``. Otherwise, the file and the port may belong to another instance of fedbus.

    Raises:
        PortTakenError: another process listens on the port.
        HostUnusableError: ``host`` is not an address of this machine, and ``port`` is not 0.
    """
    if port:
        check_port_free(host, port, hint=_OTHER_PORT)
    port = port or _previous_port(store, host)
    (store / GATEWAY_FILE).unlink(missing_ok=True)
    return {
        "FEDBUS_GATEWAY_HOST": host,
        "FEDBUS_GATEWAY_PORT": str(port),
        "FEDBUS_GATEWAY_URL_FILE": str((store / GATEWAY_FILE).absolute()),
        "FEDBUS_GATEWAY_SPOOL_DIR": str((store / "spool").absolute()),
        "FEDBUS_GATEWAY_DATA_DIR": str((store / "data").absolute()),
    }


def _previous_port(store: Path, host: str) -> int:
    """Return the port of the store's previous gateway if it is free, else 0.

    A browser keeps its storage apart for each origin, so it would lose its stored results if the port changed.
    """
    try:
        port = urlsplit((store / GATEWAY_FILE).read_text().strip()).port or 0
        check_port_free(host, port, hint="")
    except OSError, ValueError, FedbusError:
        return 0
    return port


def role_of(name: str) -> str:
    """Return the role of an agent's process, such as ``aggregator`` for ``aggregator-2``."""
    return name.partition("-")[0]


def metrics_host() -> str:
    """Return the address on which agents that this process starts serve their metrics."""
    return MetricsSettings().host


async def make_streams(connection: InstanceInfo, *, replicas: int | None = None) -> None:
    """Create or migrate the broker's streams as the operator. Agents may not do that, and wait for it.

    Args:
        connection: how to reach the broker.
        replicas: number of brokers that store each stream. ``FEDBUS_REPLICAS`` overrides it.

    Raises:
        BrokerUnavailableError: the broker did not answer within ``BROKER_READY_S``.
    """
    settings = connection.settings()
    settings = settings.model_copy(update={"replicas": settings.replicas or replicas})
    await open_streams(settings, wait_s=BROKER_READY_S)


def check_start(
    store: Path,
    *,
    gateway_port: int = 0,
    host: str = "127.0.0.1",
    nats_port: int = 0,
    cluster: int = 1,
    metrics_ports: Sequence[int] = (),
) -> None:
    """Raise those errors of ``running_system`` that can be known in advance. Call it before anything is written."""
    check_environment()
    check_tracing()
    check_brokers(store, nats_port, cluster)
    if gateway_port:
        check_port_free(host, gateway_port, hint=_OTHER_PORT)
    for port in metrics_ports:
        hint = f"choose another --metrics-port; it needs {len(metrics_ports)} free ports in a row"
        check_port_free(metrics_host(), port, hint=hint)


@contextlib.asynccontextmanager
async def running_system(
    store: Path,
    logs: Path,
    *,
    nats_port: int = 0,
    gateway_port: int,
    host: str = "127.0.0.1",
    agreed: InstanceInfo | None = None,
    metrics_port: int | None = None,
    cluster: int = 1,
    aggregators: int = 1,
    agents: Sequence[str] = AGENTS,
) -> AsyncIterator[System]:
    """Run the broker and the agents as child processes until the block ends.

    Args:
        store: folder for everything that must survive a restart.
        logs: folder for the logs of the processes.
        nats_port: port of the broker; 0 picks a free port.
        gateway_port: port of the gateway; 0 picks a free port, if possible the one of the previous start.
        host: address on which the gateway listens.
        agreed: connection data of an earlier start, whose broker passwords and client token are used again. Without it,
            new ones are generated. The variable ``FEDBUS_GATEWAY_JOIN_TOKEN`` overrides the token.
        metrics_port: see ``System``. Only ``check_start`` checks that these ports are free.
        cluster: number of brokers. Each stores every stream, unless ``FEDBUS_REPLICAS`` sets another number of copies.
            The first broker uses ``nats_port``, and the others use the ports after it.
        aggregators: number of aggregators, which split the work of large rounds.
        agents: the agents to start. Without the gateway, the caller runs one itself.

    Raises:
        SettingsError: an environment variable has a value that an agent cannot use.
        PackageMissingError: a trace collector is configured, but the package that sends traces is not installed.
        LaterFormatError: a later version has written the store.
        StoreLockedError: another instance of fedbus uses the store.
        PortTakenError: another process listens on a port.
        HostUnusableError: ``host`` is not an address of this machine, and ``gateway_port`` is not 0.
        ServerStartError: the broker cannot start.
        BrokerUnavailableError: the broker has started, but does not answer.
        GatewayNotReadyError: the gateway did not start in time.
        ProcessFailedError: an agent exits soon after every start, or all clients do; see ``System.start_clients``.
    """
    check_environment()
    is_traced = check_tracing()
    names = (*agents, *(f"aggregator-{number}" for number in range(2, aggregators + 1)))
    await open_store(store)
    earlier_token = agreed.join_token if agreed else ""
    join_token = os.environ.get("FEDBUS_GATEWAY_JOIN_TOKEN") or earlier_token or secrets.token_urlsafe(16)
    passwords = new_passwords(agreed.passwords if agreed else None)
    async with (
        launcher() as children,
        running_brokers(store / BROKER_FOLDER, nats_port, passwords, cluster) as nats_url,
    ):
        environment = gateway_environment(store, host, gateway_port)
        connection = InstanceInfo(nats_url=nats_url, passwords=passwords, join_token=join_token)
        await make_streams(connection, replicas=cluster if cluster > 1 else None)
        async with supervisor(children) as processes:
            system = System(connection, processes, store, logs, environment, metrics_port, names)
            # Start in reverse order: the gateway is the last of ``AGENTS``, and clients wait for it.
            for name in reversed(names):
                processes.start(system.agent(name))
            if is_traced:
                argv = (*OWN, "fedbus", "export", "--to", "otel")
                processes.start(Command("traces", argv, logs / "traces.log", connection.env(OPERATOR)))
            if GATEWAY not in agents:
                yield system
                return
            async with background(system.start_helper_when_needed()):
                await system.find_gateway()
                yield system


async def _gateway_url(url_file: Path, logs: Path) -> str:
    try:
        async with asyncio.timeout(GATEWAY_READY_S):
            # The gateway is another process and reports its URL in a file, so there is no event to wait for.
            while not url_file.exists():  # noqa: ASYNC110
                await asyncio.sleep(0.05)
            return url_file.read_text().strip()
    except TimeoutError:
        raise GatewayNotReadyError(
            f"the gateway did not start within {GATEWAY_READY_S:g} s", hint=f"see {logs / 'gateway.log'}"
        ) from None


def check_tracing() -> bool:
    """Return whether to export rounds as traces.

    Raises:
        PackageMissingError: a collector is configured, but OpenTelemetry's exporter is not installed.
    """
    if not TraceSettings().wanted:
        return False
    import_package(TRACE_SENDER, TRACE_EXTRA)
    return True
