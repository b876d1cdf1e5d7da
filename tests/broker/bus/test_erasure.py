"""Events and objects are erased from the broker's disk, and readers do not take that for damage."""

from __future__ import annotations

import contextlib
import hashlib
import os
from collections.abc import AsyncIterator, Callable
from dataclasses import replace
from pathlib import Path

import pytest

from fedbus.agents.core.schemas.events import RoundStarted, UpdateSubmitted
from fedbus.agents.core.schemas.results import UpdateMetrics
from fedbus.bus.broker.erasure import ErasureRefusedError, check_erasable
from fedbus.bus.broker.server import embedded_server
from fedbus.bus.client import Bus
from fedbus.bus.interface import JSON_TYPE, stored_events
from fedbus.bus.objects.eraser import Eraser, Fate
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.subjects import EVENT_STREAM, EVENTS
from fedbus.bus.schemas.values import Ref
from fedbus.bus.stream.dead_letters import erase_dead_letters


@contextlib.asynccontextmanager
async def started(store: Path) -> AsyncIterator[Bus]:
    async with embedded_server(store) as server, Bus.connect(server.settings, name="test") as bus:
        yield bus


def on_disk(store: Path) -> bytes:
    return b"".join(path.read_bytes() for path in store.rglob("*") if path.is_file())


def update(run: str, number: int, ref: Ref) -> UpdateSubmitted:
    metrics = UpdateMetrics(predictions=(), examples=1, mismatched_images=0, trained_images=1)
    fields = {"user": "a", "client": "a", "encoding": "float32", "engine": f"engine of {run}", "base_model": "0" * 64}
    return UpdateSubmitted(run=run, round=number, update=ref, metrics=metrics, **fields)


def fate_of(subject: str, _: Payload | None) -> Fate:
    return Fate.ERASED if subject.startswith("ev.gone.") else Fate.KEPT


async def erase(bus: Bus, progress: Callable[[int], object] = lambda _: None) -> None:
    eraser = Eraser(bus.objects, fate_of, "test", progress)
    await eraser.survey()
    await eraser.erase()
    await erase_dead_letters(bus.connection)


async def test_an_erasure_that_is_interrupted_at_each_step_keeps_only_what_others_need(tmp_path: Path) -> None:
    secret, neighbour, shared, nested = (os.urandom(64) for _ in range(4))
    async with started(tmp_path) as bus:
        digests = [hashlib.sha256(part).hexdigest() for part in (secret, neighbour)]
        secret_ref, neighbour_ref = await bus.objects.put_parts([secret, neighbour], digests=digests)
        shared_ref, nested_ref = await bus.objects.put(shared), await bus.objects.put(nested * 20_000)
        document = await bus.objects.put(nested_ref.model_dump_json().encode(), media_type=JSON_TYPE)
        await bus.publish_many(update("gone", *each) for each in enumerate((secret_ref, shared_ref, document)))
        await bus.publish_many(update("kept", *each) for each in enumerate((neighbour_ref, shared_ref)))
        await bus.send_to_dlq(await bus.newest("ev.gone.>"), "failed", by="evaluator")

        def interrupt(_: int) -> None:
            raise InterruptedError

        for _ in range(6):
            with pytest.raises(InterruptedError):
                await erase(bus, interrupt)
        await erase(bus, interrupt)
        assert not [each for each in (secret, nested, b"engine of gone") if each in on_disk(tmp_path)]
    async with started(tmp_path) as bus:
        assert not [ref async for ref in bus.delete_expired_objects(0)]
        assert await bus.objects.get_all([neighbour_ref, shared_ref]) == [neighbour, shared]
        assert await bus.dead_letters() == []


async def test_a_kept_event_can_lose_one_of_its_objects(tmp_path: Path) -> None:
    async with started(tmp_path) as bus:
        kept, lost = await bus.objects.put_all([b"kept", secret := os.urandom(64)])
        await bus.publish(update("kept", 1, kept).model_copy(update={"state": lost}))
        eraser = Eraser(bus.objects, fate_of, "test", lambda _: None, released_by=lambda _: [lost.sha256])
        await eraser.survey()
        await eraser.erase()
        assert await bus.objects.get(kept) == b"kept"
        assert secret not in on_disk(tmp_path)


async def test_an_event_stream_that_forbids_deletions_is_reported(tmp_path: Path) -> None:
    async with started(tmp_path) as bus:
        config = (await bus.connection.stream_info(EVENT_STREAM)).config
        await bus.connection.js.update_stream(replace(config, deny_delete=True))
        with pytest.raises(ErasureRefusedError):
            await check_erasable(bus.connection)


async def test_readers_tell_erased_events_from_lost_ones(tmp_path: Path) -> None:
    async with started(tmp_path) as bus:
        runs = ("kept", "gone", "lost", "gone", "kept")
        await bus.publish_many(RoundStarted(run=run, round=number) for number, run in enumerate(runs))
        await erase(bus)
        await bus.connection.js.delete_msg(EVENT_STREAM, 3)
    for subjects in (EVENTS, "ev.kept.>"):
        async with started(tmp_path) as bus:
            assert [stored.sequence async for stored in stored_events(bus, subjects)] == [1, 5]
            assert bus.unreadable == (3,)


async def test_garbage_collection_leaves_no_summary_on_the_disk(tmp_path: Path) -> None:
    async with started(tmp_path) as bus:
        await bus.objects.put(b'{"patients": 4711}', media_type=JSON_TYPE)
        await bus.publish(update("kept", 1, await bus.objects.put(b"keeps the broker's file")))
        assert len([ref async for ref in bus.delete_expired_objects(0)]) == 1
        assert b"patients" not in on_disk(tmp_path)
