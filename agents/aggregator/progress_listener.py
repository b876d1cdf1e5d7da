"""Find out whether any client of a run makes progress. The aggregator extends a round's deadline while one does."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from fedbus.agents.core.schemas.events import Progress
from fedbus.bus.client import Bus


class ProgressListener:
    """Waits for the next progress of a run.

    A hundred clients report their progress some hundred times a second. So the listener subscribes only for the runs
    that were passed to ``wait_for``, and ends each subscription as soon as its first message arrives.

    Args:
        on_progress: called with the name of a run after a client of the run has reported progress.
    """

    def __init__(self, bus: Bus, on_progress: Callable[[str], object]) -> None:
        self._bus = bus
        self._on_progress = on_progress
        self._wanted: set[str] = set()
        """The runs whose next progress is awaited."""
        self._changed = asyncio.Event()
        self._waiting: dict[str, asyncio.Task[None]] = {}
        """The task that holds the subscription, for each wanted run that ``serve`` has seen."""

    def wait_for(self, run: str) -> None:
        """Call ``on_progress`` once, as soon as a client of the run reports progress."""
        self._wanted.add(run)
        self._changed.set()

    def forget(self, run: str) -> None:
        """Stop waiting for the progress of a run that has ended."""
        self._wanted.discard(run)
        if (waiting := self._waiting.pop(run, None)) is not None:
            waiting.cancel()

    async def serve(self) -> None:
        """Start a subscription for each wanted run, until cancelled. ``wait_for`` works only while this runs."""
        async with asyncio.TaskGroup() as group:
            while True:
                await self._changed.wait()
                self._changed.clear()
                for run in self._wanted - self._waiting.keys():
                    self._waiting[run] = group.create_task(self._wait_for(run))

    async def _wait_for(self, run: str) -> None:
        async with self._bus.subscribe_live(Progress, run=run) as messages:
            await anext(messages)
        self._wanted.discard(run)
        self._waiting.pop(run, None)
        self._on_progress(run)
