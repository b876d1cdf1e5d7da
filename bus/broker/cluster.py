"""Set up a cluster of NATS brokers, in which each stream has a replica on every broker so that a minority may fail."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import secrets
import socket
from collections.abc import AsyncIterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from fedbus.bus.broker.server import MEMBER_PREFIX, EmbeddedServer, Member, embedded_server
from fedbus.bus.broker.settings import BusSettings
from fedbus.bus.schemas.payload import OPERATOR

ROUTE_PORTS = range(20_000, 32_768)
"""Ports for connections between brokers. By default, Linux assigns ports above this range to outgoing connections."""
ROUTE_PORT = 6222
"""The port for connections between brokers that run on separate machines."""


@dataclass(frozen=True)
class EmbeddedCluster:
    """The running brokers of a cluster."""

    servers: Sequence[EmbeddedServer]

    @property
    def url(self) -> str:
        """The addresses of all brokers, separated by commas, as clients need them."""
        return ",".join(server.url for server in self.servers)

    def settings_for(self, role: str = OPERATOR) -> BusSettings:
        """Return the settings of a client with this role. Streams that it creates have a replica on every broker."""
        settings = self.servers[0].settings_for(role)
        return settings.model_copy(update={"url": self.url, "replicas": self.replicas})

    @property
    def replicas(self) -> int | None:
        """On how many brokers each stream is stored; ``None`` for a single broker, which does not need the setting."""
        return len(self.servers) if len(self.servers) > 1 else None

    async def wait(self) -> int:
        """Wait until any broker has ended, and return its exit code."""
        waiting = [asyncio.create_task(server.wait()) for server in self.servers]
        try:
            ended, _ = await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for task in waiting:
                task.cancel()
        return ended.pop().result()


def choose_members(size: int, host: str = "127.0.0.1") -> list[Member | None]:
    """Return the cluster settings of ``size`` brokers that use free ports of this machine.

    A single broker needs none, so its entry is ``None``.
    """
    if size == 1:
        return [None]
    secret = secrets.token_urlsafe(24)
    ports = free_ports(size, host)
    return [
        Member(f"{MEMBER_PREFIX}{index}", port, tuple(f"{host}:{other}" for other in ports if other != port), secret)
        for index, port in enumerate(ports, 1)
    ]


def common_config(hosts: Sequence[str]) -> str:
    """Return the ``cluster`` block of a nats-server config, which is the same for the brokers on all ``hosts``."""
    # The block does not contain the server's name. Each server ignores the route to itself.
    routes = tuple(f"{host.strip()}:{ROUTE_PORT}" for host in hosts)
    return Member("", ROUTE_PORT, routes, secrets.token_urlsafe(24)).config("0.0.0.0")


def store_of(store: Path, member: Member | None) -> Path:
    """Return the folder for a broker's data. Each member of a cluster has its own, next to that of a single broker.

    A cluster must not use the folder of a single broker: a broker that joins a cluster deletes the streams that the
    cluster does not have.
    """
    return store if member is None else store.with_name(f"{store.name}-{member.name}")


@contextlib.asynccontextmanager
async def embedded_cluster(
    store: Path,
    brokers: Sequence[Member | None],
    *,
    port: int = 0,
    passwords: Mapping[str, str] | None = None,
) -> AsyncIterator[EmbeddedCluster]:
    """Run several brokers until the end of the block.

    Args:
        store: folder for the data of a single broker. Those of a cluster use folders next to it (``store_of``).
        brokers: the cluster settings of each broker, from ``choose_members``.
        port: port of the first broker. The others listen on the following ports. With 0, each uses a free one.
        passwords: a password for each role. By default, all clients share a secret token.

    Raises:
        StoreLockedError, PortTakenError, ServerStartError: as ``embedded_server``.
    """
    async with contextlib.AsyncExitStack() as stack:
        # Clients may connect to any member, so all need the same token. A single broker keeps its own in its store.
        token = None if len(brokers) == 1 else secrets.token_urlsafe(24)
        servers = []
        for index, member in enumerate(brokers):
            client_port = port + index if port else 0
            server = embedded_server(
                store_of(store, member), port=client_port, token=token, passwords=passwords, member=member
            )
            servers.append(await stack.enter_async_context(server))
        yield EmbeddedCluster(servers)


def free_ports(count: int, host: str = "127.0.0.1") -> list[int]:
    """Return free ports that the system does not assign to outgoing connections, so that they usually stay free.

    Each port stays bound until all are found, so none is chosen twice.
    """
    ports: list[int] = []
    with contextlib.ExitStack() as stack:
        while len(ports) < count:
            port = secrets.choice(ROUTE_PORTS)
            try:
                stack.enter_context(socket.create_server((host, port)))
            except OSError as error:
                if error.errno != errno.EADDRINUSE:
                    raise
            else:
                ports.append(port)
    return ports
