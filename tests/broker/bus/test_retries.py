"""Dead letters can be retried, and no event is lost if a worker dies between two steps of that."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import sys
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from nats.js import JetStreamContext

from fedbus.agents.core.schemas.events import RoundStarted
from fedbus.bus.broker.server import EmbeddedServer, embedded_server
from fedbus.bus.broker.stream_contents import stream_state
from fedbus.bus.client import Bus
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.envelope import Stored, new_event
from fedbus.bus.schemas.subjects import DLQ_STREAM, event_subject, events_of
from fedbus.bus.stream.dead_letter_index import count_open
from fedbus.bus.stream.dead_letters import DeadLetter
from fedbus.bus.workers.consumer import PullConsumer
from fedbus.bus.workers.retry_requests import DeadLetterMalformedError, DeadLetterUnclaimedError, RetryConsumer
from fedbus.bus.workers.worker import work
from tests.broker.bus.conftest import failed
from tests.broker.commands import run_command
from tests.conftest import wait_for


class FlakyHandler:
    """A handler that fails while it is ``broken``, and records the events that it handled."""

    def __init__(self) -> None:
        self.broken = True
        self.tries = 0
        self.handled: list[int] = []

    async def __call__(self, stored: Stored) -> None:
        self.tries += 1
        if self.broken:
            raise FedbusError("not today")
        self.handled.append(stored.sequence)


@contextlib.asynccontextmanager
async def working(bus: Bus, run: str, handler: FlakyHandler) -> AsyncIterator[PullConsumer]:
    async with bus.pull(run, events_of(run), max_deliver=2, backoff=[0.01], ack_wait_s=5) as consumer:
        task = asyncio.create_task(work(consumer, handler, concurrency=2))
        try:
            yield consumer
        finally:
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)


async def dead_letters_of(bus: Bus, run: str) -> list[DeadLetter]:
    return [
        dead_letter
        for dead_letter in await bus.dead_letters()
        if dead_letter.consumer == run or f".{run}." in dead_letter.subject
    ]


async def wait_for_dead_letter(bus: Bus, run: str) -> DeadLetter:
    """Wait for the run's only dead letter without a pending retry, and return it."""

    async def open_letter() -> DeadLetter | None:
        return next(
            (dead_letter for dead_letter in await dead_letters_of(bus, run) if dead_letter.retry_at is None), None
        )

    found = await wait_for(open_letter)
    assert found is not None
    return found


async def is_settled(bus: Bus, run: str) -> bool:
    return await dead_letters_of(bus, run) == []


async def test_a_letter_is_handled_after_all_and_leaves_the_list_only_then(bus: Bus, unique_run: str) -> None:
    published, handler = await bus.publish(failed(unique_run)), FlakyHandler()
    async with working(bus, unique_run, handler) as consumer:
        dead_letter = await wait_for_dead_letter(bus, unique_run)
        assert (dead_letter.sequence, dead_letter.consumer) == (published.sequence, unique_run)
        assert dead_letter.reason == "FedbusError: not today"
        handler.broken = False
        assert (await bus.retry(dead_letter)).asked == (unique_run,)
        await wait_for(lambda: is_settled(bus, unique_run))
        await wait_for(lambda: _idle(consumer))
    assert handler.handled == [published.sequence]


async def _idle(consumer: PullConsumer) -> bool:
    async with RetryConsumer(consumer).open() as retries:
        return await consumer.pending() == 0 and await retries.pending() == 0


async def test_a_pending_retry_is_shown_and_requested_only_once(
    bus: Bus, raw: JetStreamContext, unique_run: str
) -> None:
    await bus.publish(failed(unique_run))
    handler = FlakyHandler()
    async with working(bus, unique_run, handler):
        dead_letter = await wait_for_dead_letter(bus, unique_run)
    first, second = await bus.retry(dead_letter), await bus.retry(dead_letter)
    assert (first.asked, second.asked, second.asked_before) == ((unique_run,), (), (unique_run,))
    (waiting,) = await dead_letters_of(bus, unique_run)
    assert waiting.retry_at is not None
    handler.broken = False
    async with working(bus, unique_run, handler):
        await wait_for(lambda: is_settled(bus, unique_run))
    assert len(handler.handled) == 1


async def test_an_event_that_fails_again_can_be_retried_again(bus: Bus, unique_run: str) -> None:
    await bus.publish(failed(unique_run))
    handler = FlakyHandler()
    async with working(bus, unique_run, handler):
        first = await wait_for_dead_letter(bus, unique_run)
        await bus.retry(first)
        await wait_for(lambda: handler.tries == 4)
        second = await wait_for_dead_letter(bus, unique_run)
        assert second.dlq_sequence > first.dlq_sequence
        handler.broken = False
        assert (await bus.retry(second)).asked == (unique_run,)
        await wait_for(lambda: is_settled(bus, unique_run))


async def test_a_message_that_is_no_event_stays_until_it_is_removed(
    bus: Bus, raw: JetStreamContext, unique_run: str
) -> None:
    bad = await raw.publish(event_subject(failed(unique_run)), b"\xff")
    handler = FlakyHandler()
    async with working(bus, unique_run, handler):
        dead_letter = await wait_for_dead_letter(bus, unique_run)
        with pytest.raises(DeadLetterMalformedError, match=f"cannot retry {bad.seq}"):
            await bus.retry(dead_letter)
    assert await dead_letters_of(bus, unique_run) == [dead_letter]
    assert handler.tries == 0
    await bus.settle(dead_letter, "sent by mistake")
    assert await dead_letters_of(bus, unique_run) == []


async def test_a_dead_letter_stays_if_its_consumer_accepts_no_retries(bus: Bus, unique_run: str) -> None:
    await bus.publish(failed(unique_run))
    async with bus.pull(unique_run, events_of(unique_run)) as consumer:
        (delivery,) = await consumer.fetch(1, timeout_s=5)
        await delivery.terminate("no")
    dead_letter = await wait_for_dead_letter(bus, unique_run)
    with pytest.raises(DeadLetterUnclaimedError, match="accepts retries"):
        await bus.retry(dead_letter)
    assert await dead_letters_of(bus, unique_run) == [dead_letter]


async def test_an_event_that_was_unknown_to_an_older_version_goes_to_all_its_consumers(
    bus: Bus, raw: JetStreamContext, unique_run: str
) -> None:
    handler = FlakyHandler()
    handler.broken = False
    async with working(bus, unique_run, handler):
        published = await bus.publish(RoundStarted(run=unique_run, round=1))
        await wait_for(lambda: handler.handled == [published.sequence])
        headers = {"Fedbus-Subject": event_subject(published.event.data), "Fedbus-Reason": "unknown type"}
        await raw.publish(f"dlq.{published.sequence}", published.event.to_json(), headers=headers)
        assert (await bus.retry(await wait_for_dead_letter(bus, unique_run))).asked == (unique_run,)
        await wait_for(lambda: is_settled(bus, unique_run))
    assert handler.handled == [published.sequence] * 2


async def test_the_event_of_a_broker_advisory_can_be_retried(bus: Bus, unique_run: str) -> None:
    published, handler = await bus.publish(failed(unique_run)), FlakyHandler()
    handler.broken = False
    async with bus.pull(unique_run, events_of(unique_run), ack_wait_s=0.1, max_deliver=1) as consumer:
        await consumer.fetch(1, timeout_s=5)

        async def advised() -> bool:
            await consumer.fetch(1, timeout_s=0.2)
            return not await is_settled(bus, unique_run)

        await wait_for(advised)
    async with working(bus, unique_run, handler):
        dead_letter = await wait_for_dead_letter(bus, unique_run)
        assert "deliveries" in dead_letter.reason
        await wait_for(lambda: _is_accepted(bus, dead_letter))
        await wait_for(lambda: is_settled(bus, unique_run))
    assert handler.handled == [published.sequence]


@pytest.mark.parametrize(
    ("subject", "body"),
    [
        ("dlq.retry.{run}.soon", b""),
        ("dlq.retry.{run}.999999999999999999", b'{"letter": -1}'),
        ("dlq.retry.{run}.999999999999999998", b"[" * 100_000),
        ("dlq.what.is.this", b'{"stream_seq": Infinity, "consumer": 1}'),
    ],
)
async def test_invalid_messages_in_the_dlq_do_not_stop_workers(
    bus: Bus, raw: JetStreamContext, unique_run: str, subject: str, body: bytes
) -> None:
    handler = FlakyHandler()
    handler.broken = False
    async with working(bus, unique_run, handler) as consumer:
        await raw.publish(subject.format(run=unique_run), body)
        await bus.publish(failed(unique_run))
        await wait_for(lambda: len(handler.handled) == 1)
        await wait_for(lambda: _idle(consumer))
    assert all(
        "no longer in the stream" in dead_letter.reason for dead_letter in await dead_letters_of(bus, unique_run)
    )


async def test_the_count_by_subjects_equals_the_length_of_the_list(bus: Bus) -> None:
    counted = await count_open(bus.connection, (await stream_state(bus.connection, DLQ_STREAM, ">")).subjects)
    assert counted == len(await bus.dead_letters()) > 0


WORKER = """
import asyncio, sys
from pathlib import Path
import fedbus.agents.core.schemas.events
from fedbus.bus.client import Bus
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.subjects import events_of
from fedbus.bus.workers.worker import work

async def handler(stored):
    with open(sys.argv[2], "a") as file:
        file.write(f"{stored.sequence}\\n")
    if not Path(sys.argv[3]).exists():
        raise FedbusError("not today")

async def main():
    run = sys.argv[1]
    async with Bus.connect(name="worker", wait_s=10) as bus:
        async with bus.pull(run, events_of(run), max_deliver=2, backoff=[0.01], ack_wait_s=0.5) as consumer:
            await work(consumer, handler, concurrency=1)

asyncio.run(main())
"""


@contextlib.asynccontextmanager
async def worker(
    nats: EmbeddedServer, run: str, tried: Path, repaired: Path, **variables: str
) -> AsyncIterator[asyncio.subprocess.Process]:
    """Run a worker in a separate process, so that it can be killed in the middle of a step."""
    environment = {**os.environ, "NATS_URL": nats.url, "NATS_TOKEN": nats.token, **variables}
    process = await asyncio.create_subprocess_exec(
        sys.executable, "-c", WORKER, run, str(tried), str(repaired), env=environment, stderr=asyncio.subprocess.DEVNULL
    )
    try:
        yield process
    finally:
        if process.returncode is None:
            process.kill()
        await process.wait()


@pytest.mark.parametrize("point", ["worker.handled_again", "worker.noted"])
async def test_a_worker_that_is_killed_between_two_steps_of_a_retry_loses_nothing(
    nats: EmbeddedServer, bus: Bus, raw: JetStreamContext, tmp_path: Path, unique_run: str, point: str
) -> None:
    published = await bus.publish(failed(unique_run))
    tried, repaired = tmp_path / "tried", tmp_path / "repaired"
    async with worker(nats, unique_run, tried, repaired):
        dead_letter = await wait_for_dead_letter(bus, unique_run)
    repaired.touch()
    await bus.retry(dead_letter)
    async with worker(nats, unique_run, tried, repaired, FEDBUS_CRASH_AT=point) as killed:
        assert await asyncio.wait_for(killed.wait(), 20) == -9
    # Before the record is written, the dead letter is still open. Afterwards only the acknowledgement is missing.
    assert await is_settled(bus, unique_run) == (point == "worker.noted")
    async with worker(nats, unique_run, tried, repaired):
        await wait_for(lambda: is_settled(bus, unique_run))
        await wait_for(lambda: _has_no_requests(raw, unique_run))
    # Two attempts before it was a dead letter, one in the killed worker, and another one if there was no record of it.
    assert len(tried.read_text().split()) == (3 if point == "worker.noted" else 4)
    assert set(tried.read_text().split()) == {str(published.sequence)}


async def _has_no_requests(raw: JetStreamContext, run: str) -> bool:
    info = await raw.consumer_info(DLQ_STREAM, run)
    return (info.num_pending, info.num_ack_pending) == (0, 0)


async def test_a_worker_that_is_killed_while_it_gives_up_leaves_its_letter(
    nats: EmbeddedServer, bus: Bus, tmp_path: Path, unique_run: str
) -> None:
    await bus.publish(failed(unique_run))
    tried, repaired = tmp_path / "tried", tmp_path / "repaired"
    async with worker(nats, unique_run, tried, repaired, FEDBUS_CRASH_AT="worker.buried") as killed:
        assert await asyncio.wait_for(killed.wait(), 20) == -9
    dead_letter = await wait_for_dead_letter(bus, unique_run)
    repaired.touch()
    async with worker(nats, unique_run, tried, repaired):
        await wait_for(lambda: _is_accepted(bus, dead_letter))
        await wait_for(lambda: is_settled(bus, unique_run))


async def _is_accepted(bus: Bus, dead_letter: DeadLetter) -> bool:
    try:
        return bool(await bus.retry(dead_letter))
    except DeadLetterUnclaimedError:
        return False


async def test_an_event_that_kills_its_worker_repeatedly_ends_as_a_dead_letter(
    nats: EmbeddedServer, bus: Bus, raw: JetStreamContext, unique_run: str
) -> None:
    await bus.publish(failed(unique_run))
    handler = FlakyHandler()
    async with working(bus, unique_run, handler):
        dead_letter = await wait_for_dead_letter(bus, unique_run)
    async with (
        bus.pull(unique_run, events_of(unique_run), max_deliver=2, ack_wait_s=0.2) as consumer,
        RetryConsumer(consumer).open() as retries,
    ):
        await bus.retry(dead_letter)
        for attempt in (1, 2):
            (delivery,) = await retries.fetch(1, timeout_s=5)
            assert delivery.attempt == attempt
        assert await retries.fetch(1, timeout_s=1) == []
        assert retries.buried == 1
    assert "ended 2 times" in (await wait_for_dead_letter(bus, unique_run)).reason


@pytest.mark.large
async def test_the_command_retries_one_dead_letter_or_all(tmp_path: Path) -> None:
    handler = FlakyHandler()
    async with (
        embedded_server(tmp_path / "nats") as nats,
        Bus.connect(nats.settings, name="test", wait_s=10) as bus,
        working(bus, "shop", handler),
    ):
        await bus.publish_many(failed("shop", number) for number in (1, 2, 3))
        other = new_event(failed("other"), source="test").to_json()
        await bus.connection.js.publish("ev.shop.round.failed.4", other)
        await wait_for(lambda: _count(bus, 4))
        handler.broken = False
        first = next(dead_letter.sequence for dead_letter in await bus.dead_letters() if dead_letter.consumer == "shop")
        assert await run_command(nats, "dlq", "retry", str(first)) == (0, f"{first} sent to shop again\n")
        await wait_for(lambda: _count(bus, 3))
        code, output = await run_command(nats, "dlq", "retry", "--all")
        assert code == 0
        assert "2 dead letters retried, 1 cannot be retried" in output
        assert "[letter_malformed]" in output
        await wait_for(lambda: _count(bus, 1))
        (stays,) = await bus.dead_letters()
        code, output = await run_command(nats, "dlq", "retry", str(stays.sequence))
        assert (code, "[letter_malformed]" in output) == (1, True)
        code, output = await run_command(nats, "dlq", "retry", "999")
        assert (code, "[letter_unknown]" in output) == (1, True)
        assert (await run_command(nats, "dlq", "retry"))[0] == 2
        assert json.loads(stays.body) == json.loads(other)
        assert (await run_command(nats, "dlq", "remove", str(stays.sequence)))[0] == 0
        assert await _count(bus, 0)
    assert sorted(handler.handled) == [1, 2, 3]


async def _count(bus: Bus, count: int) -> bool:
    return len(await bus.dead_letters()) == count
