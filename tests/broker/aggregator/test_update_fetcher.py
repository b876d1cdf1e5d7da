"""Updates are fetched in order and in limited batches, until the caller stops."""

from __future__ import annotations

import asyncio
from contextlib import aclosing

import pytest

from fedbus.agents.aggregator.update_fetcher import MAX_BATCH_BYTES, MAX_BATCH_UPDATES, batches, fetch_in_order
from fedbus.agents.core.rounds.submissions import PendingUpdate
from fedbus.bus.client import Bus
from fedbus.bus.errors import FedbusError, ObjectMissingError
from fedbus.bus.schemas.values import Ref
from tests.support.builders import ref_of, submitted


def pending_update(sequence: int, update: Ref) -> PendingUpdate:
    return PendingUpdate(sequence, submitted(f"u{sequence}").model_copy(update={"update": update}))


def updates_of_sizes(*sizes: int) -> list[PendingUpdate]:
    some = ref_of(b"")
    return [pending_update(at, some.model_copy(update={"size": size})) for at, size in enumerate(sizes)]


@pytest.mark.parametrize(
    ("sizes", "expected"),
    [
        ((), []),
        ((1,) * MAX_BATCH_UPDATES, [MAX_BATCH_UPDATES]),
        ((1,) * (MAX_BATCH_UPDATES + 1), [MAX_BATCH_UPDATES, 1]),
        ((MAX_BATCH_BYTES - 1, 1, 1), [2, 1]),
        ((MAX_BATCH_BYTES + 1, MAX_BATCH_BYTES + 1, 1), [1, 1, 1]),
    ],
)
def test_a_batch_is_limited_in_number_and_size(sizes: tuple[int, ...], expected: list[int]) -> None:
    found = list(batches(updates_of_sizes(*sizes)))
    assert [len(batch) for batch in found] == expected
    assert [pending for batch in found for pending in batch] == updates_of_sizes(*sizes)


async def test_updates_of_all_sizes_come_in_order_and_a_missing_one_as_an_error(bus: Bus) -> None:
    bodies = [b"small", b"l" * (MAX_BATCH_BYTES + 1), b"other", b"L" * (MAX_BATCH_BYTES + 2), b"last"]
    updates = [await bus.objects.put(body) for body in bodies]
    updates.insert(2, ref_of(b"never put"))
    seen: list[bytes | str] = []
    async for batch in fetch_in_order(bus.objects, [pending_update(at, update) for at, update in enumerate(updates)]):
        seen.extend(data.code if isinstance(data, FedbusError) else bytes(data) for _, data in batch)
    assert seen == [*bodies[:2], ObjectMissingError.code, *bodies[2:]]


async def test_a_used_batch_is_freed_and_no_download_outlives_the_caller(bus: Bus) -> None:
    updates = [await bus.objects.put(bytes([at]) * (MAX_BATCH_BYTES + 1)) for at in range(4)]
    pending = [pending_update(at, update) for at, update in enumerate(updates)]
    async with aclosing(fetch_in_order(bus.objects, pending)) as fetched:
        first = await anext(fetched)
        (second,) = await anext(fetched)
        assert not first
        assert second.pending.sequence == 1
        assert running_downloads() <= 1
    assert running_downloads() == 0


def running_downloads() -> int:
    return sum("_Download" in repr(task.get_coro()) for task in asyncio.all_tasks())
