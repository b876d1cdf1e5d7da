"""Read a round's updates from the object store in batches, and read the next batch while the aggregator adds one.

``pending.update`` is the event that submitted an update, and ``pending.update.update`` is the reference to its bytes.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence

from fedbus.agents.core.rounds.submissions import PendingUpdate
from fedbus.agents.runtime.driver import FetchedUpdate, fetch_update
from fedbus.bus.objects.store import SHORT_BYTES, ObjectStore
from fedbus.bus.process.batches import in_batches
from fedbus.bus.process.tasks import gather_or_cancel

MAX_BATCH_UPDATES = 128
"""Most updates in a batch. Small updates of a batch are read together, which is faster than one by one."""
MAX_BATCH_BYTES = 8 << 20
"""Maximum size of a batch of updates in bytes, to limit memory. A larger update is read alone."""
_BATCHES_AHEAD = 2
"""Batches in memory or on disk at a time: one is added while the next is read."""


def batches(updates: Sequence[PendingUpdate]) -> Iterator[list[PendingUpdate]]:
    """Split the updates, in their order, into batches that are read at once."""
    return in_batches(
        updates, lambda pending: pending.update.update.size, most=MAX_BATCH_UPDATES, most_bytes=MAX_BATCH_BYTES
    )


async def fetch_in_order(
    objects: ObjectStore,
    updates: Sequence[PendingUpdate],
    process: Callable[[Sequence[FetchedUpdate]], Awaitable[bool]],
) -> None:
    """Call ``process`` with one batch after the other until it returns False.

    The bytes of a batch are available only during its call.

    Raises:
        ObjectTimeoutError, BrokerUnavailableError: the broker does not answer.
        any error of ``process``.
    """
    slots = asyncio.Semaphore(_BATCHES_AHEAD)
    ended = False

    async def handle(batch: Sequence[PendingUpdate], previous: asyncio.Event, done: asyncio.Event) -> None:
        nonlocal ended
        async with slots:
            if not ended:
                async with _fetch_batch(objects, batch) as fetched:
                    await previous.wait()
                    if not ended:
                        ended = not await process(fetched)
            done.set()

    # Batches are read at the same time, but each is processed only when the one before it is done.
    previous = asyncio.Event()
    previous.set()
    handlers = []
    for batch in batches(updates):
        done = asyncio.Event()
        handlers.append(handle(batch, previous, done))
        previous = done
    await gather_or_cancel(handlers)


@contextlib.asynccontextmanager
async def _fetch_batch(objects: ObjectStore, batch: Sequence[PendingUpdate]) -> AsyncIterator[Sequence[FetchedUpdate]]:
    """Yield the updates of a batch with their bytes. The files of large ones stay open until the block ends."""
    refs = [pending.update.update for pending in batch]
    if all(ref.size <= SHORT_BYTES for ref in refs):
        # The object store can read many small objects with few requests.
        yield [FetchedUpdate(*pair) for pair in zip(batch, await objects.get_all(refs), strict=True)]
        return
    async with contextlib.AsyncExitStack() as files:
        yield await gather_or_cancel(fetch_update(objects, pending, files) for pending in batch)
