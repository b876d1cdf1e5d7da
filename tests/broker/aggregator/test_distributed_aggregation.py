"""Two or three aggregator processes split a round. Also if one is killed, the model is that of a single aggregator."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest
import pytest_asyncio

from fedbus.agents.core.schemas.events import ModelPublished, RoundStarted
from fedbus.agents.runtime.crash_points import AGGREGATOR, SHARING_POINTS
from fedbus.bus.broker.server import EmbeddedServer
from fedbus.bus.client import Bus
from fedbus.bus.recording.files import read_needed_objects
from fedbus.replays.replay import replay_run
from fedbus.replays.verify import verify_run
from fedbus.starting.begin import start_run
from tests import warm_python
from tests.broker.agents_at_work import BODIES, DEADLINE_S, answer_all, events, of, running, small
from tests.broker.aggregator.at_work import (
    MODULE,
    Process,
    aggregators,
    plan,
    put_updates,
    start,
    submit_all,
    until_model,
)
from tests.support.builders import model_digest, rounds_of
from tests.support.small_data import sources

ALWAYS = {"FEDBUS_AGGREGATOR_SPLIT_MB": "0"}
"""Split rounds of any size."""
PARAMETERS, USERS = 5_000, 24


@pytest_asyncio.fixture
async def nats(empty_broker: EmbeddedServer) -> EmbeddedServer:
    """Return an empty broker, because all runs here have the same name."""
    return empty_broker


async def fork(variables: dict[str, str], log: Path) -> Process:
    """Start an aggregator without importing its modules again."""
    return await asyncio.to_thread(warm_python.of_checkout().start, log.parent, [MODULE], variables, log)


async def model_of_a_round(bus: Bus) -> ModelPublished:
    run = await start(bus, PARAMETERS, users=USERS)
    updates = await put_updates(bus, run.base_model, USERS)
    await plan(bus, run, 1)
    await submit_all(bus, run, 1, updates)
    return await until_model(bus, run, 1)


async def check(bus: Bus, published: ModelPublished) -> None:
    """Check that a single ``RoundAggregation`` computes the same model from all updates."""
    stream = await events(bus, published.run)
    aggregation = rounds_of(stream[0].event.data, stream)[1]
    assert len(aggregation.wanted()) == published.updates == USERS
    for pending in aggregation.wanted():
        aggregation.sum.add(pending, await bus.objects.get(pending.update.update))
    model = model_digest(aggregation, await bus.objects.get(published.parent))
    assert published.model.sha256 == model


@pytest.mark.timeout(240)
@pytest.mark.parametrize("count", [2, pytest.param(3, marks=pytest.mark.chaos)])
@pytest.mark.full
async def test_several_aggregators_compute_the_same_model_as_one(
    nats: EmbeddedServer, bus: Bus, tmp_path: Path, count: int
) -> None:
    async with aggregators(nats, count, tmp_path / "log", ALWAYS, fork):
        await check(bus, await model_of_a_round(bus))
    assert (tmp_path / "log").read_text().count(f"split among {count} aggregators") == count


@pytest.mark.timeout(240)
async def test_a_run_with_split_rounds_passes_verification_and_replay(
    nats: EmbeddedServer, bus: Bus, tmp_path: Path, unique_run: str
) -> None:
    others = [name for name in BODIES if name != "aggregator"]
    async with aggregators(nats, 2, tmp_path / "log", ALWAYS, fork), running(nats, *others):
        config = small(rounds=2, users=16, strategy="fedadam").model_copy(update={"clip_to_median": 1.5})
        await start_run(bus, unique_run, config, sources())
        await bus.publish(RoundStarted(run=unique_run, round=1))
        async with asyncio.timeout(DEADLINE_S):
            await answer_all(bus, unique_run)
    assert (tmp_path / "log").read_text().count("split among 2 aggregators") == 4
    stream = await events(bus, unique_run)
    assert len(of(stream, ModelPublished)) == 2
    # The metrics of the submitted updates are invented, so they do not match the labels.
    assert {problem.code for problem in (await verify_run(bus, unique_run)).problems} == {"decision"}
    objects = {ref.sha256: await bus.objects.get(ref) async for ref in read_needed_objects(bus, stream, "replay")}
    assert replay_run(stream, objects, roles=["dispatcher", "aggregator"]).differences == []


@pytest.mark.timeout(240)
@pytest.mark.large
@pytest.mark.parametrize("point", [*SHARING_POINTS, *AGGREGATOR])
@pytest.mark.in_ci("aggregator.sum_put")
async def test_the_model_is_the_same_after_an_aggregator_is_killed(
    nats: EmbeddedServer, bus: Bus, tmp_path: Path, point: str
) -> None:
    (tmp_path / "hit").mkdir()
    crash = {"FEDBUS_CRASH_AT": point, "FEDBUS_CRASH_ONCE": str(tmp_path / "hit")}
    async with aggregators(nats, 3, tmp_path / "log", ALWAYS | crash, fork):
        await check(bus, await model_of_a_round(bus))
    assert [file.name for file in (tmp_path / "hit").iterdir()] == [point]
