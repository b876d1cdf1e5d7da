"""``fedbus verify`` on a live bus accepts a valid run, and finds missing objects and events."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator

import nats as nats_client
import numpy as np
import pytest
import pytest_asyncio

from fedbus.agents.core.schemas.events import ModelPublished, RoundStarted, UpdateSubmitted
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.bus.broker.server import EmbeddedServer
from fedbus.bus.client import Bus
from fedbus.bus.recording.files import read_needed_objects
from fedbus.bus.schemas.subjects import OBJECT_STREAM, events_of
from fedbus.replays.replay import replay_run
from fedbus.replays.verify import verify_run
from fedbus.starting.begin import start_run
from tests.broker.agents_at_work import BODIES, DEADLINE_S, answer_all, events, of, running, small
from tests.support.fast_broker import fast_broker
from tests.support.small_data import sources


@pytest_asyncio.fixture
async def nats() -> AsyncIterator[EmbeddedServer]:
    """Start a separate broker, because the tests damage its data."""
    async with fast_broker() as server:
        yield server


async def finished(nats: EmbeddedServer, bus: Bus, run: str, config: RunConfig | None = None) -> None:
    async with running(nats, *BODIES):
        await start_run(bus, run, config or small(), sources())
        await bus.publish(RoundStarted(run=run, round=1))
        async with asyncio.timeout(DEADLINE_S):
            await answer_all(bus, run)


async def codes(bus: Bus, run: str) -> set[str]:
    return {problem.code for problem in (await verify_run(bus, run)).problems}


async def purge(nats: EmbeddedServer, stream: str, subject: str) -> None:
    connection = await nats_client.connect(nats.url, token=nats.token)
    await connection.jetstream().purge_stream(stream, subject=subject)
    await connection.close()


async def test_every_update_and_example_is_checked(nats: EmbeddedServer, bus: Bus, unique_run: str) -> None:
    """The test's updates always report one mismatch, whatever they predicted. That is the only problem found."""
    await finished(nats, bus, unique_run)
    result = await verify_run(bus, unique_run)
    assert (result.updates, result.models, result.examples) == (4, 1, 20)
    assert {problem.code for problem in result.problems} == {"decision"}


@pytest.mark.parametrize("kind", [UpdateSubmitted, ModelPublished])
async def test_a_missing_object_is_found(
    nats: EmbeddedServer, bus: Bus, unique_run: str, kind: type[UpdateSubmitted] | type[ModelPublished]
) -> None:
    await finished(nats, bus, unique_run)
    first = of(await events(bus, unique_run), kind)[0]
    ref = first.update if isinstance(first, UpdateSubmitted) else first.model
    stored = await bus.objects.info(ref.name)
    assert stored is not None
    await purge(nats, OBJECT_STREAM, "$O.objects.C.>")
    assert "object" in await codes(bus, unique_run)


async def test_a_message_that_is_not_an_event_does_not_count_as_a_gap(
    nats: EmbeddedServer, bus: Bus, unique_run: str
) -> None:
    connection = await nats_client.connect(nats.url, token=nats.token)
    await connection.jetstream().publish("ev.someone.elses.words", b"no event")
    await connection.close()
    await finished(nats, bus, unique_run)
    assert "sequence_gap" not in await codes(bus, unique_run)
    assert [letter.subject for letter in await bus.dead_letters()] == ["ev.someone.elses.words"]


async def test_a_forged_dead_letter_does_not_change_the_expected_length_of_the_stream(
    nats: EmbeddedServer, bus: Bus, unique_run: str
) -> None:
    connection = await nats_client.connect(nats.url, token=nats.token)
    await connection.jetstream().publish("dlq.900000000000000000", b"no event")
    await connection.close()
    await finished(nats, bus, unique_run)
    assert "sequence_gap" not in await codes(bus, unique_run)


async def test_a_run_is_still_valid_after_garbage_collection(nats: EmbeddedServer, bus: Bus, unique_run: str) -> None:
    await finished(nats, bus, unique_run)
    unreferenced = await bus.objects.put(b"no event refers to this")
    async with contextlib.aclosing(bus.delete_expired_objects(0)) as refs:
        assert unreferenced.sha256 in [ref.sha256 async for ref in refs]
    result = await verify_run(bus, unique_run)
    assert (result.updates, result.models, result.examples) == (4, 1, 20)
    assert {problem.code for problem in result.problems} == {"decision"}


async def test_a_run_that_clips_updates_is_valid_and_its_model_changes_by_the_limit(
    nats: EmbeddedServer, bus: Bus, unique_run: str
) -> None:
    limit = 0.5
    await finished(nats, bus, unique_run, small().model_copy(update={"max_update_norm": limit, "over_norm": "clip"}))
    stream = await events(bus, unique_run)
    (published,) = of(stream, ModelPublished)
    parts = [np.frombuffer(await bus.objects.get(ref), "<f4") for ref in (published.parent, published.model)]
    # All updates have the same direction and a norm of almost 1.
    assert np.linalg.norm(np.diff(parts, axis=0)) == pytest.approx(limit, rel=1e-5)
    assert {problem.code for problem in (await verify_run(bus, unique_run)).problems} == {"decision"}
    objects = {ref.sha256: await bus.objects.get(ref) async for ref in read_needed_objects(bus, stream, "replay")}
    assert replay_run(stream, objects, roles=["aggregator"]).differences == []


@pytest.mark.parametrize("strategy", ["fedavg", "fedadam"])
async def test_a_run_that_clips_updates_to_the_median_is_valid_and_can_be_replayed(
    nats: EmbeddedServer, bus: Bus, unique_run: str, strategy: str
) -> None:
    settings = small(strategy=strategy).model_copy(update={"clip_to_median": 0.5})
    await finished(nats, bus, unique_run, settings)
    stream = await events(bus, unique_run)
    (published,) = of(stream, ModelPublished)
    norms = sorted(update.norm for update in of(stream, UpdateSubmitted))
    assert published.clip_norm == 0.5 * norms[len(norms) // 2]
    if strategy == "fedavg":
        parts = [np.frombuffer(await bus.objects.get(ref), "<f4") for ref in (published.parent, published.model)]
        # All updates have the same direction.
        assert np.linalg.norm(np.diff(parts, axis=0)) == pytest.approx(published.clip_norm, rel=1e-5)
    assert {problem.code for problem in (await verify_run(bus, unique_run)).problems} == {"decision"}
    objects = {ref.sha256: await bus.objects.get(ref) async for ref in read_needed_objects(bus, stream, "replay")}
    assert replay_run(stream, objects, roles=["aggregator"]).differences == []


async def test_all_events_of_the_run_are_read(nats: EmbeddedServer, bus: Bus, unique_run: str) -> None:
    await finished(nats, bus, unique_run)
    async with bus.follow(events_of(unique_run), live=False) as items:
        count = len([item async for item in items if hasattr(item, "event")])
    assert (await verify_run(bus, unique_run)).events == count
