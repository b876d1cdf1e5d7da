"""An edge site that is connected to a hub: its users' images stay there, and a lost connection only costs time."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

import httpx2
import nats.errors
import nats.js.errors
import pytest

from fedbus.agents.core.schemas.edge_users import EdgeUsers
from fedbus.agents.core.schemas.events import (
    ImagesLabelled,
    ModelPublished,
    RoundStarted,
    RunFinished,
    RunStarted,
    UpdateSubmitted,
)
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.runtime.bundled_files import DEFAULT_USERS_DATA
from fedbus.agents.runtime.connection import InstanceInfo
from fedbus.agents.runtime.location import EDGE_FILE
from fedbus.bus.broker.accounts import new_passwords
from fedbus.bus.broker.cluster import free_ports
from fedbus.bus.broker.leaf import hub_url
from fedbus.bus.broker.server import embedded_server
from fedbus.bus.broker.settings import inbox_prefix
from fedbus.bus.client import Bus
from fedbus.bus.interface import stored_events
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import EDGE, payloads
from fedbus.bus.schemas.subjects import event_subject, events_of
from fedbus.data.dataset import load_dataset
from fedbus.data.partition import partition
from fedbus.data.user_dataset import decode_examples
from fedbus.tools.analysis.verify import verify_run
from fedbus.tools.run_control.edge_setup import make_edge
from fedbus.tools.run_control.run_setup import start_run
from fedbus.tools.run_control.run_sources import RunSources
from fedbus.tools.system.client_mix import ClientMix
from fedbus.tools.system.edge import running_edge
from fedbus.tools.system.local_system import running_system
from tests.chaos.proxy import Proxy, proxy
from tests.chaos.system import environment, small
from tests.conftest import wait_for
from tests.support.builders import subject_example
from tests.support.downloads import path_of

pytestmark = pytest.mark.usefixtures("programs_with_fedbus")
RUN_S = 150.0
HERE, AT_SITE = 3, 3
PIECE = 24
"""Bytes: almost a row of an image, so long that other data does not contain it by chance."""
log = logging.getLogger(__name__)


@dataclass(frozen=True)
class Joined:
    """A hub and a site with one client each, and the connection between their brokers."""

    bus: Bus
    line: Proxy
    site: EdgeUsers
    folder: Path
    at_edge: InstanceInfo

    async def run(self, name: str, meanwhile: Callable[[], Awaitable[None]] | None = None) -> list[ModelPublished]:
        """Complete a run with users of the hub and of the site, and return its models."""
        sources = RunSources(edges=(self.folder / EDGE_FILE,))
        await start_run(self.bus, name, small(users=HERE + AT_SITE, rounds=2), sources)
        await self.bus.publish(RoundStarted(run=name, round=1))
        models = []
        async with asyncio.timeout(RUN_S), asyncio.TaskGroup() as group, self.bus.follow(events_of(name)) as items:
            async for item in items:
                data = item.event.data if isinstance(item, Stored) else None
                if isinstance(data, UpdateSubmitted) and data.user.startswith(self.site.site) and meanwhile is not None:
                    group.create_task(_awaited(meanwhile()))
                    meanwhile = None
                if isinstance(data, ModelPublished):
                    models.append(data)
                if isinstance(data, RunFinished):
                    assert data.status == "completed", data.reason
                    break
        assert (await verify_run(self.bus, name)).problems == []
        return models


async def _awaited(work: Awaitable[None]) -> None:
    await work


@asynccontextmanager
async def joined(folder: Path) -> AsyncIterator[Joined]:
    pictures = load_dataset(DEFAULT_USERS_DATA)
    # Take images from the end, because the hub's users have the first ones.
    last = len(pictures) - 1
    owned = [[last - index for index in indices] for indices in partition(pictures, AT_SITE, 4, "in-order", seed=0)]
    site = make_edge("lyon", pictures, owned, folder / "site")
    (port,) = free_ports(1)
    async with (
        running_system(folder / "hub", folder / "hub-logs", gateway_port=0, edges_port=port) as hub,
        proxy(f"127.0.0.1:{port}") as line,
    ):
        line.keeps = True
        address = hub_url("127.0.0.1", line.port, hub.connection.passwords[EDGE])
        async with (
            running_edge(
                folder / "site", address, folder / "store", folder / "site-logs", gateway_port=0, say=log.warning
            ) as edge,
            Bus.connect(hub.connection.settings(), name="test", wait_s=10) as bus,
        ):
            for name, system in (("hub", hub), ("site", edge)):
                # Separate caches, as if the two systems were on different machines.
                with environment({"XDG_CACHE_HOME": str(folder / f"{name}-cache")}):
                    system.start_clients(ClientMix(native=1))
                    await wait_for(lambda system=system: "native-1" in system.processes.pids())  # type: ignore[misc]
            yield Joined(bus, line, site, folder / "site", edge.connection)


def pieces(shard: bytes) -> list[bytes]:
    """Return parts of each image that have more than a few values, so that they are unlikely elsewhere."""
    found = []
    for picture in decode_examples(shard)[0]:
        raw = picture.tobytes()
        every = [raw[start : start + PIECE] for start in range(0, len(raw) - PIECE, PIECE)]
        found += [piece for piece in every if len(set(piece)) > PIECE // 2]
    return found


@pytest.mark.large
@pytest.mark.timeout(300)
async def test_pictures_stay_at_their_site_and_a_cut_link_changes_no_model(tmp_path: Path) -> None:
    async with joined(tmp_path) as both:
        calm = await both.run("calm")

        crossed = [bytes(direction) for direction in both.line.passed]
        for user in both.site.users:
            assert await both.bus.objects.info(user.shard.name) is None
            of_user = pieces((both.folder / user.shard.name).read_bytes())
            assert len(of_user) > 4
            assert not any(piece in way for piece in of_user for way in crossed)
        # Updates and models do cross the connection, and the same search finds them.
        assert calm[0].updates == HERE + AT_SITE
        async with both.bus.follow(events_of("calm"), live=False) as items:
            events = [stored.event.data async for stored in items if isinstance(stored, Stored)]
        # The update of a user without a misclassified image is all zeros.
        updates = [data for data in events if isinstance(data, UpdateSubmitted) and data.norm]
        assert {data.user.split("-")[0] for data in updates} == {"user", "lyon"}
        for submitted in updates:
            update = await both.bus.objects.get(submitted.update)
            # An update can begin with zeros, as others do.
            assert any(update.lstrip(b"\0")[:1000] in way for way in crossed) == submitted.user.startswith("lyon")
        model = await both.bus.objects.get(calm[0].model)
        assert any(model[:1000] in way for way in crossed)

        # The guide lists what a token of the site's gateway can read of others.
        started = next(data for data in events if isinstance(data, RunStarted))
        dataset = RunDataset.model_validate_json(await both.bus.objects.get(started.dataset))
        of_hub = next(data.update for data in updates if data.user.startswith("user"))
        token = {"Authorization": f"Bearer {both.at_edge.join_token}"}
        async with httpx2.AsyncClient(base_url=both.at_edge.gateway_url, headers=token, timeout=30) as http:
            for ref, status in ((of_hub, 404), (dataset.users[0].shard, 200), (dataset.held_out, 404)):
                assert (await http.get(path_of(ref))).status_code == status

        async def cut() -> None:
            both.line.refusing = True
            assert both.line.cut(reset=True)
            tries = both.line.refused + 3
            await wait_for(lambda: both.line.refused >= tries)
            both.line.refusing = False

        stormy = await both.run("stormy", cut)
        assert [published.model for published in stormy] == [published.model for published in calm]


async def test_a_site_says_what_a_labeller_and_a_gateway_say_and_nothing_else(tmp_path: Path) -> None:
    """The hub enforces this even if the site's own broker allows everything."""
    (port,) = free_ports(1)
    passwords = new_passwords()
    address = hub_url("127.0.0.1", port, passwords[EDGE])
    async with (
        embedded_server(tmp_path / "hub", passwords=passwords, edges=("127.0.0.1", port)) as hub,
        Bus.connect(hub.settings, name="cli", wait_s=10) as bus,
        embedded_server(tmp_path / "site", hubs=[address]) as broker,
        # The broker takes the token. The name tells fedbus what the hub allows.
        Bus.connect(
            broker.settings.model_copy(update={"user": EDGE, "inbox_prefix": inbox_prefix(EDGE)}), name="site"
        ) as site,
        Bus.connect(hub.settings_for("gateway"), name="gateway", wait_s=10) as gateway,
        gateway.pull("gateway", "ev.>") as tasks,
    ):
        for payload in payloads():
            subject = event_subject(subject_example(payload))
            sending = await site.pipeline.send(subject, b"{}")
            if EDGE in payload.PUBLISHERS:
                async with asyncio.timeout(10):
                    assert (await sending).sequence > 0
            else:
                with pytest.raises(nats.js.errors.NoStreamResponseError):
                    await asyncio.wait_for(sending, 10)
        count = await bus.last_sequence()
        assert count == sum(EDGE in payload.PUBLISHERS for payload in payloads())
        # The site has no access to the tasks, streams or replies of others.
        js = site.connection.js
        for request in (
            site.connection.nc.request(f"$JS.API.CONSUMER.MSG.NEXT.EVENTS.{tasks.name}", b"1", timeout=5),
            js.delete_consumer("EVENTS", tasks.name),
            js.purge_stream("EVENTS"),
            js.delete_stream("EVENTS"),
        ):
            with pytest.raises((nats.errors.Error, TimeoutError)):
                await request
        subscription = await site.connection.nc.subscribe("_INBOX_gateway.>")
        await site.connection.wait_until_processed()
        await bus.connection.nc.publish("_INBOX_gateway.task", b"")
        await bus.connection.wait_until_processed()
        assert await bus.last_sequence() == await site.last_sequence() == count
        assert subscription.pending_msgs == 0


async def test_a_site_can_read_what_its_guide_says(tmp_path: Path) -> None:
    """If this fails because a site can read less, correct ``SEEN_BY_EDGES`` and the guide."""
    (port,) = free_ports(1)
    passwords = new_passwords()
    address = hub_url("127.0.0.1", port, passwords[EDGE])
    async with (
        embedded_server(tmp_path / "hub", passwords=passwords, edges=("127.0.0.1", port)) as hub,
        Bus.connect(hub.settings, name="cli", wait_s=10) as bus,
        embedded_server(tmp_path / "lyon", passwords=new_passwords(), hubs=[address]) as lyon_broker,
        embedded_server(tmp_path / "oslo", passwords=new_passwords(), hubs=[address]) as oslo_broker,
        Bus.connect(lyon_broker.settings_for(EDGE), name="lyon") as lyon,
        Bus.connect(oslo_broker.settings_for(EDGE), name="oslo") as oslo,
    ):
        # Oslo takes no part in this run.
        made = make_edge("lyon", load_dataset(DEFAULT_USERS_DATA), [[0, 1]], tmp_path / "site")
        started = await start_run(bus, "run", small(users=2), RunSources(edges=(tmp_path / "site" / EDGE_FILE,)))
        (user,) = made.users
        labelled = ImagesLabelled(run="run", user=user.user, shard=user.shard, labels=(3, 1), provider="truth")
        await lyon.publish(labelled)
        update = await lyon.objects.put(b"an update")

        assert [stored.event.data async for stored in stored_events(oslo, events_of("run"))] == [started, labelled]
        assert await oslo.objects.get(update) == b"an update"
        dataset = RunDataset.model_validate_json(await oslo.objects.get(started.dataset))
        assert await oslo.objects.get(dataset.users[0].shard) == await bus.objects.get(dataset.users[0].shard)
        assert await oslo.objects.info(dataset.held_out.name) is None
        assert await oslo.objects.info(user.shard.name) is None


@pytest.mark.chaos
@pytest.mark.timeout(500)
@pytest.mark.parametrize("half_open", [False, True], ids=["cut", "half-open"])
@pytest.mark.full
async def test_a_minute_without_the_link_changes_no_model(tmp_path: Path, half_open: bool) -> None:
    async with joined(tmp_path) as both:
        calm = await both.run("calm")

        async def cut() -> None:
            both.line.refusing = True
            assert both.line.freeze() if half_open else both.line.cut(reset=True)
            # A fixed sleep, because the test is about the length of the outage.
            await asyncio.sleep(60)
            both.line.refusing = False

        stormy = await both.run("stormy", cut)
        assert [published.model for published in stormy] == [published.model for published in calm]
