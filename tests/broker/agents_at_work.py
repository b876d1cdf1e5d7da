"""Agents that run beside a test, and a client that answers their tasks with updates that the test chooses."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Collection, Coroutine
from typing import Any

import numpy as np

from fedbus.agents.aggregator import service as aggregator
from fedbus.agents.core.learning.encodings import encode_update
from fedbus.agents.core.schemas.events import RoundPlanned, RunFinished, TaskAssigned, UpdateSubmitted
from fedbus.agents.core.schemas.results import UpdateMetrics
from fedbus.agents.core.schemas.run_config import QuorumSpec, RunConfig
from fedbus.agents.dispatcher import service as dispatcher
from fedbus.agents.evaluator import service as evaluator
from fedbus.agents.labeller import service as labeller
from fedbus.bus.broker.server import EmbeddedServer
from fedbus.bus.client import Bus
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.subjects import events_of
from fedbus.bus.schemas.values import Ref
from tests.support.builders import config as run_config

DEADLINE_S = 60.0


BODIES: dict[str, Callable[[Bus, asyncio.Event], Coroutine[Any, Any, None]]] = {
    "labeller": labeller.serve,
    "dispatcher": dispatcher.serve,
    "aggregator": aggregator.serve,
    "evaluator": evaluator.serve,
}


@contextlib.asynccontextmanager
async def running(nats: EmbeddedServer, *names: str) -> AsyncIterator[None]:
    """Runs these agents, each on its own connection, until the block ends."""
    stop = asyncio.Event()

    async def one(name: str) -> None:
        async with Bus.connect(nats.settings, name=name, wait_s=10) as bus:
            await BODIES[name](bus, stop)

    async with asyncio.TaskGroup() as group:
        for name in names:
            group.create_task(one(name))
        try:
            yield
        finally:
            stop.set()


def small(rounds: int = 1, users: int = 4, strategy: str = "fedavg", **quorum: float) -> RunConfig:
    return run_config(rounds=rounds, users=users).model_copy(
        update={"images_per_user": 5, "quorum": QuorumSpec.model_validate(quorum), "strategy": strategy}
    )


class Trainer:
    """Answers every assigned task with an update that the test chooses."""

    def __init__(self, bus: Bus) -> None:
        self._bus = bus

    async def submit(
        self,
        task: TaskAssigned,
        base: Ref,
        delta: float = 0.01,
        *,
        data: bytes | None = None,
        encoding: str = "float32",
    ) -> None:
        values = np.full(base.size // 4, delta, np.float32)
        update = await self._bus.objects.put(encode_update(values, "float32") if data is None else data)
        metrics = UpdateMetrics(
            predictions=tuple(0 for _ in task.labels), examples=5, mismatched_images=1, trained_images=7
        )
        await self._bus.publish(
            UpdateSubmitted(
                run=task.run,
                round=task.round,
                user=task.user,
                base_model=base.sha256,
                update=update,
                encoding=encoding,
                metrics=metrics,
                client="trainer",
                engine="test",
                norm=float(np.linalg.norm(values.astype(np.float64))) if data is None else 1.0,
            )
        )


async def until_event(bus: Bus, run: str, *kinds: type[Payload], after: int = 0) -> Stored:
    """The first event of one of these kinds."""
    async with asyncio.timeout(DEADLINE_S), bus.follow(events_of(run), after=after) as items:
        async for item in items:
            if isinstance(item, Stored) and isinstance(item.event.data, kinds):
                return item
    raise AssertionError


async def until_events(bus: Bus, run: str, kind: type[Payload], *, count: int) -> list[Any]:
    """Wait for this many events of a type, and return what they say."""
    found: list[Payload] = []
    async with asyncio.timeout(DEADLINE_S), bus.follow(events_of(run)) as items:
        async for item in items:
            if isinstance(item, Stored) and isinstance(item.event.data, kind):
                found.append(item.event.data)
                if len(found) == count:
                    break
    return found


async def answer_all(bus: Bus, run: str, *, skip: Collection[str] = ()) -> None:
    """Submit an update for each task of the run but those of the users in `skip`, until the run is finished."""
    trainer, bases = Trainer(bus), {}
    async with bus.follow(events_of(run)) as items:
        async for item in items:
            data = item.event.data if isinstance(item, Stored) else None
            if isinstance(data, RoundPlanned):
                bases[data.round] = data.base_model
            elif isinstance(data, TaskAssigned) and data.user not in skip:
                await trainer.submit(data, bases[data.round])
            elif isinstance(data, RunFinished):
                return


async def events(bus: Bus, run: str) -> list[Stored]:
    async with bus.follow(events_of(run), live=False) as items:
        return [item async for item in items if isinstance(item, Stored)]


def of(stream: list[Stored], *kinds: type[Payload]) -> list[Any]:
    return [one.event.data for one in stream if isinstance(one.event.data, kinds)]
