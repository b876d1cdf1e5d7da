"""Read a round's updates from the object store in batches, and read the next batch while the aggregator adds one."""

from __future__ import annotations

import asyncio
import contextlib
from collections import deque
from collections.abc import AsyncGenerator, Iterator, Sequence
from itertools import islice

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
    objects: ObjectStore, updates: Sequence[PendingUpdate]
) -> AsyncGenerator[Sequence[FetchedUpdate]]:
    """Yield one batch after the other. Each is emptied when the next is requested. Use ``contextlib.aclosing``.

    Raises:
        ObjectTimeoutError, BrokerUnavailableError: the broker does not answer.
    """
    unstarted = (_Download(objects, batch) for batch in batches(updates))
    downloads = deque(islice(unstarted, _BATCHES_AHEAD))
    try:
        while downloads:
            await asyncio.wait([downloads[0].task])
            fetched = downloads[0].task.result()
            yield fetched
            # The caller's loop variable would otherwise keep a third batch in memory.
            fetched.clear()
            await downloads.popleft().files.aclose()
            downloads.extend(islice(unstarted, 1))
    finally:
        for download in downloads:
            download.task.cancel()
        await asyncio.gather(*(download.task for download in downloads), return_exceptions=True)
        for download in downloads:
            await download.files.aclose()


class _Download:
    """A ``task`` that reads one batch, and the open ``files`` of its large updates."""

    def __init__(self, objects: ObjectStore, batch: Sequence[PendingUpdate]) -> None:
        self.files = contextlib.AsyncExitStack()
        self.task = asyncio.create_task(self._read(objects, batch))

    async def _read(self, objects: ObjectStore, batch: Sequence[PendingUpdate]) -> list[FetchedUpdate]:
        refs = [pending.update.update for pending in batch]
        if all(ref.size <= SHORT_BYTES for ref in refs):
            return [FetchedUpdate(*pair) for pair in zip(batch, await objects.get_all(refs), strict=True)]
        return await gather_or_cancel(fetch_update(objects, pending, self.files) for pending in batch)
