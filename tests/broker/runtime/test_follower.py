"""The event loop of an agent: when it decides, and what happens to the events that it publishes."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from datetime import UTC, datetime, timedelta

import pytest_asyncio

from fedbus.agents.core.schemas.events import Payload, RoundFailed, RoundStarted
from fedbus.agents.runtime.event_loop import Follower
from fedbus.agents.runtime.start_position import StartPosition
from fedbus.bus.broker.server import EmbeddedServer
from fedbus.bus.client import Bus
from fedbus.bus.process.tasks import background
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import events_of
from tests.conftest import wait_for
from tests.support.fast_broker import fast_broker


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def nats() -> AsyncIterator[EmbeddedServer]:
    """A separate broker, because a follower reads the whole stream."""
    async with fast_broker() as server:
        yield server


class Counter:
    """Publish ``round.failed`` for each round that has been started and has not failed."""

    def __init__(self, bus: Bus, run: str, reason: str = "mine") -> None:
        self.follower = Follower(bus, "test")
        self.repeated = lambda: bus.statistics().repeated
        self.run = run
        self.reason = reason
        self.open: list[int] = []
        self.reasons: dict[int, str] = {}
        self.read_at_decisions: list[int] = []
        self.read = 0
        self.wake_at: datetime | None = None
        self.woken: datetime | None = None

    def begin(self, past: StartPosition) -> None:
        """Ignore finished runs."""

    async def take(self, stored: Stored) -> None:
        data = stored.event.data
        if data.run == self.run:
            self.read += 1
            if isinstance(data, RoundStarted):
                self.open.append(data.round)
            elif isinstance(data, RoundFailed):
                self.open.remove(data.round)
                self.reasons[data.round] = data.reason

    async def decide(self) -> None:
        self.read_at_decisions.append(self.read)
        if self.wake_at is not None and datetime.now(UTC) >= self.wake_at:
            self.wake_at, self.woken = None, datetime.now(UTC)
        failed = [failure(self.run, number, self.reason) for number in self.open]
        if len(failed) > 1:
            await self.follower.publish_many(failed, cause=None)
        elif failed:
            await self.follower.publish(failed[0], cause=None)

    def due(self) -> datetime | None:
        return self.wake_at


def started(run: str, number: int) -> RoundStarted:
    return RoundStarted(run=run, round=number)


def failure(run: str, number: int, reason: str) -> RoundFailed:
    return RoundFailed(run=run, round=number, reason=reason)


@contextlib.asynccontextmanager
async def following(nats: EmbeddedServer, run: str, reason: str = "mine") -> AsyncIterator[Counter]:
    async with Bus.connect(nats.settings, name="test", wait_s=10) as bus:
        counter = Counter(bus, run, reason)
        async with background(counter.follower.serve(counter)):
            yield counter


async def published(bus: Bus, run: str) -> list[Payload]:
    async with bus.follow(events_of(run), live=False) as items:
        return [item.event.data async for item in items if isinstance(item, Stored)]


async def test_no_decision_before_all_existing_events_are_read(nats: EmbeddedServer, bus: Bus, unique_run: str) -> None:
    await bus.publish_many(started(unique_run, number) for number in range(1, 301))
    async with following(nats, unique_run) as counter:
        await wait_for(lambda: counter.read == 600)
    assert counter.read_at_decisions[0] == 300


async def test_no_decision_before_all_published_events_are_handled(
    nats: EmbeddedServer, bus: Bus, unique_run: str
) -> None:
    async with following(nats, unique_run) as counter:
        await wait_for(lambda: counter.follower.is_live)
        await bus.publish_many(started(unique_run, number) for number in range(1, 51))
        await wait_for(lambda: len(counter.reasons) == 50)
    assert len([event for event in await published(bus, unique_run) if isinstance(event, RoundFailed)]) == 50
    # If it had decided before handling its own events, it would have published them again.
    assert counter.repeated() == 0


async def test_a_due_decision_needs_no_new_event(nats: EmbeddedServer, unique_run: str) -> None:
    async with following(nats, unique_run) as counter:
        await wait_for(lambda: counter.follower.is_live)
        counter.wake_at = datetime.now(UTC) + timedelta(seconds=0.2)
        async with Bus.connect(nats.settings, name="test", wait_s=10) as bus:
            await bus.publish(started(unique_run, 1))
        await wait_for(lambda: counter.woken)


async def test_the_first_event_counts_if_two_instances_publish_different_ones(
    nats: EmbeddedServer, bus: Bus, unique_run: str
) -> None:
    async with following(nats, unique_run, "ours") as ours, following(nats, unique_run, "theirs") as theirs:
        await wait_for(lambda: ours.follower.is_live and theirs.follower.is_live)
        for number in range(1, 21):
            await bus.publish(started(unique_run, number))
        await wait_for(lambda: len(ours.reasons) == len(theirs.reasons) == 20)
        assert ours.reasons == theirs.reasons


async def test_a_conflict_does_not_stop_the_other_events_of_a_batch(
    nats: EmbeddedServer, bus: Bus, unique_run: str
) -> None:
    for number in range(1, 5):
        await bus.publish(started(unique_run, number))
    async with Bus.connect(nats.settings, name="test", wait_s=10) as other:
        follower = Follower(other, "test")
        await bus.publish(failure(unique_run, 2, "theirs"))
        await follower.publish_many([failure(unique_run, number, "mine") for number in range(1, 5)], cause=None)
    reasons = {
        event.round: event.reason for event in await published(bus, unique_run) if isinstance(event, RoundFailed)
    }
    assert reasons == {1: "mine", 2: "theirs", 3: "mine", 4: "mine"}


async def test_an_overdue_decision_is_not_retried_without_a_pause(nats: EmbeddedServer, unique_run: str) -> None:
    class Late(Counter):
        def due(self) -> datetime | None:
            return datetime.now(UTC) - timedelta(hours=1)

    async with Bus.connect(nats.settings, name="test", wait_s=10) as bus:
        late = Late(bus, unique_run)
        began = asyncio.get_running_loop().time()
        async with background(late.follower.serve(late)):
            await wait_for(lambda: len(late.read_at_decisions) >= 3)
        assert asyncio.get_running_loop().time() - began >= 0.25
