"""A cluster of three brokers that restart after a crash. Tests can kill them and separate them from each other."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from fedbus.bus.broker.accounts import new_passwords
from fedbus.bus.broker.cluster import EmbeddedCluster, choose_members, store_of
from fedbus.bus.broker.server import EmbeddedServer
from fedbus.bus.client import Bus
from fedbus.bus.process.tasks import background
from fedbus.system.brokers import keep_broker
from tests.chaos.proxy import Proxy, proxy
from tests.conftest import wait_for

# An address without a listener. Port 9 is reserved for the discard service.
NOWHERE = "127.0.0.1:9"
# Timeout for the election of a stream's leader, in seconds.
LEADER_S = 30.0


@dataclass(frozen=True)
class Torn:
    """A cluster whose brokers are connected through proxies.

    ``lines`` has one proxy for each pair of broker names (from, to).
    """

    cluster: EmbeddedCluster
    lines: Mapping[tuple[str, str], Proxy]
    brokers: Mapping[str, EmbeddedServer]

    def cut_off(self, name: str) -> None:
        """Separate a broker from all others."""
        for ends, line in self.lines.items():
            if name in ends:
                line.refusing = True
                line.cut(reset=True)

    def heal(self) -> None:
        """Connect all brokers with each other again."""
        for line in self.lines.values():
            line.refusing = False

    async def kill(self, name: str) -> None:
        """Kill a broker and wait until it has been restarted."""
        before = await wait_for(lambda: self._pid(name))
        os.kill(before, signal.SIGKILL)
        await wait_for(lambda: self._pid(name) not in (0, before), within_s=30)

    def _pid(self, name: str) -> int:
        """Return the broker's process id, or 0 while it is down. The name of its ports file contains the id."""
        return next((int(path.stem.split("_")[1]) for path in self.brokers[name].store.glob("*.ports")), 0)

    @contextlib.asynccontextmanager
    async def connected(self, name: str) -> AsyncIterator[Bus]:
        """Connect to this broker only."""
        settings = self.cluster.settings_for().model_copy(update={"url": self.brokers[name].url})
        async with Bus.connect(settings, name="test", wait_s=20) as bus:
            yield bus


@contextlib.asynccontextmanager
async def torn_cluster(folder: Path) -> AsyncIterator[Torn]:
    """Start a cluster whose brokers are connected only through proxies, with a login for each role."""
    members = [member for member in choose_members(3) if member is not None]
    passwords = new_passwords()
    brokers: dict[str, EmbeddedServer] = {}
    async with contextlib.AsyncExitStack() as stack:
        lines = {
            (source.name, target.name): await stack.enter_async_context(proxy(f"127.0.0.1:{target.port}"))
            for source in members
            for target in members
            if source is not target
        }
        for member in members:
            routes = tuple(line.address for ends, line in lines.items() if ends[0] == member.name)
            # Brokers tell each other the addresses of further members. A false address keeps them behind the proxies.
            proxied = replace(member, routes=routes, advertise=NOWHERE)
            ready: asyncio.Future[EmbeddedServer] = asyncio.get_running_loop().create_future()
            running = keep_broker(store_of(folder / "nats", proxied), 0, passwords, ready, proxied)
            await stack.enter_async_context(background(running))
            brokers[member.name] = await ready
        yield Torn(EmbeddedCluster(list(brokers.values())), lines, brokers)


async def leader_of(bus: Bus, stream: str) -> str:
    """Wait until a stream has a leader and return that broker's name."""

    async def current_leader() -> str | None:
        info = await bus.connection.persist(lambda: bus.connection.js.stream_info(stream))
        return info.cluster.leader if info.cluster else None

    leader = await wait_for(current_leader, within_s=LEADER_S)
    assert leader is not None
    return leader
