"""Aggregator processes, and rounds whose updates are published by a test or benchmark instead of clients."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import sys
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Protocol

import numpy as np

from fedbus.agents.core.learning.encodings import encode_update, update_norm
from fedbus.agents.core.schemas.events import AGGREGATOR, Heartbeat, ModelPublished, RunStarted, UpdateSubmitted
from fedbus.bus.broker.server import EmbeddedServer
from fedbus.bus.client import Bus
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import events_of
from fedbus.bus.schemas.values import Ref
from tests.support.builders import assigned, config, planned, run_started, submitted

DEADLINE_S = 900.0
MODULE = "fedbus.agents.aggregator"


class Process(Protocol):
    """A new or a forked process."""

    @property
    def pid(self) -> int: ...

    def send_signal(self, number: int, /) -> None: ...

    async def wait(self) -> int: ...


async def spawn(variables: dict[str, str], log: Path) -> Process:
    """Start an aggregator as a new Python process, which shares no memory with others."""
    with log.open("ab") as output:
        return await asyncio.create_subprocess_exec(sys.executable, "-P", "-m", MODULE, env=variables, stderr=output)


@contextlib.asynccontextmanager
async def aggregators(
    server: EmbeddedServer,
    count: int,
    log: Path,
    environment: Mapping[str, str] | None = None,
    start_one: Callable[[dict[str, str], Path], Awaitable[Process]] = spawn,
) -> AsyncIterator[list[Process]]:
    """Run ``count`` aggregators until the end of the block, which begins when all know each other."""
    variables = os.environ | {"NATS_URL": server.url, "NATS_TOKEN": server.token} | dict(environment or {})
    async with (
        Bus.connect(server.settings, name="test", wait_s=30) as bus,
        bus.subscribe_live(Heartbeat, role=AGGREGATOR) as heartbeats,
    ):
        processes = [await start_one(variables, log) for _ in range(count)]
        try:
            received: Counter[str] = Counter()
            async with asyncio.timeout(DEADLINE_S):
                async for heartbeat in heartbeats:
                    # An aggregator subscribes shortly after its first heartbeat. Once all have started, two more
                    # heartbeats of each are enough for every aggregator to receive one of every other.
                    received[heartbeat.id] += len(received) == count or heartbeat.id not in received
                    if len(received) == count and min(received.values()) > 2:
                        break
            yield processes
        finally:
            for process in processes:
                with contextlib.suppress(ProcessLookupError):
                    process.send_signal(signal.SIGTERM)
            await asyncio.gather(*(process.wait() for process in processes))


async def start(bus: Bus, parameters: int, *, users: int, rounds: int = 1) -> RunStarted:
    """Start a run on which only aggregators act, because its dataset does not exist."""
    base = await bus.objects.put(np.zeros(parameters, "<f4").data)
    run = run_started(config(rounds=rounds, users=users)).model_copy(update={"base_model": base})
    await bus.publish(run)
    return run


async def put_updates(bus: Bus, base: Ref, count: int) -> list[UpdateSubmitted]:
    """Store different updates, and return events for them whose user and round are still to be set."""
    updates = []
    for seed in range(count):
        values = np.random.default_rng(seed).normal(0, 0.01, base.size // 4).astype(np.float32)
        data = encode_update(values, "float32")
        norm = await asyncio.to_thread(update_norm, data, "float32", len(values))
        update = await bus.objects.put(data)
        updates.append(submitted("u", base=base).model_copy(update={"update": update, "norm": norm}))
    return updates


async def plan(bus: Bus, run: RunStarted, number: int) -> None:
    """Plan a round and assign a task to each user."""
    deadline = datetime.now(UTC) + timedelta(seconds=DEADLINE_S)
    event = planned(run.users, run.users, round=number, deadline_s=DEADLINE_S)
    await bus.publish(event.model_copy(update={"base_model": run.base_model, "deadline": deadline}))
    await bus.publish_many([assigned(f"u{at}", round=number) for at in range(run.users)])


async def submit_all(bus: Bus, run: RunStarted, number: int, updates: Sequence[UpdateSubmitted]) -> None:
    """Submit one of the updates for each user."""
    submitted_updates = [
        updates[at % len(updates)].model_copy(update={"user": f"u{at}", "round": number}) for at in range(run.users)
    ]
    await bus.publish_many(submitted_updates)


async def until_model(bus: Bus, run: RunStarted, number: int) -> ModelPublished:
    """Wait for the round's model, and return its event."""
    async with asyncio.timeout(DEADLINE_S), bus.follow(events_of(run.run)) as items:
        async for item in items:
            data = item.event.data if isinstance(item, Stored) else None
            if isinstance(data, ModelPublished) and data.round == number:
                return data
    raise AssertionError
