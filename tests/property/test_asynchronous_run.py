"""Asynchronous runs with random orders of updates, lags and restarts: every reader computes the same models."""

from __future__ import annotations

from collections import Counter

import hypothesis.strategies as st
from hypothesis import given, settings

from fedbus.agents.core.schemas.events import ModelPublished, RoundClosed, RunFinished, TaskAssigned, UpdateSubmitted
from fedbus.agents.core.schemas.run_config import AsynchronousSpec
from fedbus.replays.replay import replay_run
from tests.conftest import examples
from tests.support.asynchronous_run import Aggregator, World, simulate
from tests.support.builders import publish
from tests.support.verified import problems_of

USERS, ROUNDS = 6, 4


@settings(max_examples=examples(5), deadline=None)
@given(
    seed=st.integers(0, 2**32),
    closes=st.sampled_from([{"buffer": 1}, {"buffer": 2}, {"buffer": 3, "period_s": 4.0}, {"period_s": 4.0}]),
    max_staleness=st.sampled_from([0, 1, 10]),
    fraction=st.sampled_from([0.5, 1.0]),
)
def test_every_reader_of_an_asynchronous_run_computes_the_same_models(
    seed: int, closes: dict[str, float], max_staleness: int, fraction: float
) -> None:
    spec = AsynchronousSpec.model_validate(closes | {"max_staleness": max_staleness})
    world = World(spec, users=USERS, rounds=ROUNDS, fraction=fraction)
    simulate(world, seed)
    events = world.stream.events
    assert [data.status for data in world.all(RunFinished)] == ["completed"]
    assert problems_of(events, world.objects) == []

    again = Aggregator(world)
    again.fold(events)
    published = world.all(ModelPublished)
    assert [publish(again.rounds[data.round], world.objects) for data in published] == published

    assert replay_run(events, world.objects, roles=("dispatcher", "gateway", "aggregator")).differences == []

    counted = Counter(
        pending.sequence for aggregation in again.rounds.values() for pending in aggregation.state.accepted().values()
    )
    assert set(counted.values()) == {1}
    assert sum(counted.values()) == sum(data.accepted for data in world.all(RoundClosed))
    assert_one_open_task_a_user(world, max_staleness)


def assert_one_open_task_a_user(world: World, max_staleness: int) -> None:
    """Check that no user gets a task before the previous one has an update or is too old."""
    open_tasks: dict[str, int] = {}
    for stored in world.stream.events:
        match stored.event.data:
            case TaskAssigned() as data:
                assert data.round - open_tasks.get(data.user, -max_staleness) > max_staleness
                open_tasks[data.user] = data.round
            case UpdateSubmitted() as data if open_tasks.get(data.user) == data.round:
                del open_tasks[data.user]
            case _:
                pass
