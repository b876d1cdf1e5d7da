import asyncio
import itertools
from collections.abc import Awaitable, Callable

import pytest
from nats.js import JetStreamContext
from nats.js.errors import APIError

from fedbus.agents.core.schemas.events import ImagesLabelled, RoundClosed, RoundStarted
from fedbus.bus.broker.server import EmbeddedServer
from fedbus.bus.broker.topology import STREAMS, ensure_topology
from fedbus.bus.client import Bus, Published
from fedbus.bus.errors import ConflictingEventError, MalformedEventError
from fedbus.bus.schemas.envelope import MAX_EVENT_BYTES, new_event
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.subjects import event_subject
from fedbus.bus.schemas.values import Ref
from tests.broker.bus.conftest import failed

Publish = Callable[[Payload], Awaitable[Published]]


@pytest.fixture(params=["alone", "among others"])
def publish(request: pytest.FixtureRequest, bus: Bus, unique_run: str) -> Publish:
    """Both ways to publish, because the same rules apply to one event and to many."""
    others = itertools.count(1000)

    async def among_others(data: Payload) -> Published:
        around = [failed(unique_run, next(others)) for _ in range(2)]
        return (await bus.publish_many([around[0], data, around[1]]))[1]

    return bus.publish if request.param == "alone" else among_others


async def test_an_event_is_created_once_and_an_equal_one_is_recognised(
    bus: Bus, unique_run: str, publish: Publish
) -> None:
    first = await publish(failed(unique_run))
    again = await publish(failed(unique_run))
    assert first.created
    assert not again.created
    assert (again.sequence, again.event.id) == (first.sequence, first.event.id)
    assert bus.statistics().repeated == 1


async def test_second_round_closed_event_is_refused_by_the_broker(
    raw: JetStreamContext, unique_run: str, publish: Publish
) -> None:
    closed = RoundClosed(run=unique_run, round=1, reason="quorum", accepted=1, missing=0, rejected=0, through=1)
    await publish(closed)
    with pytest.raises(ConflictingEventError) as caught:
        await publish(closed.model_copy(update={"accepted": 2}))
    assert caught.value.code == "conflicting_event"
    with pytest.raises(APIError) as refused:
        await raw.publish(event_subject(closed), b"{}", headers={"Nats-Expected-Last-Subject-Sequence": "0"})
    assert refused.value.err_code == 10071


async def test_of_two_publishers_at_the_same_time_one_wins_and_both_know_the_winner(
    bus: Bus, nats: EmbeddedServer, unique_run: str
) -> None:
    async with Bus.connect(nats.settings, name="other", wait_s=10) as other:
        results = await asyncio.gather(
            *[publisher.publish(failed(unique_run, r)) for r in range(20) for publisher in (bus, other)]
        )
    for mine, theirs in zip(results[::2], results[1::2], strict=True):
        assert mine.created != theirs.created
        assert mine.event.id == theirs.event.id


async def test_a_malformed_event_is_superseded(
    bus: Bus, raw: JetStreamContext, unique_run: str, publish: Publish
) -> None:
    data = failed(unique_run)
    bad = await raw.publish(event_subject(data), b"not an event")
    assert await bus.find(event_subject(data)) is None
    published = await publish(data)
    assert published.created
    assert published.sequence > bad.seq
    found = await bus.find(event_subject(data))
    assert found is not None
    assert found.event.data == data


async def test_a_malformed_message_does_not_hide_an_earlier_event(
    bus: Bus, raw: JetStreamContext, unique_run: str, publish: Publish
) -> None:
    first = await publish(failed(unique_run))
    for _ in range(3):
        await raw.publish(event_subject(failed(unique_run)), b"nonsense")
    found = await bus.find(event_subject(failed(unique_run)))
    assert found is not None
    assert (found.sequence, found.event.data) == (first.sequence, failed(unique_run))
    again = await publish(failed(unique_run))
    assert (again.created, again.sequence) == (False, first.sequence)
    with pytest.raises(ConflictingEventError):
        await publish(failed(unique_run).model_copy(update={"reason": "something else"}))


async def test_the_first_of_several_events_on_a_subject_counts(
    bus: Bus, raw: JetStreamContext, unique_run: str, publish: Publish
) -> None:
    """A subject is write-once only if publishers send the header for that. Without it, a second event is written."""
    subject = event_subject(failed(unique_run))
    await raw.publish(subject, b"nonsense")
    first = await publish(failed(unique_run))
    second = failed(unique_run).model_copy(update={"reason": "second"})
    await raw.publish(subject, new_event(second, source="plain").to_json())
    found = await bus.find(subject)
    assert found is not None
    assert (found.sequence, found.event.data) == (first.sequence, failed(unique_run))
    assert (await publish(failed(unique_run))).sequence == first.sequence
    with pytest.raises(ConflictingEventError):
        await publish(second)


async def test_an_event_on_the_wrong_subject_does_not_count(
    raw: JetStreamContext, unique_run: str, publish: Publish
) -> None:
    data = failed(unique_run, 1)
    await raw.publish(event_subject(data), new_event(failed(unique_run, 2), source="test").to_json())
    assert (await publish(data)).created


async def test_many_events_keep_their_order_and_a_conflict_is_raised_after_the_others_are_written(
    bus: Bus, unique_run: str
) -> None:
    await bus.publish(failed(unique_run, 3, "something else"))
    equal = await bus.publish(failed(unique_run, 5))
    with pytest.raises(ConflictingEventError, match=r"failed\.3"):
        await bus.publish_many(failed(unique_run, number) for number in range(300))
    results = await bus.publish_many(failed(unique_run, number) for number in range(300) if number != 3)
    assert not any(result.created for result in results)
    assert results[4].sequence == equal.sequence
    others = [result.sequence for result in results if result.sequence != equal.sequence]
    assert others == sorted(others)


async def test_an_event_stores_its_cause_and_a_round_is_one_trace(bus: Bus, unique_run: str) -> None:
    cause = (await bus.publish(RoundStarted(run=unique_run, round=1))).event
    effects = [(await bus.publish(failed(unique_run, number), cause=cause)).event for number in (1, 2)]
    assert {effect.causationid for effect in effects} == {cause.id}
    traces, spans = zip(*(str(event.traceparent).split("-")[1:3] for event in (cause, *effects)), strict=True)
    assert traces[0] == traces[1] != traces[2]
    assert len(set(spans)) == 3


async def test_an_event_that_is_too_large_is_refused_before_it_is_sent(unique_run: str, publish: Publish) -> None:
    ref = Ref(name=f"sha256-{'0' * 64}", size=0, sha256="0" * 64)
    labels = ImagesLabelled(run=unique_run, user="u", shard=ref, labels=(10**70,) * 5_000, provider="truth")
    with pytest.raises(MalformedEventError, match="bytes long"):
        await publish(labels)


async def test_setting_up_the_streams_again_repairs_their_settings(bus: Bus, raw: JetStreamContext) -> None:
    info = await raw.stream_info("DLQ")
    await raw.update_stream(info.config.evolve(max_msgs=17))
    await ensure_topology(raw)
    await ensure_topology(raw)
    for wanted in STREAMS:
        assert wanted.name is not None
        found = (await raw.stream_info(wanted.name)).config
        assert (found.max_msgs, found.subjects) == (wanted.max_msgs or -1, wanted.subjects)
    events = (await raw.stream_info("EVENTS")).config
    assert (events.deny_delete, events.deny_purge, events.max_msg_size) == (False, True, MAX_EVENT_BYTES)


async def test_events_cannot_be_purged(bus: Bus, raw: JetStreamContext, unique_run: str) -> None:
    await bus.publish(failed(unique_run))
    with pytest.raises(APIError):
        await raw.purge_stream("EVENTS", subject=f"ev.{unique_run}.>")
