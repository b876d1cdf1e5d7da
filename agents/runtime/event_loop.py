"""Event loop of the dispatcher and the aggregator, which store no state and derive it from the event stream.

Such an agent reads the events of all runs that have not ended, updates its state with each, and decides from the state
which events to publish. It must not act until it has read every event that existed at its start, and everything it has
published itself. Otherwise it would decide from an outdated state.

The event loop need not wait until the broker sends an agent's own events back. It handles them at once if there are no
unread events before them.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections import deque
from collections.abc import AsyncIterator, Sequence
from datetime import UTC, datetime
from typing import Protocol

from fedbus.agents.runtime.start_position import StartPosition, find_start_position
from fedbus.bus.client import Bus, CaughtUp, Published
from fedbus.bus.errors import ConflictingEventError
from fedbus.bus.process.crash_points import crash_point
from fedbus.bus.process.tasks import background
from fedbus.bus.schemas.envelope import Event, Stored
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.subjects import EVENTS, event_subject

CAPACITY = 256
"""Maximum number of events read ahead of the one that is handled. It bounds the memory: an event has at most
``MAX_EVENT_BYTES``."""
PAUSE_S = 0.25
"""Seconds before an overdue decision is tried again without a new event, so that it does not keep a CPU busy."""
EventQueue = asyncio.Queue[Stored | CaughtUp | None]
"""Events, ``CaughtUp`` after the last event that existed at the start, and None to have ``decide`` called."""
log = logging.getLogger(__name__)


class EventHandler(Protocol):
    """The part of an agent that the event loop calls. It keeps the state in memory and decides what to publish."""

    def begin(self, past: StartPosition) -> None:
        """Receive what is known about finished runs. Called once, before the first event."""

    async def take(self, stored: Stored) -> None:
        """Update the state with one event, without publishing anything."""

    async def decide(self) -> None:
        """Publish the events that the state requires. Called after new events, and at the time that ``due`` returns."""

    def due(self) -> datetime | None:
        """Return the next time at which ``decide`` may have to act without a new event, or None if there is none."""


class Follower:
    """Read the stream for an ``EventHandler`` and publish its events.

    Args:
        agent: name of the agent. The names of its crash points begin with it.
    """

    def __init__(self, bus: Bus, agent: str) -> None:
        self._bus = bus
        self._agent = agent
        self._last_read = 0
        """Stream sequence of the last event that the handler has."""
        self._last_published = 0
        """Stream sequence of the newest event that this agent published, or that another instance published first."""
        self._own: deque[Stored] = deque()
        """Published events that the handler does not have yet."""
        self._queue: EventQueue = asyncio.Queue(CAPACITY)
        self.is_live = False
        """Whether every event that existed at the start has been read."""

    @property
    def may_decide(self) -> bool:
        """Whether the handler has every event that existed at the start, and all that this agent has published."""
        return self.is_live and self._last_read >= self._last_published

    async def serve(self, handler: EventHandler) -> None:
        """Follow the stream until cancelled, from the first event of the oldest run that has not ended."""
        past = await find_start_position(self._bus)
        handler.begin(past)
        async with self._bus.follow(EVENTS, after=past.after, essential=True) as items:
            queue = self._queue
            async with background(_fill(queue, items)):
                while True:
                    batch = [await _next_or_timeout(queue, handler.due() if self.may_decide else None)]
                    # Take all waiting events first, so that the handler decides once for all of them.
                    batch += [queue.get_nowait() for _ in range(queue.qsize())]
                    for item in batch:
                        if isinstance(item, Stored):
                            await self._take(handler, item)
                        elif isinstance(item, CaughtUp):
                            self.is_live = True
                    await self._take_own(handler)
                    if self.may_decide:
                        await handler.decide()
                        # Events that the handler has just published can call for its next decision.
                        while await self._take_own(handler) and self.may_decide:
                            await handler.decide()

    async def _take(self, handler: EventHandler, stored: Stored) -> None:
        """Pass an event to the handler once. The broker also sends those that ``_take_own`` has already passed."""
        if stored.sequence > self._last_read:
            await handler.take(stored)
            self._last_read = stored.sequence

    async def _take_own(self, handler: EventHandler) -> bool:
        """Handle published events that directly follow the last one read, and return whether there were any."""
        before = self._last_read
        while self._own and self._own[0].sequence <= self._last_read + 1:
            await self._take(handler, self._own.popleft())
        return self._last_read > before

    def wake(self) -> None:
        """Have ``decide`` called soon, even without a new event."""
        with contextlib.suppress(asyncio.QueueFull):
            self._queue.put_nowait(None)

    async def publish(self, data: Payload, *, cause: Event | None) -> None:
        """Publish an event. If another instance published a different one first, keep that one."""
        try:
            self._record([await self._bus.publish(data, cause=cause)])
            crash_point(f"{self._agent}.{data.TYPE}")
        except ConflictingEventError:
            log.info("another %s published %s first", self._agent, data.TYPE, extra={"run": data.run})
            if (first := await self._bus.find(event_subject(data))) is not None:
                self._last_published = max(self._last_published, first.sequence)

    async def publish_many(self, payloads: Sequence[Payload], *, cause: Event | None) -> None:
        """Publish several events of one type, much faster than with ``publish`` for each."""
        try:
            published = await self._bus.publish_many(payloads, cause=cause)
        except ConflictingEventError:
            for data in payloads:
                await self.publish(data, cause=cause)
        else:
            self._record(published)
            crash_point(f"{self._agent}.{payloads[0].TYPE}")

    def _record(self, events: Sequence[Published]) -> None:
        """Queue published events for ``_take_own``, and hold back decisions until the handler has them."""
        self._last_published = max(self._last_published, *(item.sequence for item in events))
        self._own += [Stored(item.sequence, item.event.time or datetime.now(UTC), item.event) for item in events]


async def _fill(queue: EventQueue, items: AsyncIterator[Stored | CaughtUp]) -> None:
    async for item in items:
        await queue.put(item)


async def _next_or_timeout(queue: EventQueue, due: datetime | None) -> Stored | CaughtUp | None:
    """Return the next item, or None at the time ``due`` or after a call of ``Follower.wake``."""
    if due is None:
        return await queue.get()
    wait_s = (due - datetime.now(UTC)).total_seconds()
    try:
        # If the time has passed already, the handler's last decision had no effect. Do not repeat it at once.
        async with asyncio.timeout(wait_s if wait_s > 0 else PAUSE_S):
            return await queue.get()
    except TimeoutError:
        return None
