"""Run an own agent: as a process on the broker, or on a recording in a test."""

from __future__ import annotations

import asyncio
import contextlib
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractContextManager
from typing import ClassVar

from fedbus.agents.core.schemas.events import Heartbeat
from fedbus.agents.runtime.heartbeats import OWN
from fedbus.agents.runtime.process import HEARTBEAT_S, run_process
from fedbus.bus.client import Bus
from fedbus.bus.interface import EventBus
from fedbus.bus.memory.bus import MemoryBus
from fedbus.bus.memory.log import EventLog
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.process.tasks import background
from fedbus.bus.recording.files import RecordingContent
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.values import NAME_PATTERN
from fedbus.bus.workers.worker import Handler
from fedbus.own_agents.calls import AgentFunction
from fedbus.own_agents.errors import RoleTakenError

LISTEN_S = 1.25 * HEARTBEAT_S
"""Seconds before the work begins, in which each running agent sends a heartbeat."""
MAX_NAME = 40
"""Characters in the name of an agent. It becomes part of other names, which may have 64."""


class OwnAgent[Argument](ABC):
    """An agent around a user's function of an ``Argument``. The same handler serves the broker and recordings."""

    _ROLE: ClassVar[str]
    _RESULTS: ClassVar[tuple[type[Payload], ...]] = ()
    """The events that this agent publishes in place of a built-in one."""
    _inputs: tuple[type[Payload], ...]

    def __init__(self, name: str, function: Callable[[Argument], object]) -> None:
        if not isinstance(name, str) or not callable(function):
            raise TypeError(f'give a name and a function, as in fedbus.{type(self).__name__}("mine", function)')
        if not NAME_PATTERN.fullmatch(name) or len(name) > MAX_NAME:
            raise ValueError(f"{name!r} cannot be the name of an agent; use 1 to {MAX_NAME} letters, digits, - and _")
        self.name = name
        self._function = function

    def run(self) -> None:
        """Work until Ctrl-C or SIGTERM, at ``NATS_URL`` or else for the fedbus that was started in this folder.

        Call it last in a program of its own. It sets up logging, waits for the broker, and ends the process.
        """
        with self._opened_function() as function:
            run_process(self._ROLE, lambda bus, stop: self._serve(function, bus, stop), own=self.name)

    def _opened_function(self) -> AbstractContextManager[AgentFunction[Argument]]:
        return contextlib.closing(AgentFunction(self.name, self._function))

    @abstractmethod
    async def _serve(self, function: AgentFunction[Argument], bus: Bus, stop: asyncio.Event) -> None:
        """Handle the broker's events until ``stop`` is set."""

    @abstractmethod
    def _handler(self, function: AgentFunction[Argument], bus: EventBus) -> AbstractContextManager[Handler]:
        """Open a handler that tries each event once."""


async def feed_recording[Argument](agent: OwnAgent[Argument], recording: RecordingContent) -> list[Stored]:
    """Give an agent the recorded events one by one, without those that it replaces. Return what it has published."""
    now = recording.events[0].time
    log = EventLog(lambda: now)
    bus = MemoryBus(log, MemoryObjects(dict(recording.objects)))
    published: list[Stored] = []
    with agent._opened_function() as function, agent._handler(function, bus) as handle:
        for stored in recording.events:
            if isinstance(stored.event.data, agent._RESULTS):
                continue
            now = stored.time
            # The agent's own events take sequences too, so the recorded ones may be taken.
            log.restore(Stored(log.last_sequence + 1, stored.time, stored.event))
            if isinstance(stored.event.data, agent._inputs):
                known = len(log.subjects)
                await handle(stored)
                published += filter(None, map(log.find, log.subjects[known:]))
    return published


@contextlib.asynccontextmanager
async def without_rivals(bus: Bus, role: str, name: str) -> AsyncIterator[None]:
    """Raise ``RoleTakenError`` if an agent of another name has this role, before the block or within it.

    Two kinds of agent in one role would mix two methods in one run.
    """
    async with background(_watch_for_rivals(bus, role, name)):
        await asyncio.sleep(LISTEN_S)
        yield


async def _watch_for_rivals(bus: Bus, role: str, name: str) -> None:
    async with bus.subscribe_live(Heartbeat, role=role) as heartbeats:
        async for heartbeat in heartbeats:
            other = heartbeat.state.get(OWN)
            if not other:
                raise RoleTakenError(
                    f"another {role} is running, and would do a part of the work of {name}",
                    hint=f"stop it, or start fedbus with: fedbus up --without {role}",
                )
            if other != name:
                raise RoleTakenError(f"the {role} {other} is running too", hint="start only one of them")
