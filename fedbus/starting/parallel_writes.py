"""Limit how many writes to the object store the start of a run makes at a time."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence

from fedbus.bus.process.tasks import gather_or_cancel

_PARALLEL_WRITES = 16
"""Most items in progress at a time. An item stores the examples of a group of users, or the images of one user after a
simulated backdoor attack has marked them."""


async def in_parallel[T, R](work: Callable[[T], Awaitable[R]], items: Sequence[T]) -> list[R]:
    """Return the results of ``work`` in the order of ``items``. If one call fails, the others are cancelled."""
    slots = asyncio.Semaphore(_PARALLEL_WRITES)

    async def run(item: T) -> R:
        async with slots:
            return await work(item)

    return await gather_or_cancel(map(run, items))
