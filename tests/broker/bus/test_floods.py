"""The dead-letter queue is limited, in total and per sender, and its counts are correct after a flood."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import Any

import pytest

from fedbus.agents.core.schemas.events import RoundStarted
from fedbus.bus.broker.server import EmbeddedServer
from fedbus.bus.broker.stream_contents import stream_state
from fedbus.bus.broker.topology import MAX_DEAD_LETTER_BYTES, MAX_DEAD_LETTERS, NEWEST_DEAD_LETTERS
from fedbus.bus.client import Bus, CaughtUp
from fedbus.bus.schemas.subjects import DLQ_STREAM, EVENTS, flood_subject, sender_of
from fedbus.bus.stream.dead_letter_index import count_open
from fedbus.bus.stream.dead_letters import COUNT, MAX_BODY_BYTES, MAX_OWN_SUBJECTS, REASON, SEQUENCE, SUBJECT

REST = 20
FLOOD = MAX_OWN_SUBJECTS + REST + NEWEST_DEAD_LETTERS


async def read_all(bus: Bus) -> int:
    async with bus.follow(EVENTS, live=False) as items:
        return len([item async for item in items if not isinstance(item, CaughtUp)])


async def test_of_a_flood_the_first_and_the_newest_are_kept_and_the_others_counted(
    empty_broker: EmbeddedServer,
) -> None:
    async with (
        Bus.connect(empty_broker.settings, name="one") as one,
        Bus.connect(empty_broker.settings, name="two") as two,
    ):
        js = one.connection.js
        await asyncio.gather(
            *(
                js.publish(f"ev.shop.round.started.{n}", b"{" * MAX_BODY_BYTES + b"x", timeout=30)
                for n in range(1, FLOOD + 1)
            )
        )
        honest = await js.publish("ev.shop.task.assigned.1.u0", b"not yet known")
        await one.publish(RoundStarted(run="quiet", round=1))
        # Two agents read at the same time. Then one reads twice after a restart.
        assert await asyncio.gather(read_all(one), read_all(two)) == [1, 1]
        async with Bus.connect(empty_broker.settings, name="again") as again:
            assert await read_all(again) == 1
            assert await read_all(again) == 1
        dead_letters = await one.dead_letters()
        flood = [dead_letter for dead_letter in dead_letters if sender_of(dead_letter.subject) == "round-started"]
        assert [dead_letter.sequence for dead_letter in flood] == [
            *range(1, MAX_OWN_SUBJECTS + 1),
            *range(FLOOD - NEWEST_DEAD_LETTERS + 1, FLOOD + 1),
        ]
        assert [dead_letter.unkept for dead_letter in flood if dead_letter.unkept] == [REST]
        assert {len(dead_letter.body) for dead_letter in flood} == {MAX_BODY_BYTES}
        assert [dead_letter.sequence for dead_letter in dead_letters if dead_letter not in flood] == [honest.seq]
        subjects = (await stream_state(one.connection, DLQ_STREAM, ">")).subjects
        assert await count_open(one.connection, subjects) == len(dead_letters)
        assert sum(subjects.values()) == len(dead_letters)


async def test_dead_letters_are_read_a_thousand_with_a_request_and_the_stream_takes_no_more_than_it_may(
    empty_broker: EmbeddedServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    full, more = 1_100, 5
    async with Bus.connect(empty_broker.settings, name="one") as bus:
        js = bus.connection.js
        config = (await js.stream_info(DLQ_STREAM)).config
        assert (config.max_msgs, config.max_bytes) == (MAX_DEAD_LETTERS, MAX_DEAD_LETTER_BYTES)
        await js.update_stream(replace(config, max_msgs=full))
        await asyncio.gather(
            *(
                js.publish(f"dlq.given_up.labeller.{n}", b"x" * 1_000, headers={REASON: "no"}, timeout=30)
                for n in range(1, full + more + 1)
            )
        )
        requests: list[str] = []
        publish = bus.connection.nc.publish

        async def counted(subject: str, *arguments: Any, **options: Any) -> None:
            requests.append(subject)
            await publish(subject, *arguments, **options)

        monkeypatch.setattr(bus.connection.nc, "publish", counted)
        dead_letters = await bus.dead_letters()
        assert sorted(dead_letter.sequence for dead_letter in dead_letters) == list(range(more + 1, full + more + 1))
        # Two batches, and a request that shows that there are no more.
        assert len(requests) <= 3, requests


async def test_of_a_full_stream_of_letters_only_those_are_read_that_are_listed(empty_broker: EmbeddedServer) -> None:
    first, newest, full = 20, 80, 1_500
    async with Bus.connect(empty_broker.settings, name="one") as bus:
        js = bus.connection.js
        for n in range(1, full + 1):
            await js.publish_async(f"dlq.given_up.labeller.{n}", b"x" * 1_000, headers={REASON: "no"})
        await js.publish_async_completed()
        # The first was handled, a retry of the second was requested, and the third failed again.
        await js.publish("dlq.handled.labeller.1", b"")
        await js.publish("dlq.retry.labeller.2", b'{"letter": 2}')
        await js.publish("dlq.given_up.labeller.3", b"again")
        before = dict(bus.connection.nc.stats)
        dead_letters, count = await bus.list_dead_letters(first, newest)
        after = bus.connection.nc.stats
        assert count == full - 1
        assert [dead_letter.sequence for dead_letter in dead_letters] == [
            2,
            *range(4, 4 + first - 1),
            *range(full - newest + 2, full + 1),
            3,
        ]
        assert [dead_letter.sequence for dead_letter in dead_letters if dead_letter.retry_at] == [2]
        # The stream's state, a range at each end, whether there are more, and three later records.
        assert after["out_msgs"] - before["out_msgs"] <= 10
        assert after["in_msgs"] - before["in_msgs"] <= 2 * (first + newest) + 20
        # If the ranges meet, the result is the complete list.
        everything = await bus.dead_letters()
        assert await bus.list_dead_letters(full, full) == (everything, full - 1)
        assert dead_letters == [*everything[:first], *everything[-newest:]]


async def test_a_letter_that_claims_a_sequence_to_come_silences_no_later_one(empty_broker: EmbeddedServer) -> None:
    async with Bus.connect(empty_broker.settings, name="one") as bus:
        js = bus.connection.js
        false = {SEQUENCE: str(10**17), COUNT: str(10**17), SUBJECT: "ev.shop.round.started.1"}
        await js.publish(flood_subject("round-started"), b"false", headers=false)
        for n in range(1, MAX_OWN_SUBJECTS + 3):
            await js.publish(f"ev.shop.round.started.{n}", b"{")
        for _ in range(2):
            assert await read_all(bus) == 0
        dead_letters = [dead_letter for dead_letter in await bus.dead_letters() if dead_letter.body != b"false"]
        assert sorted(dead_letter.sequence for dead_letter in dead_letters) == list(range(1, MAX_OWN_SUBJECTS + 3))
        assert not any(dead_letter.unkept for dead_letter in dead_letters)
        assert sum((await stream_state(bus.connection, DLQ_STREAM, ">")).subjects.values()) == MAX_OWN_SUBJECTS + 3
