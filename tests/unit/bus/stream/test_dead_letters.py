"""Which dead letters are written, and which of them are still open."""

from __future__ import annotations

import copy
import json
from datetime import timedelta

import pytest

from fedbus.bus.broker.direct_get import REPLY_HEADER
from fedbus.bus.schemas.subjects import DLQ_STREAM, EVENT_STREAM, NO_CONSUMER
from fedbus.bus.stream import dead_letters
from fedbus.bus.stream.dead_letter_index import list_dead_letters, read_dead_letters
from fedbus.bus.stream.dead_letters import COUNT, MAX_BODY_BYTES, SEQUENCE, send_to_dlq
from tests.support.builders import START
from tests.unit.bus.stream.conftest import Streams

STARTS, ENDS = "ev.a.run.started", "ev.a.run.finished"


@pytest.mark.parametrize(
    ("subjects", "expected"),
    [
        ("given_up.a.7 given_up.b.7 handled.a.7 handled.b.8", [(7, "b", None)]),
        ("given_up.a.7 retry.a.7 retry.b.7", [(7, "a", 2)]),
        ("given_up.a.7 retry.a.7 given_up.a.8 given_up.a.7", [(8, "a", None), (7, "a", None)]),
        ("7 handled.a.7", [(7, "", None)]),
        ("7 retry.a.7 retry.b.7 handled.a.7", [(7, "", 3)]),
        ("7 retry.a.7 retry.b.7 handled.a.7 handled.b.7", []),
        (f"7 given_up.a.7 handled.{NO_CONSUMER}.7", [(7, "a", None)]),
    ],
)
async def test_a_letter_is_open_until_each_consumer_has_handled_its_event(
    streams: Streams, subjects: str, expected: list
) -> None:
    """``expected`` has the event and the consumer of each letter, and the position of a retry that is still pending."""
    for subject in subjects.split():
        streams.add(DLQ_STREAM, f"dlq.{subject}")
    letters = await read_dead_letters(streams)
    assert [(letter.sequence, letter.consumer, letter.retry_at) for letter in letters] == [
        (sequence, consumer, retry and START + timedelta(seconds=retry)) for sequence, consumer, retry in expected
    ]
    assert await list_dead_letters(streams, 2, 2) == (letters, len(letters))


async def test_advisories_are_letters_and_a_reply_of_the_broker_settles_none(streams: Streams) -> None:
    advisory = "$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.EVENTS.a"
    streams.add(DLQ_STREAM, "dlq.given_up.a.7")
    for fields in ({"stream_seq": 7, "consumer": "a"}, {"stream_seq": 8, "consumer": "a"}, {"stream_seq": 9}):
        streams.add(DLQ_STREAM, advisory, json.dumps(fields).encode())
    streams.add(DLQ_STREAM, "dlq.handled.a.7", headers={REPLY_HEADER: "EVENTS"})
    letters = await read_dead_letters(streams)
    assert [(letter.sequence, letter.consumer, letter.dlq_sequence) for letter in letters] == [(7, "a", 1), (8, "a", 3)]
    assert await list_dead_letters(streams, 2, 2) == (letters, 2)


@pytest.mark.parametrize(("first", "newest"), [(1, 2), (3, 1), (4, 4)])
async def test_a_short_list_has_both_ends_of_the_whole_one(streams: Streams, first: int, newest: int) -> None:
    for sequence in range(1, 21):
        streams.add(DLQ_STREAM, f"dlq.given_up.a.{sequence}")
    streams.add(DLQ_STREAM, "dlq.retry.a.6")
    streams.add(DLQ_STREAM, "dlq.given_up.a.5")
    for sequence in (1, 2, 3, 4, 19, 20):
        streams.add(DLQ_STREAM, f"dlq.handled.a.{sequence}")
    letters = await read_dead_letters(streams)
    assert [letter.sequence for letter in letters] == [*range(6, 19), 5]
    assert await list_dead_letters(streams, first, newest) == (letters[:first] + letters[-newest:], 14)


async def test_a_flood_shares_one_subject_and_no_message_gets_two_letters(
    streams: Streams, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(dead_letters, "MAX_OWN_SUBJECTS", 2)
    body = bytes(MAX_BODY_BYTES + 1)
    subjects = [STARTS] * 4 + [ENDS, STARTS]
    for subject in subjects:
        streams.add(EVENT_STREAM, subject, body)
    for is_new in (True, False):
        for sequence, subject in enumerate(subjects[:-1], 1):
            assert await send_to_dlq(streams, sequence, subject, "why", body) == is_new
    # A further connection continues the flood, and the letters of consumers are no part of it.
    assert await send_to_dlq(copy.copy(streams), 6, STARTS, "why", body)
    assert await send_to_dlq(streams, 6, STARTS, "why", body, consumer="a")

    stored = streams.messages[DLQ_STREAM]
    flood = "dlq.newest.run-started"
    assert [message.subject for message in stored] == [
        "dlq.1",
        "dlq.2",
        flood,
        flood,
        "dlq.5",
        flood,
        "dlq.given_up.a.6",
    ]
    # The broker keeps only the newest letters of a flood.
    del stored[2]
    letters = await read_dead_letters(streams)
    assert [(letter.sequence, letter.unkept) for letter in letters] == [(1, 0), (2, 0), (4, 1), (5, 0), (6, 0), (6, 0)]
    assert {(letter.reason, letter.body) for letter in letters} == {("why", body[:-1])}


@pytest.mark.parametrize(("subject", "body"), [(ENDS, b"copied"), (STARTS, b"other"), (None, b"")])
async def test_a_letter_that_copies_no_event_of_its_sender_suppresses_none(
    streams: Streams, subject: str | None, body: bytes
) -> None:
    streams.add(EVENT_STREAM, STARTS, b"malformed")
    if subject:
        streams.add(EVENT_STREAM, subject, body)
    streams.add(DLQ_STREAM, "dlq.newest.run-started", b"copied", {SEQUENCE: "2", COUNT: "50"})
    assert await send_to_dlq(streams, 1, STARTS, "why", b"malformed")
    assert streams.messages[DLQ_STREAM][-1].headers[COUNT] == "1"
