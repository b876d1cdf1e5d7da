"""The contract of ``EventBus``: the bus on a broker and the one in memory behave alike."""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import AsyncIterator, Sequence
from datetime import UTC, datetime
from pathlib import Path

import pytest
import pytest_asyncio

from fedbus.agents.core.schemas.events import ImagesLabelled, RoundFailed
from fedbus.bus.broker.server import EmbeddedServer
from fedbus.bus.client import Bus
from fedbus.bus.errors import ConflictingEventError, MalformedEventError, ObjectCorruptError, ObjectMissingError
from fedbus.bus.interface import CaughtUp, EventBus
from fedbus.bus.memory.bus import MemoryBus
from fedbus.bus.memory.log import EventLog
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.schemas.envelope import MAX_EVENT_BYTES, Stored
from fedbus.bus.schemas.subjects import EVENTS, event_subject, events_of, events_of_type
from fedbus.bus.schemas.values import Ref, RefWithin
from tests.broker.bus.conftest import failed
from tests.conftest import wait_for
from tests.support.builders import ref_of

WAIT_S = 20.0
"""Seconds that a read may take before a test fails."""


@pytest_asyncio.fixture(params=["broker", "memory"])
async def bus(request: pytest.FixtureRequest, nats: EmbeddedServer) -> AsyncIterator[EventBus]:
    """Both implementations, one after the other."""
    if request.param == "memory":
        yield MemoryBus(EventLog(lambda: datetime.now(UTC)), MemoryObjects())
    else:
        async with Bus.connect(nats.settings, name="test", wait_s=10) as connected:
            yield connected


def labelled(run: str, answer: str = "") -> ImagesLabelled:
    """An event on another subject than ``failed``, with as much text as needed."""
    return ImagesLabelled(run=run, user="u", shard=ref_of(b""), labels=(), provider="truth", model=answer or None)


async def read(bus: EventBus, filter: str | Sequence[str], *, after: int = 0) -> list[int | str]:
    """Return the rounds of the ``round.failed`` events that match, and "caught up" in its place."""
    async with asyncio.timeout(WAIT_S), bus.follow(filter, after=after, live=False) as items:
        return [_shown(item) async for item in items]


def _shown(item: Stored | CaughtUp) -> int | str:
    if isinstance(item, CaughtUp):
        return "caught up"
    return item.event.data.round if isinstance(item.event.data, RoundFailed) else item.event.data.TYPE


async def test_an_event_is_written_once(bus: EventBus, unique_run: str) -> None:
    first = await bus.publish(failed(unique_run))
    again = await bus.publish(failed(unique_run))
    assert (first.created, again.created) == (True, False)
    assert (again.sequence, again.event) == (first.sequence, first.event)
    assert await bus.last_sequence() == first.sequence
    found = await bus.find(event_subject(failed(unique_run)))
    assert found is not None
    assert (found.sequence, found.event) == (first.sequence, first.event)


async def test_a_conflict_names_the_sequence_of_the_first_event(bus: EventBus, unique_run: str) -> None:
    first = await bus.publish(failed(unique_run))
    with pytest.raises(ConflictingEventError, match=rf"{unique_run}.* \(sequence {first.sequence}\)"):
        await bus.publish(failed(unique_run).model_copy(update={"reason": "another"}))
    found = await bus.find(event_subject(failed(unique_run)))
    assert found is not None
    assert found.event.data == failed(unique_run)


async def test_of_many_events_all_without_a_conflict_are_written(bus: EventBus, unique_run: str) -> None:
    await bus.publish(failed(unique_run, 2))
    changed = failed(unique_run, 2).model_copy(update={"reason": "another"})
    with pytest.raises(ConflictingEventError):
        await bus.publish_many([failed(unique_run, 1), changed, failed(unique_run, 3)])
    assert await read(bus, events_of(unique_run)) == [2, 1, 3, "caught up"]
    events = [failed(unique_run, 1), changed, failed(unique_run, 4)]
    one, conflict, four = await bus.publish_all([(data, None) for data in events])
    assert isinstance(conflict, ConflictingEventError)
    assert not isinstance(one, ConflictingEventError)
    assert not isinstance(four, ConflictingEventError)
    assert (one.created, four.created) == (False, True)


async def test_an_event_names_its_cause_and_its_run(bus: EventBus, unique_run: str) -> None:
    cause = (await bus.publish(failed(unique_run, 1))).event
    effect = (await bus.publish(failed(unique_run, 2), cause=cause)).event
    assert (cause.causationid, effect.causationid) == (None, cause.id)
    assert (effect.correlationid, effect.subject) == (unique_run, event_subject(failed(unique_run, 2)))
    assert effect.type == "fedbus.round.failed"
    assert effect.traceparent


async def test_a_too_large_event_is_refused_before_any_is_written(bus: EventBus, unique_run: str) -> None:
    largest = ImagesLabelled(run=unique_run, user="u", shard=ref_of(b""), labels=(9_999,) * 50_000, provider="truth")
    last = (await bus.publish(largest)).sequence
    too_large = failed(unique_run, 2).model_copy(update={"reason": "x" * (MAX_EVENT_BYTES - 1024)})
    with pytest.raises(MalformedEventError, match="bytes long, the limit is"):
        await bus.publish_many([failed(unique_run, 1), too_large])
    assert await bus.last_sequence() == last


async def test_events_are_read_in_order_and_by_filter(bus: EventBus, unique_run: str) -> None:
    other = f"{unique_run}-other"
    results = await bus.publish_many(
        [failed(unique_run, 3), labelled(unique_run), failed(other, 9), failed(unique_run, 1)]
    )
    run = events_of(unique_run)
    assert await read(bus, run) == [3, "images.labelled", 1, "caught up"]
    assert await read(bus, run, after=results[0].sequence) == ["images.labelled", 1, "caught up"]
    assert await read(bus, run, after=results[-1].sequence) == ["caught up"]
    assert await read(bus, events_of_type("round.failed", unique_run)) == [3, 1, "caught up"]
    assert await read(bus, event_subject(failed(unique_run, 1))) == [1, "caught up"]
    both = [events_of_type("images.labelled", unique_run), events_of_type("round.failed", other)]
    assert await read(bus, both) == ["images.labelled", 9, "caught up"]
    assert await read(bus, events_of(f"{unique_run}-unknown")) == ["caught up"]
    assert (await read(bus, EVENTS))[-5:] == [3, "images.labelled", 9, 1, "caught up"]


async def test_the_newest_event_is_found_by_filter(bus: EventBus, unique_run: str) -> None:
    await bus.publish_many([failed(unique_run, 3), failed(unique_run, 1), labelled(unique_run)])
    newest = await bus.newest(events_of_type("round.failed", unique_run))
    assert newest is not None
    assert newest.event.data == failed(unique_run, 1)
    assert await bus.newest(events_of(f"{unique_run}-unknown")) is None
    assert await bus.find(event_subject(failed(unique_run, 7))) is None


async def test_a_reader_misses_nothing_between_old_and_new_events(bus: EventBus, unique_run: str) -> None:
    await bus.publish_many([failed(unique_run, number) for number in range(1, 21)])

    async def publish_more() -> None:
        for number in range(21, 61):
            await bus.publish(failed(unique_run, number))
            await asyncio.sleep(0)

    found: list[int | str] = []
    async with asyncio.timeout(WAIT_S), bus.follow(events_of(unique_run)) as items:
        publishing = asyncio.create_task(publish_more())
        async for item in items:
            found.append(_shown(item))
            if len(found) == 61:
                break
        await publishing
    assert found.count("caught up") == 1
    assert found.index("caught up") >= 20
    found.remove("caught up")
    assert found == list(range(1, 61))


async def test_a_cancelled_read_loses_no_event(bus: EventBus, unique_run: str) -> None:
    async with asyncio.timeout(WAIT_S), bus.follow(events_of(unique_run)) as items:
        assert isinstance(await anext(items), CaughtUp)
        waiting = asyncio.ensure_future(anext(items))
        await asyncio.sleep(0)
        waiting.cancel()
        await asyncio.wait([waiting])
        await bus.publish(failed(unique_run, 1))
        assert _shown(await anext(items)) == 1


async def test_each_of_several_readers_gets_new_events(bus: EventBus, unique_run: str) -> None:
    caught_up = 0

    async def next_event() -> int | str:
        nonlocal caught_up
        async with bus.follow(events_of(unique_run)) as items:
            async for item in items:
                if isinstance(item, Stored):
                    return _shown(item)
                caught_up += 1
        raise AssertionError("a live reader has ended")

    async with asyncio.timeout(WAIT_S):
        readers = [asyncio.create_task(next_event()) for _ in range(3)]
        await wait_for(lambda: caught_up == 3)
        await bus.publish(failed(unique_run, 5))
        assert await asyncio.gather(*readers) == [5, 5, 5]


async def test_objects_are_found_by_their_digest(bus: EventBus, unique_run: str, tmp_path: Path) -> None:
    data = f"data of {unique_run}".encode()
    digest = hashlib.sha256(data).hexdigest()
    ref = await bus.objects.put(memoryview(data), media_type="text/plain", sha256=digest)
    assert ref == Ref(name=f"sha256-{digest}", size=len(data), sha256=digest, media_type="text/plain")
    assert await bus.objects.info(ref.name) == ref
    assert await bus.objects.get(ref) == await bus.objects.get(digest) == data
    async with bus.objects.local(ref) as content:
        assert bytes(content) == data
    await bus.objects.expect(ref)
    await bus.objects.check(ref)
    await bus.objects.fetch_to(ref, tmp_path / "file")
    assert (tmp_path / "file").read_bytes() == data
    again = await bus.objects.put_file(tmp_path / "file", "application/x-other")
    assert again.name == ref.name
    assert await bus.objects.info(ref.name) == ref, "the first media type counts"


async def test_many_objects_are_stored_and_read_together(bus: EventBus, unique_run: str) -> None:
    contents = [f"{unique_run} {index // 2}".encode() for index in range(20)]
    refs = await bus.objects.put_all(contents, media_type="x/y")
    assert [ref.sha256 for ref in refs] == [hashlib.sha256(data).hexdigest() for data in contents]
    missing = ref_of(f"{unique_run} was never stored".encode())
    *found, error = await bus.objects.get_all([*refs, missing])
    assert found == contents
    assert isinstance(error, ObjectMissingError)


async def test_a_reference_can_name_a_part_of_an_object(bus: EventBus, unique_run: str) -> None:
    whole = await bus.objects.put(f"{unique_run}:one,two".encode())
    part = RefWithin(
        name=whole.name, size=3, sha256=hashlib.sha256(b"one").hexdigest(), offset=whole.size - len("one,two")
    )
    assert await bus.objects.get(part) == b"one"
    assert await bus.objects.get_all([part]) == [b"one"]
    with pytest.raises(ObjectCorruptError):
        await bus.objects.get(part.model_copy(update={"offset": part.offset + 4}))


async def test_missing_and_different_objects_are_errors(bus: EventBus, unique_run: str, tmp_path: Path) -> None:
    missing = ref_of(f"{unique_run} was never stored".encode())
    with pytest.raises(ObjectMissingError):
        await bus.objects.get(missing)
    with pytest.raises(ObjectMissingError):
        await bus.objects.get(missing.sha256)
    with pytest.raises(ObjectMissingError):
        await bus.objects.expect(missing)
    with pytest.raises(ObjectMissingError):
        await bus.objects.fetch_to(missing, tmp_path / "file")
    assert await bus.objects.info(missing.name) is None
    with pytest.raises(ObjectCorruptError, match="do not have the digest"):
        await bus.objects.put(f"{unique_run} other".encode(), sha256=missing.sha256)
    assert await bus.objects.info(ref_of(f"{unique_run} other".encode()).name) is None
    ref = await bus.objects.put(unique_run.encode())
    for check in (bus.objects.get, bus.objects.expect, bus.objects.check):
        with pytest.raises(ObjectCorruptError):
            await check(ref.model_copy(update={"size": ref.size + 1}))
    assert list(tmp_path.iterdir()) == []
