"""Keep the NATS brokers of this machine running: a single one, or the members of a cluster."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Mapping
from pathlib import Path

from fedbus.bus.broker.cluster import choose_members, store_of
from fedbus.bus.broker.free_port import check_port_free
from fedbus.bus.broker.server import (
    OTHER_BROKER_PORT,
    EmbeddedServer,
    Member,
    check_store_free,
    embedded_server,
    find_nats_server,
)
from fedbus.bus.broker.store_format import STORE_FORMAT
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.folder_format import read_format
from fedbus.bus.process.tasks import background

BROKER_FOLDER = "nats"
BROKER_PAUSE_S = 0.5
"""Seconds before a broker that exited is restarted, so that repeated exits do not keep a CPU busy."""
log = logging.getLogger(__name__)


def check_brokers(store: Path, port: int = 0, cluster: int = 1) -> None:
    """Raise a FedbusError if brokers cannot start in the store of an instance. Change nothing.

    A single broker and the members of a cluster each have a folder, but share the other files.
    """
    find_nats_server()
    read_format(store, STORE_FORMAT)
    for folder in store.glob(f"{BROKER_FOLDER}*"):
        asyncio.run(check_store_free(folder))
    if port:
        for index in range(cluster):
            check_port_free("127.0.0.1", port + index, hint=OTHER_BROKER_PORT)


@contextlib.asynccontextmanager
async def running_brokers(store: Path, port: int, passwords: Mapping[str, str], cluster: int) -> AsyncIterator[str]:
    """Run ``cluster`` brokers until the end of the block, and yield their URLs, separated by commas.

    ``keep_broker`` describes the other arguments. The first broker takes ``port``, and further brokers take the
    following ones. If ``port`` is 0, each picks a free port.
    """
    async with contextlib.AsyncExitStack() as stack:
        urls = []
        for index, member in enumerate(choose_members(cluster)):
            ready: asyncio.Future[EmbeddedServer] = asyncio.get_running_loop().create_future()
            broker_port = port + index if port else 0
            running = keep_broker(store_of(store, member), broker_port, passwords, ready, member)
            await stack.enter_async_context(background(running))
            urls.append((await ready).url)
        yield ",".join(urls)


async def keep_broker(
    store: Path,
    port: int,
    passwords: Mapping[str, str],
    ready: asyncio.Future[EmbeddedServer],
    member: Member | None = None,
) -> None:
    """Run a broker, and restart it on the same port when it exits.

    Args:
        store: folder for the broker's data.
        port: port for agents and commands; 0 picks a free port.
        passwords: the password of each role.
        ready: gets the broker when it has started for the first time. If this first start fails, ``ready`` gets the
            error, and the function returns.
        member: the broker's settings in a cluster, or None for a single broker.

    Raises:
        FedbusError: the broker could not be restarted.
    """
    while True:
        try:
            async with embedded_server(store, port=port, passwords=passwords, member=member) as server:
                port = server.port
                if not ready.done():
                    ready.set_result(server)
                code = await server.wait()
        except FedbusError as error:
            if ready.done():
                raise
            ready.set_exception(error)
            return
        log.warning("the broker exited with code %s; restarting it", code)
        await asyncio.sleep(BROKER_PAUSE_S)
