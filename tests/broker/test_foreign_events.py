"""What becomes of a live run after an impossible event."""

from __future__ import annotations

import asyncio

import pytest_asyncio

from fedbus.agents.core.schemas.events import (
    ImagesLabelled,
    ModelPublished,
    RoundPlanned,
    RoundStarted,
    RunFinished,
    TaskAssigned,
)
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.runtime.retention import Retention
from fedbus.bus.broker.server import EmbeddedServer
from fedbus.bus.client import Bus
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.subjects import events_of_type
from fedbus.replays.verify import verify_run
from fedbus.starting.begin import start_run
from tests.broker.agents_at_work import DEADLINE_S, answer_all, events, of, running, small
from tests.conftest import wait_for
from tests.support.builders import RUN, planned, run_started
from tests.support.foreign_events import NOWHERE, publish_plainly, sparse
from tests.support.small_data import sources


@pytest_asyncio.fixture
async def nats(empty_broker: EmbeddedServer) -> EmbeddedServer:
    return empty_broker


async def test_a_run_waits_for_corrected_labels_and_trains_with_them(nats: EmbeddedServer, bus: Bus) -> None:
    async with running(nats, "dispatcher", "aggregator", "evaluator"):
        started = await start_run(bus, "shop", small(users=1), sources())
        (user,) = RunDataset.model_validate_json(await bus.objects.get(started.dataset)).users
        await publish_plainly(bus, RoundStarted, {"run": "shop", "round": 1})
        labelled = ImagesLabelled(run="shop", user=user.user, shard=user.examples, labels=(9,) * 5, provider="mine")
        await publish_plainly(bus, ImagesLabelled, sparse(labelled) | {"labels": [10] * 5})
        (letter,) = await wait_for(bus.dead_letters)
        assert letter.reason.startswith("example 0 has the label 10, but the run's 10 classes are 0 to 9 (")
        assert of(await events(bus, "shop"), RoundPlanned) == []

        await publish_plainly(bus, ImagesLabelled, sparse(labelled))
        async with asyncio.timeout(DEADLINE_S):
            await answer_all(bus, "shop")
    stream = await events(bus, "shop")
    assert [task.labels for task in of(stream, TaskAssigned)] == [labelled.labels]
    assert of(stream, RunFinished)[0].status == "completed"
    await bus.settle(letter, "corrected")
    assert "sequence_gap" not in {problem.code for problem in (await verify_run(bus, "shop")).problems}


async def test_a_second_event_with_other_data_is_refused_and_a_repeated_one_is_not(bus: Bus) -> None:
    await bus.publish(run_started(small()))
    for quorum in (0.5, 0.5, 1.0):
        last = await publish_plainly(bus, RoundStarted, {"run": RUN, "round": 1, "quorum": quorum})
    assert {request.quorum for request in of(await events(bus, RUN), RoundStarted)} == {0.5}
    (letter,) = await bus.dead_letters()
    assert letter.sequence == last
    assert "the first one counts" in letter.reason


async def test_a_worker_gets_no_impossible_event(bus: Bus) -> None:
    model = ModelPublished(
        run="shop",
        round=1,
        model=NOWHERE,
        parent=NOWHERE,
        inputs_digest=NOWHERE.sha256,
        strategy="",
        updates=0,
        examples=0,
    )
    await publish_plainly(bus, ModelPublished, sparse(model))
    assert await bus.newest(events_of_type(model.TYPE)) is None
    own = await bus.publish(model)
    async with bus.pull("worker", events_of_type(model.TYPE)) as consumer:
        deliveries = await consumer.fetch(2, DEADLINE_S)
    assert [delivery.stored.sequence for delivery in deliveries] == [own.sequence]
    (letter,) = await bus.dead_letters()
    assert "there is no run 'shop'" in letter.reason


async def test_an_impossible_plan_lets_no_round_expire(bus: Bus) -> None:
    taken = []

    class WatchedRetention(Retention):
        def take(self, data: Payload, digests: list[str]) -> bool:
            taken.append(data)
            return super().take(data, digests)

    await publish_plainly(bus, RoundPlanned, sparse(planned(1, 1, round=9_999)))
    assert [ref async for ref in bus.delete_expired_objects(0, rule=WatchedRetention())] == []
    assert taken == []
