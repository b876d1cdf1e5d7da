"""Do the slow work of a site's run in a thread, so that the site goes on answering the coordinator."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable

from fedbus.bus.process.tasks import background

REMIND_EVERY_S = 60.0
"""Seconds after which the site logs that a step is still running. The interval then doubles."""
log = logging.getLogger(__name__)


class RunWorker:
    """Does one step at a time.

    Args:
        check: raises an error once the site has left the run.
    """

    def __init__(self, run: str, check: Callable[[], None]) -> None:
        self._run = run
        self._check = check
        self._busy = asyncio.Lock()

    async def do[T](self, step: str, work: Callable[[], T]) -> T:
        """Return the result of some work. The log names ``step`` if it takes minutes."""
        async with self._busy, background(self._remind(step)):
            self._check()
            return await asyncio.to_thread(work)

    async def _remind(self, step: str) -> None:
        began = time.monotonic()
        while True:
            await asyncio.sleep(max(REMIND_EVERY_S, time.monotonic() - began))
            log.info("%s: %s has taken %.0f min so far", self._run, step, (time.monotonic() - began) / 60)
