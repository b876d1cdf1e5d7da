"""After a single damaged byte on disk, unreadable events and objects are reported within seconds."""

from __future__ import annotations

import asyncio
import contextlib
import random
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from fedbus.agents.core.schemas.events import RoundStarted
from fedbus.bus.broker.cluster import choose_members, embedded_cluster, store_of
from fedbus.bus.broker.server import embedded_server
from fedbus.bus.client import Bus
from fedbus.bus.errors import ObjectCorruptError, ObjectMissingError, ServerStartError
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import EVENT_STREAM, EVENTS, OBJECT_STREAM, events_of
from fedbus.bus.stream.event_reader import EventReader
from fedbus.replays.verify import verify_runs
from tests.chaos.torn import leader_of
from tests.conftest import wait_for

EVENT_COUNT = 60
DATA = b"fedbus" * 300_000
READERS = 16
WITHIN_S = 25.0


@contextlib.asynccontextmanager
async def damaged(folder: Path, stream: str, at: float | None = None, *, seed: int = 0) -> AsyncIterator[Bus]:
    """Publish events, stop the broker, change one byte of the stream's files, and yield a bus on the restarted broker.

    ``at`` is the position of the byte as a fraction of the file's length; by default it is random.
    """
    store = folder / "nats"
    async with embedded_server(store) as server, Bus.connect(server.settings, name="test", wait_s=10) as bus:
        await bus.publish_many(RoundStarted(run=f"run-{n % 2}", round=n + 1) for n in range(EVENT_COUNT))
        await bus.objects.put(DATA)
    blocks = sorted(store.rglob(f"{stream}/msgs/*.blk"))
    choose = random.Random(f"{stream} {seed}")
    block = choose.choice(blocks)
    body = bytearray(block.read_bytes())
    position = choose.randrange(len(body)) if at is None else min(len(body) - 1, int(at * len(body)))
    body[position] ^= 1 << choose.randrange(8)
    block.write_bytes(body)
    async with embedded_server(store) as server, Bus.connect(server.settings, name="test", wait_s=10) as bus:
        yield bus


async def read(bus: Bus, filter_: str) -> tuple[list[int], list[int]]:
    """Return the sequences that a reader found, and those that it reports as missing."""
    async with bus.follow(filter_, live=False) as items:
        assert isinstance(items, EventReader)
        return [item.sequence async for item in items if isinstance(item, Stored)], items.missing


def flip(block: Path, position: int) -> None:
    body = bytearray(block.read_bytes())
    body[position] ^= 1
    block.write_bytes(body)


@pytest.mark.chaos
@pytest.mark.timeout(180)
@pytest.mark.full
async def test_what_one_replica_has_lost_of_an_object_is_read_from_the_leader(tmp_path: Path) -> None:
    brokers = choose_members(3)
    async with (
        embedded_cluster(tmp_path / "nats", brokers) as cluster,
        Bus.connect(cluster.settings_for(), name="test", wait_s=20) as bus,
    ):
        ref = await bus.objects.put(DATA)
    # In the middle of its first chunk.
    hurt = brokers[1]
    assert hurt is not None
    flip(next(store_of(tmp_path / "nats", hurt).rglob(f"{OBJECT_STREAM}/msgs/1.blk")), 200_000)
    async with embedded_cluster(tmp_path / "nats", brokers) as cluster:
        here = cluster.settings_for().model_copy(update={"url": cluster.servers[1].url})
        async with Bus.connect(here, name="test", wait_s=20) as bus:

            async def another_leads() -> bool:
                leader = await leader_of(bus, OBJECT_STREAM)
                if leader == hurt.name:
                    await bus.connection.nc.request(f"$JS.API.STREAM.LEADER.STEPDOWN.{OBJECT_STREAM}", timeout=5)
                return leader != hurt.name

            await wait_for(another_leads, within_s=30)
            async with asyncio.timeout(WITHIN_S):
                # Reads that fail on a replica together do not count as a failure on the leader.
                assert await asyncio.gather(*(bus.objects.get(ref) for _ in range(READERS))) == [DATA] * READERS
                start, end = len(DATA) // 2, len(DATA) - 7
                async with contextlib.aclosing(bus.objects.stream(ref, start=start, end=end)) as chunks:
                    assert b"".join([chunk async for chunk in chunks]) == DATA[start:end]
                await bus.objects.fetch_to(ref, tmp_path / "whole")
                assert (tmp_path / "whole").read_bytes() == DATA


@pytest.mark.timeout(90)
@pytest.mark.parametrize("at", [0.0, 0.5, 1.0], ids=["first", "middle", "last"])
async def test_an_event_that_cannot_be_read_is_named_and_the_others_are_read(tmp_path: Path, at: float) -> None:
    async with damaged(tmp_path, EVENT_STREAM, at) as bus:
        last = await bus.last_sequence()
        async with asyncio.timeout(WITHIN_S):
            found, missing = await read(bus, EVENTS)
            parts = [await read(bus, events_of(run)) for run in ("run-0", "run-1")]
        assert sorted(found + missing) == list(range(1, last + 1))
        assert sorted(parts[0][0] + parts[1][0]) == found
        # The reader with a matching filter reports the event. If the broker has lost its subject, both do.
        assert {sequence for _, lost in parts for sequence in lost} == set(missing)
        assert bus.unreadable == tuple(missing)
        # Either one event is missing, or the broker has dropped the end of the file, and with it its last events.
        assert len(missing) == 1 or last < EVENT_COUNT


@pytest.mark.timeout(180)
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.large) for seed in range(1, 4))])
@pytest.mark.in_ci("0", "1")
async def test_whichever_byte_of_the_events_is_damaged_verify_says_what_it_cannot_read(
    tmp_path: Path, seed: int
) -> None:
    async with contextlib.AsyncExitStack() as stack:
        try:
            bus = await stack.enter_async_context(damaged(tmp_path, EVENT_STREAM, seed=seed))
        except ServerStartError as error:
            # If the length of a record is damaged, nats-server itself may never finish reading.
            refused = error.message
        else:
            refused = ""
        if refused:
            assert f"still restoring {EVENT_STREAM}" in refused
            return
        async with asyncio.timeout(2 * WITHIN_S):
            _, missing = await read(bus, EVENTS)
            verdicts = await verify_runs(bus, ["run-0", "run-1"])
            for run in verdicts:
                await read(bus, events_of(run))
        for verdict in verdicts.values():
            problems = " ".join(str(problem) for problem in verdict.problems)
            assert all(str(sequence) in problems for sequence in missing)


@pytest.mark.timeout(180)
@pytest.mark.parametrize("seed", range(4))
@pytest.mark.in_ci("0", "1")
async def test_whichever_byte_of_an_object_is_damaged_it_is_refused_within_seconds_or_whole(
    tmp_path: Path, seed: int
) -> None:
    async with damaged(tmp_path, OBJECT_STREAM, seed=seed) as bus:
        async with asyncio.timeout(WITHIN_S):
            with contextlib.suppress(ObjectMissingError, ObjectCorruptError):
                for entry in await bus.objects.bucket.entries():
                    assert await bus.objects.get(entry.meta.name.removeprefix("sha256-")) == DATA
        # Putting it again repairs it.
        async with asyncio.timeout(WITHIN_S):
            assert await bus.objects.get(await bus.objects.put(DATA)) == DATA
