"""Readers of the event log in memory, beyond the contract that the broker shares."""

from __future__ import annotations

import asyncio
from datetime import UTC, datetime

from hypothesis import given, settings
from hypothesis import strategies as st

from fedbus.agents.core.schemas.events import RoundFailed
from fedbus.bus.interface import CaughtUp
from fedbus.bus.memory.bus import MemoryBus, pattern_of
from fedbus.bus.memory.log import EventLog
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.subjects import EVENTS, matches

TOKENS = st.lists(st.sampled_from(["a", "b", "a-b", "1_c"]), min_size=1, max_size=5).map(".".join)
FILTERS = st.tuples(st.lists(st.sampled_from(["a", "b", "a-b", "*"]), min_size=1, max_size=4), st.booleans()).map(
    lambda parts: ".".join([*parts[0], *([">"] if parts[1] else [])])
)


@settings(max_examples=50)
@given(st.lists(FILTERS, min_size=1, max_size=3), TOKENS)
def test_filters_match_by_the_rules_of_nats(filters: list[str], subject: str) -> None:
    expected = any(matches(filter_, subject) for filter_ in filters)
    assert (pattern_of(filters).fullmatch(subject) is not None) == expected


def failed(number: int) -> RoundFailed:
    return RoundFailed(run="run", round=number, reason="why")


async def read_to(bus: MemoryBus, last: int) -> list[int]:
    """Return the rounds of all events up to that of round ``last``."""
    found: list[int] = []
    async with asyncio.timeout(10), bus.follow(EVENTS) as items:
        async for item in items:
            if isinstance(item, Stored) and isinstance(item.event.data, RoundFailed):
                found.append(item.event.data.round)
                if found[-1] == last:
                    break
    return found


async def test_a_reader_gets_events_that_another_thread_appends_to_the_log() -> None:
    bus = MemoryBus(EventLog(lambda: datetime.now(UTC)), MemoryObjects())

    def simulate() -> None:
        for number in range(5_000):
            bus.log.append(failed(number))

    reading = asyncio.create_task(read_to(bus, 4_999))
    await asyncio.to_thread(simulate)
    assert await reading == list(range(5_000))
    assert bus.log.watchers == []


async def test_events_that_the_log_does_not_keep_have_a_sequence_and_no_reader() -> None:
    def keeps(data: Payload) -> bool:
        return isinstance(data, RoundFailed) and data.round % 2 == 0

    bus = MemoryBus(EventLog(lambda: datetime.now(UTC), keeps), MemoryObjects())
    results = await bus.publish_many(map(failed, range(6)))
    assert [(result.sequence, result.created) for result in results] == [(number, True) for number in range(1, 7)]
    async with bus.follow(EVENTS, after=1, live=False) as items:
        found = [item async for item in items]
    assert [item.sequence for item in found if isinstance(item, Stored)] == [3, 5]
    assert found[-1] == CaughtUp(5)
