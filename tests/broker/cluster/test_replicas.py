"""A replica that is behind can delay a request, but never causes a wrong result."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import Any

import pytest

from fedbus.agents.core.schemas.events import RoundStarted
from fedbus.bus.broker import connect
from fedbus.bus.broker.cluster import EmbeddedCluster
from fedbus.bus.broker.topology import STREAMS, ensure_topology
from fedbus.bus.client import Bus
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import EVENT_STREAM, OBJECT_STREAM, TOKEN_STREAM, event_subject, events_of
from fedbus.bus.schemas.tokens import new_token
from fedbus.bus.workers.consumer import EventDelivery, PullConsumer
from fedbus.bus.workers.retry_requests import RetryConsumer
from tests.chaos.torn import Torn, leader_of
from tests.conftest import wait_for

PARTS = 12
PENDING_S = 2.0


@contextlib.asynccontextmanager
async def apart(torn: Torn, stream: str) -> AsyncIterator[tuple[Bus, Bus, str]]:
    """Yield a bus on the leader of a stream, a bus on a follower that is cut off, and the follower's name."""
    async with Bus.connect(torn.cluster.settings_for(), name="test", wait_s=20) as bus:
        leader = await leader_of(bus, stream)
    follower = next(line[1] for line in torn.lines if line[0] == leader)
    async with torn.connected(leader) as near, torn.connected(follower) as far:
        torn.cut_off(follower)
        try:
            yield near, far, follower
        finally:
            torn.heal()


@contextlib.asynccontextmanager
async def on_each(cluster: EmbeddedCluster) -> AsyncIterator[list[Bus]]:
    """Yield a bus for each broker, which connects only to that one."""
    async with contextlib.AsyncExitStack() as stack:
        settings = [cluster.settings_for().model_copy(update={"url": server.url}) for server in cluster.servers]
        yield [await stack.enter_async_context(Bus.connect(own, name="test", wait_s=20)) for own in settings]


async def step_down(bus: Bus, what: str) -> None:
    """Make another broker the leader."""
    await bus.connection.nc.request(f"$JS.API.{what}", timeout=10)


async def test_every_stream_is_stored_on_each_broker(clustered: Bus) -> None:
    for stream in STREAMS:
        info = await clustered.connection.js.stream_info(stream.name or "")
        assert (info.config.num_replicas, info.config.compression) == (3, "none")


async def test_only_the_operator_ends_the_compression_of_an_older_cluster(clustered: Bus) -> None:
    link = clustered.connection
    await link.js.update_stream((await link.stream_info(EVENT_STREAM)).config, compression="s2")
    for replicas, expected in [(None, "s2"), (3, "none"), (None, "none")]:
        await ensure_topology(link.js, replicas=replicas)
        assert (await link.stream_info(EVENT_STREAM)).config.compression == expected


@pytest.mark.timeout(120)
async def test_what_was_just_said_is_known_through_every_broker(cluster: EmbeddedCluster, unique_run: str) -> None:
    async with on_each(cluster) as buses:
        for part in range(PARTS):
            publisher = buses[part % 3]
            data = part.to_bytes(4, "big") * 200_000
            ref = await publisher.objects.put(data)
            assert await asyncio.gather(*(bus.objects.get(ref) for bus in buses)) == [data] * 3
            event = RoundStarted(run=unique_run, round=part + 1)
            await publisher.publish(event)
            for found in await asyncio.gather(*(bus.find(event_subject(event)) for bus in buses)):
                assert found is not None
            assert await asyncio.gather(*(count_events(bus, unique_run) for bus in buses)) == [part + 1] * 3


@pytest.mark.timeout(120)
async def test_of_writers_on_every_broker_one_is_first_and_all_know_it(
    cluster: EmbeddedCluster, unique_run: str
) -> None:
    async with on_each(cluster) as buses:
        for part in range(PARTS):
            event = RoundStarted(run=unique_run, round=part + 1)
            published = await asyncio.gather(*(bus.publish(event) for bus in buses for _ in range(2)))
            assert len({result.sequence for result in published}) == 1
            assert sum(result.created for result in published) == 1


@pytest.mark.timeout(120)
async def test_a_letter_that_is_buried_through_one_broker_is_listed_and_given_back_through_others(
    cluster: EmbeddedCluster, unique_run: str
) -> None:
    async with on_each(cluster) as (bus_1, bus_2, bus_3):
        durable = f"letters-{unique_run}"
        async with (
            bus_1.pull(durable, events_of(unique_run)) as first,
            bus_2.pull(durable, events_of(unique_run)) as second,
            RetryConsumer(second).open() as again,
        ):
            for number in range(1, 6):
                event = await bus_3.publish(RoundStarted(run=unique_run, round=number))
                (delivery,) = await fetch_some(first)
                await delivery.terminate("it was too much")
                for bus in (bus_1, bus_2, bus_3):
                    (dead_letter,) = [
                        dead_letter
                        for dead_letter in await bus.dead_letters()
                        if dead_letter.sequence == event.sequence
                    ]
                    assert (dead_letter.reason, dead_letter.retry_at) == ("it was too much", None)
                assert (await bus_3.retry(dead_letter)).asked == (durable,)
                assert (await bus_1.retry(dead_letter)).asked_before == (durable,)
                (delivery,) = await fetch_some(again)
                await delivery.ack()
                for bus in (bus_1, bus_2, bus_3):
                    assert event.sequence not in [dead_letter.sequence for dead_letter in await bus.dead_letters()]


@pytest.mark.chaos
@pytest.mark.timeout(120)
@pytest.mark.full
async def test_leaders_that_change_between_put_and_publish_change_nothing(
    cluster: EmbeddedCluster, unique_run: str
) -> None:
    async with on_each(cluster) as buses:
        for number in range(1, 4):
            data = number.to_bytes(4, "big") * 200_000
            ref = await buses[0].objects.put(data)
            for stream in (OBJECT_STREAM, EVENT_STREAM):
                await step_down(buses[0], f"STREAM.LEADER.STEPDOWN.{stream}")
            event = RoundStarted(run=unique_run, round=number)
            published = await asyncio.gather(*(bus.publish(event) for bus in buses))
            assert sum(result.created for result in published) == 1
            assert await asyncio.gather(*(bus.objects.get(ref) for bus in buses)) == [data] * 3
            assert await asyncio.gather(*(count_events(bus, unique_run) for bus in buses)) == [number] * 3


@pytest.mark.large
@pytest.mark.timeout(120)
@pytest.mark.full
async def test_a_consumer_that_moves_to_another_broker_brings_every_event(
    cluster: EmbeddedCluster, unique_run: str
) -> None:
    count = 30
    async with on_each(cluster) as (publisher, worker, _):
        durable = f"moves-{unique_run}"
        async with worker.pull(durable, events_of(unique_run), ack_wait_s=2.0) as consumer:
            seen: set[int] = set()
            for number in range(1, count + 1):
                await publisher.publish(RoundStarted(run=unique_run, round=number))
                if number % 10 == 0:
                    await step_down(publisher, f"CONSUMER.LEADER.STEPDOWN.{EVENT_STREAM}.{durable}")
                    for delivery in await fetch_some(consumer):
                        seen.add(delivery.stored.sequence)
                        await delivery.ack()
            while len(seen) < count:
                for delivery in await fetch_some(consumer):
                    seen.add(delivery.stored.sequence)
                    await delivery.ack()


@pytest.mark.large
@pytest.mark.timeout(120)
@pytest.mark.full
async def test_an_object_that_a_follower_lacks_is_waited_for(torn: Torn) -> None:
    async with apart(torn, OBJECT_STREAM) as (near, far, _):
        data = b"fedbus" * 200_000
        ref = await near.objects.put(data)
        getting = asyncio.create_task(far.objects.get(ref))
        await assert_pending(getting)
        torn.heal()
        assert await getting == data


@pytest.mark.chaos
@pytest.mark.timeout(120)
@pytest.mark.full
async def test_an_event_that_a_follower_lacks_is_waited_for(torn: Torn, unique_run: str) -> None:
    event = RoundStarted(run=unique_run, round=1)
    async with apart(torn, EVENT_STREAM) as (near, far, _):
        await near.publish(event)
        finding = asyncio.create_task(far.find(event_subject(event)))
        await assert_pending(finding)
        torn.heal()
        found = await finding
    assert found is not None
    assert found.event.data == event


@pytest.mark.chaos
@pytest.mark.timeout(120)
async def test_a_token_whose_end_a_follower_has_not_heard_of_lets_nobody_in(torn: Torn) -> None:
    record = new_token("train")[1]
    async with on_each(torn.cluster) as buses:
        await buses[0].tokens.put(record)
        for bus in buses:
            await wait_for(bus.tokens.all)
    async with apart(torn, TOKEN_STREAM) as (near, far, _):
        await near.tokens.revoke(record.id)
        reading = asyncio.create_task(far.tokens.all())
        await assert_pending(reading)
        torn.heal()
        assert [found.revoked is not None for found in await reading] == [True]


@pytest.mark.chaos
@pytest.mark.timeout(120)
@pytest.mark.full
async def test_a_bus_leaves_a_broker_that_is_cut_off_although_it_answers_other_requests(
    torn: Torn, unique_run: str
) -> None:
    async with Bus.connect(torn.cluster.settings_for(), name="test", wait_s=20) as bus:
        url = bus.connection.nc.connected_url.geturl()
        torn.cut_off(next(name for name, broker in torn.brokers.items() if broker.url == url))
        publishing = asyncio.create_task(bus.publish(RoundStarted(run=unique_run, round=1)))

        async def ping_until_published() -> bool:
            await bus.connection.wait_until_processed()
            return publishing.done()

        try:
            await wait_for(ping_until_published, within_s=60)
        finally:
            torn.heal()
            await publishing
        assert bus.connection.nc.connected_url.geturl() != url


@pytest.mark.chaos
@pytest.mark.timeout(240)
@pytest.mark.full
async def test_a_follower_that_has_lost_its_leader_is_not_believed(
    torn: Torn, unique_run: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A follower is silent at first. After some seconds without a leader, it answers with its own old state."""
    monkeypatch.setattr(connect, "GRACE_S", 0)
    async with apart(torn, EVENT_STREAM) as (near, far, follower):
        newest = (await near.publish(RoundStarted(run=unique_run, round=1))).sequence
        # The cluster may still place the consumer of a reader on the follower.
        assert await asyncio.gather(*(count_events(near, unique_run) for _ in range(6))) == [1] * 6

        async def follower_answers() -> bool:
            try:
                await far.connection.nc.request(f"$JS.API.STREAM.INFO.{EVENT_STREAM}", timeout=1)
            except TimeoutError:
                return False
            return True

        await wait_for(follower_answers, within_s=60)
        near.connection.nc.set_server_pool([torn.brokers[follower].url])
        await near.connection.nc.force_reconnect()
        await wait_for(lambda: near.connection.losses)
        answers = asyncio.gather(near.last_sequence(), far.last_sequence())
        await assert_pending(answers)
        torn.heal()
        assert await answers == [newest, newest]


async def fetch_some(consumer: PullConsumer) -> list[EventDelivery]:
    """Return the next deliveries, at least one."""
    return await wait_for(lambda: consumer.fetch(10, timeout_s=2), within_s=30)


async def assert_pending(request: asyncio.Future[Any]) -> None:
    """Check that a request is not answered while the leader cannot be reached."""
    done, _ = await asyncio.wait([request], timeout=PENDING_S)
    assert not done


async def count_events(bus: Bus, run: str) -> int:
    """Return how many events of a run a reader finds before it has caught up."""
    async with bus.follow(events_of(run), live=False) as items:
        return len([item async for item in items if isinstance(item, Stored)])
