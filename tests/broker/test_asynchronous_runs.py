"""An asynchronous run on a real broker: late updates count, and a killed aggregator changes no bit of the models."""

from __future__ import annotations

import asyncio
from collections import Counter

import pytest
import pytest_asyncio

from fedbus.agents.aggregator import service as aggregator
from fedbus.agents.core.schemas.events import (
    ModelPublished,
    RoundClosed,
    RoundPlanned,
    RoundStarted,
    RunFinished,
    TaskAssigned,
)
from fedbus.agents.core.schemas.run_config import AsynchronousSpec
from fedbus.bus.broker.server import EmbeddedServer
from fedbus.bus.client import Bus
from fedbus.bus.recording.files import read_needed_objects
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import events_of
from fedbus.replays.replay import replay_run
from fedbus.replays.verify import verify_run
from fedbus.starting.begin import start_run
from tests.broker.agents_at_work import BODIES, DEADLINE_S, Trainer, events, of, running, small
from tests.support.builders import rounds_of
from tests.support.small_data import sources

ROUNDS, BUFFER = 4, 2


@pytest_asyncio.fixture
async def nats(empty_broker: EmbeddedServer) -> EmbeddedServer:
    """Return an empty broker, to which the fixture ``bus`` then connects, too."""
    return empty_broker


async def answer_late(bus: Bus, run: str) -> None:
    """Submit an update for each task, but that of the first task only after two models."""
    trainer, bases, held_back = Trainer(bus), {}, list[TaskAssigned]()
    async with bus.follow(events_of(run)) as items:
        async for item in items:
            data = item.event.data if isinstance(item, Stored) else None
            match data:
                case RoundPlanned():
                    bases[data.round] = data.base_model
                case TaskAssigned() if not held_back:
                    held_back.append(data)
                case TaskAssigned():
                    await trainer.submit(data, bases[data.round], delta=0.01 * data.round)
                case ModelPublished(round=2):
                    await trainer.submit(held_back[0], bases[1], delta=0.5)
                case RunFinished():
                    return
                case _:
                    pass


async def test_late_updates_count_and_a_killed_aggregator_changes_nothing(
    nats: EmbeddedServer, bus: Bus, unique_run: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    class Killed(Exception):
        pass

    passes = Counter[str]()

    def killed(point: str) -> None:
        passes[point] += 1
        if point == "aggregator.model_put" and passes[point] == 2:
            raise Killed

    async def killed_aggregator() -> None:
        async with running(nats, "aggregator"):
            await asyncio.Event().wait()

    config = small(rounds=ROUNDS).model_copy(update={"asynchronous": AsynchronousSpec(buffer=BUFFER)})
    others = [name for name in BODIES if name != "aggregator"]
    async with running(nats, *others), asyncio.timeout(DEADLINE_S):
        started = await start_run(bus, unique_run, config, sources())
        await bus.publish(RoundStarted(run=unique_run, round=1))
        answering = asyncio.create_task(answer_late(bus, unique_run))
        with monkeypatch.context() as armed:
            armed.setattr(aggregator.Aggregator, "reached", staticmethod(killed))
            with pytest.raises(ExceptionGroup) as ended:
                await killed_aggregator()
        assert ended.group_contains(Killed)
        async with running(nats, "aggregator"):
            await answering

    stream = await events(bus, unique_run)
    assert [data.status for data in of(stream, RunFinished)] == ["completed"]
    assert [(data.reason, data.accepted) for data in of(stream, RoundClosed)] == [("quorum", BUFFER)] * ROUNDS
    late = [
        (number, pending.update.round)
        for number, aggregation in rounds_of(started, stream).items()
        for pending in aggregation.state.accepted().values()
        if pending.update.round < number
    ]
    assert (3, 1) in late
    # The numbers of trained examples are invented, which only this check reports.
    assert {problem.code for problem in (await verify_run(bus, unique_run)).problems} == {"decision"}
    objects = {ref.sha256: await bus.objects.get(ref) async for ref in read_needed_objects(bus, stream, "replay")}
    outcome = replay_run(stream, objects, roles=["dispatcher", "aggregator"])
    assert outcome.differences == []
    assert [*outcome.models.values()] == [data.model.sha256 for data in of(stream, ModelPublished)]
