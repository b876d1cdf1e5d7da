"""An agent that starts reads only the events of open runs, however many runs have finished."""

from __future__ import annotations

from pathlib import Path

import pytest
import pytest_asyncio

from fedbus.agents.core.rounds.open_runs import SETTLE_EVERY
from fedbus.agents.core.schemas.events import OpenRunsCheckpoint, RoundStarted, RunFinished
from fedbus.agents.core.schemas.results import OpenRun
from fedbus.agents.core.schemas.run_dataset import RunDataset, UserShard
from fedbus.agents.dispatcher.service import Dispatcher
from fedbus.agents.runtime.start_position import StartPosition, find_start_position, run_boundaries
from fedbus.bus.broker.server import EmbeddedServer, embedded_server
from fedbus.bus.client import Bus
from fedbus.bus.process.tasks import background
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.subjects import EVENT_STREAM, EVENTS, events_of_type
from fedbus.starting.begin import RunNameTakenError, check_free
from tests.conftest import wait_for
from tests.support.builders import config, run_started

RUNS = 3 * SETTLE_EVERY + 7


@pytest_asyncio.fixture
async def nats(empty_broker: EmbeddedServer) -> EmbeddedServer:
    return empty_broker


def begin_and_end(run: str) -> list[Payload]:
    started = run_started(config()).model_copy(update={"run": run})
    end = RunFinished(run=run, status="completed", rounds=1)
    return [started, RoundStarted(run=run, round=1), end]


async def checkpoint(bus: Bus) -> OpenRunsCheckpoint | None:
    found = await bus.newest(events_of_type(OpenRunsCheckpoint.TYPE))
    return found.event.data if found is not None and isinstance(found.event.data, OpenRunsCheckpoint) else None


async def measure_start(nats: EmbeddedServer) -> tuple[StartPosition, int]:
    """Return the start position, and the number of messages that the broker sent for it."""
    async with Bus.connect(nats.settings, name="test", wait_s=10) as bus:
        before = bus.connection.nc.stats["in_msgs"]
        past = await find_start_position(bus)
        return past, bus.connection.nc.stats["in_msgs"] - before


async def run_dispatchers(nats: EmbeddedServer, *, until_settled_after: int) -> OpenRunsCheckpoint:
    """Run two dispatchers until there is a new checkpoint of the open runs, and return it."""
    async with (
        Bus.connect(nats.settings, name="one", wait_s=10) as first,
        Bus.connect(nats.settings, name="two", wait_s=10) as second,
        background(Dispatcher(first).serve()),
        background(Dispatcher(second).serve()),
    ):

        async def new_checkpoint() -> OpenRunsCheckpoint | None:
            newest = await checkpoint(first)
            return newest if newest is not None and newest.sequence > until_settled_after else None

        found = await wait_for(new_checkpoint)
        assert found is not None
        return found


async def test_a_start_reads_what_is_open_however_many_runs_are_over(nats: EmbeddedServer) -> None:
    async with Bus.connect(nats.settings, name="test", wait_s=10) as bus:
        everything = [event for number in range(RUNS) for event in begin_and_end(f"run-{number}")]
        await bus.publish_many(everything)
        whole, all_messages = await measure_start(nats)
        assert len(whole.runs) == 2 * RUNS
        first = await run_dispatchers(nats, until_settled_after=0)
        assert (first.sequence, first.open) == (3 * RUNS, ())
        past, messages = await measure_start(nats)
        assert (past.after, past.runs) == (3 * RUNS, ())
        assert messages < 20 < all_messages
        # The older runs can still be listed.
        assert tuple([event async for event in run_boundaries(bus)]) == whole.runs

        # A start begins at the open run, even if later runs have ended. Two dispatchers publish one checkpoint.
        shard = await bus.objects.put(b"shard")
        dataset = RunDataset(classes=("a", "b"), users=(UserShard(user="u0", shard=shard),), held_out=shard)
        ref = await bus.objects.put(dataset.model_dump_json().encode())
        opened = await bus.publish(run_started(config()).model_copy(update={"run": "left-open", "dataset": ref}))
        later = [event for number in range(SETTLE_EVERY) for event in begin_and_end(f"later-{number}")]
        await bus.publish_many(later)
        second = await run_dispatchers(nats, until_settled_after=first.sequence)
        assert second.open == (OpenRun(run="left-open", sequence=opened.sequence),)
        past, messages = await measure_start(nats)
        assert (past.after, past.runs) == (opened.sequence - 1, ())
        assert messages < 20
        end = await bus.publish(RunFinished(run="left-open", status="cancelled", rounds=0))
        past, _ = await measure_start(nats)
        assert past.after == end.sequence

        # The name of a run before the checkpoint is still taken.
        with pytest.raises(RunNameTakenError):
            await check_free(bus, "run-0")


async def test_an_unreadable_checkpoint_only_makes_a_start_longer(
    nats: EmbeddedServer,
) -> None:
    async with Bus.connect(nats.settings, name="test", wait_s=10) as bus:
        await bus.publish_many(begin_and_end("one"))
        await bus.connection.js.publish("ev.one.runs.settled", b"{}")
        past, _ = await measure_start(nats)
        assert (past.after, len(past.runs)) == (3, 2)


@pytest.mark.timeout(60)
async def test_lost_events_matter_only_if_their_run_is_open(
    tmp_path: Path,
) -> None:
    store = tmp_path / "nats"
    async with embedded_server(store) as server, Bus.connect(server.settings, name="test", wait_s=10) as bus:
        await bus.publish_many([event for number in range(SETTLE_EVERY) for event in begin_and_end(f"run-{number}")])
        shard = await bus.objects.put(b"shard")
        dataset = RunDataset(classes=("a", "b"), users=(UserShard(user="u0", shard=shard),), held_out=shard)
        ref = await bus.objects.put(dataset.model_dump_json().encode())
        opened = await bus.publish(run_started(config()).model_copy(update={"run": "left-open", "dataset": ref}))
        first = await run_dispatchers(server, until_settled_after=0)
        assert first.open == ()
        asked = await bus.publish(RoundStarted(run="left-open", round=1))
        await bus.publish_many(begin_and_end("later"))
    (block,) = store.rglob(f"{EVENT_STREAM}/msgs/*.blk")

    def flip(what: bytes) -> None:
        body = bytearray(block.read_bytes())
        body[body.index(what) + len(what) // 2] ^= 1
        block.write_bytes(body)

    flip(b"ev.run-7.run.started")
    async with embedded_server(store) as server, Bus.connect(server.settings, name="test", wait_s=10) as bus:
        assert (await find_start_position(bus)).after == opened.sequence - 1
        assert bus.unreadable == ()
        # A reader of the whole stream finds the gap.
        assert len([event async for event in run_boundaries(bus)]) == 2 * (SETTLE_EVERY + 1)
        assert len(bus.unreadable) == 1
    flip(b"ev.left-open.round.started.1")
    async with embedded_server(store) as server, Bus.connect(server.settings, name="test", wait_s=10) as bus:
        past = await find_start_position(bus)
        assert past.after == opened.sequence - 1
        async with bus.follow(EVENTS, after=past.after, live=False) as items:
            async for _ in items:
                pass
        assert bus.unreadable == (asked.sequence,)
