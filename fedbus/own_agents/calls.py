"""Call the function of an own agent, while the event loop goes on with heartbeats and acknowledgements."""

from __future__ import annotations

import asyncio
import inspect
import logging
import sys
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor

from fedbus.own_agents.errors import AgentFunctionError

log = logging.getLogger(__name__)


class AgentFunction[Argument]:
    """A plain or asynchronous function of a user. It is called once at a time, so it needs no locks."""

    def __init__(self, agent: str, function: Callable[[Argument], object]) -> None:
        self.agent = agent
        self._function = function
        self._thread = ThreadPoolExecutor(max_workers=1, thread_name_prefix=agent)
        # With a loop of its own, a coroutine that blocks cannot hold up the heartbeats.
        self._loop = asyncio.Runner()

    async def __call__(self, argument: Argument, *, about: str) -> object:
        """Return the function's result. ``about`` names the argument in an ``AgentFunctionError``."""
        return await asyncio.wrap_future(self._thread.submit(self._call, argument, about))

    def close(self) -> None:
        """Release the thread and its event loop after the current call."""
        self._thread.submit(self._loop.close)
        self._thread.shutdown(wait=False)

    def _call(self, argument: Argument, about: str) -> object:
        __tracebackhide__ = True  # for pytest
        try:
            result = self._function(argument)
            return self._loop.run(_awaited(result)) if inspect.isawaitable(result) else result
        except (Exception, SystemExit) as error:
            log.exception("%s failed on %s", self.agent, about)
            raise AgentFunctionError(f"{self.agent} failed on {about}: {type(error).__name__}: {error}") from error
        finally:
            # The event is acknowledged next. A kill after that would lose what the function has printed.
            sys.stdout.flush()


async def _awaited(result: Awaitable[object]) -> object:
    return await result
