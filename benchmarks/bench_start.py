"""Measure how long dispatcher, aggregator and gateway take to start with 1,000 and 10,000 finished runs in the stream.

Each start is compared with one on an empty stream, and with reading the whole stream. The time ends when the agent has
caught up and may publish decisions. The median of three starts counts.
"""

from __future__ import annotations

import asyncio
import contextlib
import statistics
import tempfile
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path

from benchmarks.common import report
from fedbus.agents.aggregator.service import Aggregator
from fedbus.agents.core.schemas.events import OpenRunsCheckpoint, RoundStarted, RunFinished
from fedbus.agents.core.schemas.run_dataset import RunDataset, UserShard
from fedbus.agents.dispatcher.service import Dispatcher
from fedbus.agents.gateway.driver.core_driver import CoreDriver
from fedbus.agents.gateway.settings import GatewaySettings
from fedbus.bus.broker.server import embedded_server
from fedbus.bus.client import Bus
from fedbus.bus.process.tasks import background
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.subjects import EVENTS, events_of_type
from fedbus.bus.schemas.values import Ref
from tests.support.builders import assigned, config, labelled, planned, run_started, submitted

RUNS = (1_000, 10_000)
USERS = 5
REPEATS = 3
# Timeout of one start in seconds.
LIMIT_S = 300.0


def events_of_a_run(run: str, dataset: Ref) -> list[Payload]:
    """Return the events of a finished run with one round, in order, without ``round.closed`` and ``model.published``.

    Except for the dataset, the objects that they refer to do not exist.
    """
    users = [f"u{number}" for number in range(USERS)]
    events: list[Payload] = [run_started(config(users=USERS)).model_copy(update={"dataset": dataset})]
    events += [labelled(user, (1,) * 20) for user in users]
    events += [RoundStarted(run=run, round=1), planned(USERS, USERS)]
    events += [assigned(user) for user in users]
    events += [submitted(user) for user in users]
    events += [RunFinished(run=run, status="completed", rounds=1)]
    return [event.model_copy(update={"run": run}) for event in events]


async def until(condition: Callable[[], bool]) -> None:
    """Poll a condition that has no event to wait for."""
    while not condition():  # noqa: ASYNC110
        await asyncio.sleep(0.001)


async def follower_s(bus: Bus, kind: Callable[[Bus], Dispatcher | Aggregator]) -> float:
    """Return the seconds until a dispatcher or an aggregator has caught up."""
    agent = kind(bus)
    began = time.perf_counter()
    async with asyncio.timeout(LIMIT_S), background(agent.serve()):
        await until(lambda: agent._follower.is_live)
        return time.perf_counter() - began


async def gateway_s(bus: Bus) -> float:
    """Return the seconds until a gateway has caught up."""
    with tempfile.TemporaryDirectory(prefix="fedbus-bench-") as spool:
        began = time.perf_counter()
        async with asyncio.timeout(LIMIT_S), CoreDriver(bus, GatewaySettings(spool_dir=Path(spool))) as driver:
            await until(lambda: driver.core.is_caught_up)
            return time.perf_counter() - began


async def whole_s(bus: Bus) -> float:
    """Return the seconds in which a dispatcher processes the whole stream without publishing anything."""
    agent = Dispatcher(bus)
    began = time.perf_counter()
    async with bus.follow(EVENTS, live=False) as items:
        async for item in items:
            if isinstance(item, Stored):
                await agent.take(item)
    return time.perf_counter() - began


async def median_of(measure: Callable[[], Awaitable[float]]) -> float:
    """Return the median of several measurements."""
    return statistics.median([await measure() for _ in range(REPEATS)])


@contextlib.asynccontextmanager
async def connected(folder: Path) -> AsyncIterator[Bus]:
    """Start a broker and connect to it."""
    async with embedded_server(folder) as server, Bus.connect(server.settings, name="bench", wait_s=30) as bus:
        yield bus


async def start_times(bus: Bus) -> dict[str, float]:
    """Return the median seconds to start each of the three agents."""
    return {
        "dispatcher": await median_of(lambda: follower_s(bus, Dispatcher)),
        "aggregator": await median_of(lambda: follower_s(bus, Aggregator)),
        "gateway": await median_of(lambda: gateway_s(bus)),
    }


async def main() -> None:
    """Measure starts on an empty stream and with each number of finished runs."""
    with tempfile.TemporaryDirectory(prefix="fedbus-bench-") as folder:
        async with connected(Path(folder) / "empty") as bus:
            empty = await start_times(bus)
        for runs in RUNS:
            async with connected(Path(folder) / str(runs)) as bus:
                await measure(bus, runs, empty)


async def measure(bus: Bus, runs: int, empty: dict[str, float]) -> None:
    """Fill a stream with finished runs, and report the start times in comparison with those on an empty stream."""
    shard = await bus.objects.put(b"shard")
    users = tuple(UserShard(user=f"u{number}", shard=shard) for number in range(USERS))
    body = RunDataset(classes=("a", "b"), users=users, held_out=shard).model_dump_json().encode()
    dataset = await bus.objects.put(body)
    written = 0
    for start in range(0, runs, 20):
        events = [event for number in range(start, start + 20) for event in events_of_a_run(f"run-{number}", dataset)]
        written += len(await bus.publish_many(events))
    whole = await whole_s(bus)
    # The dispatcher publishes a list of the open runs. Agents that start later skip the finished runs before it.
    async with asyncio.timeout(LIMIT_S), background(Dispatcher(bus).serve()):
        while await bus.newest(events_of_type(OpenRunsCheckpoint.TYPE)) is None:  # noqa: ASYNC110
            await asyncio.sleep(0.01)
    for agent, seconds in (await start_times(bus)).items():
        report(
            f"start_{agent}_{runs}",
            ours=seconds,
            reference=empty[agent],
            unit="seconds until it has caught up",
            goal="does not grow with the number of finished runs",
            runs_that_are_over=runs,
            events=written,
            whole_stream_s=whole,
            of_the_whole=seconds / whole,
        )


if __name__ == "__main__":
    asyncio.run(main())
