"""Let several labellers work on one run: each skips the users that another one has labelled.

The ``images.labelled`` events show which users have labels. Two labellers may still label the same user at once.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import deque
from collections.abc import AsyncIterator, Iterable

from fedbus.agents.core.schemas.events import ImagesLabelled
from fedbus.agents.core.schemas.run_dataset import UserShard
from fedbus.agents.runtime.tasks import background
from fedbus.bus.interface import CaughtUp, EventBus
from fedbus.bus.schemas.subjects import events_of_type


class UnlabelledUsers:
    """A queue of users that skips those in the set ``labelled``, which may grow while the queue is in use."""

    def __init__(self, users: Iterable[UserShard], labelled: set[str]) -> None:
        self._users = deque(users)
        self._labelled = labelled

    def take(self, count: int) -> list[UserShard]:
        """Remove and return up to ``count`` users without labels. An empty list means that none is left."""
        taken: list[UserShard] = []
        while self._users and len(taken) < count:
            user = self._users.popleft()
            if user.user not in self._labelled:
                taken.append(user)
        return taken


@contextlib.asynccontextmanager
async def labelled_users(bus: EventBus, run: str) -> AsyncIterator[set[str]]:
    """Yield the names of the users with labels, as a set that grows with each new event until the block ends."""
    labelled: set[str] = set()
    is_complete = asyncio.Event()

    async def follow() -> None:
        async with bus.follow(events_of_type("images.labelled", run)) as items:
            async for item in items:
                if isinstance(item, CaughtUp):
                    is_complete.set()
                elif isinstance(item.event.data, ImagesLabelled):
                    labelled.add(item.event.data.user)

    async with background(follow()):
        await is_complete.wait()
        yield labelled
