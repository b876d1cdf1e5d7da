"""The event bus in memory, for runs that are simulated in one process."""

from __future__ import annotations

import asyncio
import contextlib
import re
from collections.abc import AsyncIterator, Iterable, Sequence
from dataclasses import dataclass

from fedbus.bus.errors import ConflictingEventError
from fedbus.bus.interface import CaughtUp, Published, without_conflicts
from fedbus.bus.memory.log import EventLog, with_envelope
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.schemas.envelope import MAX_EVENT_BYTES, Event, Stored, message_body, new_event
from fedbus.bus.schemas.payload import Payload

_ENVELOPE_BYTES = 4 * 1024
"""More bytes than the envelope and the headers of any event take."""
_EVENTS_PER_TURN = 1_000
"""Events after which a reader lets the other tasks of its event loop run. Reading them takes about 20 ms."""


@dataclass(frozen=True)
class MemoryBus:
    """Publishes and reads the events of ``log``. ``fedbus.bus.interface.EventBus`` describes the methods.

    Events can also be appended to ``log`` directly, which is faster. Callers of ``follow`` receive them as well, except
    those that the log drops to save memory (``EventLog.keeps``).
    """

    log: EventLog
    objects: MemoryObjects

    @property
    def unreadable(self) -> tuple[int, ...]:
        """Return an empty tuple, because memory does not lose events."""
        return ()

    async def unreadable_subjects(self, filter: str) -> list[str]:
        """Return an empty list, because memory does not lose events."""
        return []

    async def publish(self, data: Payload, *, cause: Event | None = None) -> Published:
        """Append an event, unless its subject has one already."""
        _check_size(data)
        return self._append(data, cause)

    async def publish_many(self, payloads: Iterable[Payload], *, cause: Event | None = None) -> list[Published]:
        """Append several events, or none if one is too large."""
        return without_conflicts(await self.publish_all([(data, cause) for data in payloads]))

    async def publish_all(
        self, events: Sequence[tuple[Payload, Event | None]]
    ) -> list[Published | ConflictingEventError]:
        """Append several events, each with its cause. Conflicts are in the result instead of being raised."""
        for data, _ in events:
            _check_size(data)
        results: list[Published | ConflictingEventError] = []
        for data, cause in events:
            try:
                results.append(self._append(data, cause))
            except ConflictingEventError as error:
                results.append(error)
        return results

    def _append(self, data: Payload, cause: Event | None) -> Published:
        before = self.log.last_sequence
        stored = with_envelope(self.log.append(data, cause=cause))
        return Published(stored.sequence, stored.event, created=stored.sequence > before)

    async def find(self, subject: str) -> Stored | None:
        """Return the event on ``subject``, or ``None``."""
        return self.log.find(subject)

    async def newest(self, filter: str) -> Stored | None:
        """Return the newest event that matches ``filter``, or ``None``."""
        matches = pattern_of([filter]).fullmatch
        return next((self.log.find(subject) for subject in reversed(self.log.subjects) if matches(subject)), None)

    async def last_sequence(self) -> int:
        """Return the sequence of the newest event of all runs, or 0."""
        return self.log.last_sequence

    @contextlib.asynccontextmanager
    async def follow(
        self, filter: str | Sequence[str], *, after: int = 0, live: bool = True, essential: bool = False
    ) -> AsyncIterator[AsyncIterator[Stored | CaughtUp]]:
        """Iterate over the events that match ``filter``: first those that exist, then ``CaughtUp``, then new ones."""
        filters = (filter,) if isinstance(filter, str) else tuple(filter)
        reader = _LogReader(self.log, filters, after=after, live=live)
        if live:
            self.log.watchers.append(reader.notify)
        try:
            yield reader
        finally:
            if live:
                self.log.watchers.remove(reader.notify)


def _check_size(data: Payload) -> None:
    """Raise MalformedEventError if the event stream would refuse an event because of its size."""
    if len(data.model_dump_json().encode()) > MAX_EVENT_BYTES - _ENVELOPE_BYTES:
        # Only data near the limit are worth encoding as a whole message. ``message_body`` raises if that is too large.
        message_body(new_event(data, source="fedbus/simulate"))


def pattern_of(filters: Sequence[str]) -> re.Pattern[str]:
    """Return a regular expression for the subjects that match one of the filters, by the rules of NATS."""
    wildcards = {"*": r"[^.]+", ">": ".+"}
    patterns = []
    for filter_ in filters:
        tokens = [wildcards.get(token) or re.escape(token) for token in filter_.split(".")]
        patterns.append(r"\.".join(tokens))
    return re.compile("|".join(patterns))


class _LogReader:
    """The iterator of ``MemoryBus.follow``.

    A cancelled read loses no event: the next one continues after the last event that was returned.
    """

    def __init__(self, log: EventLog, filters: Sequence[str], *, after: int, live: bool) -> None:
        self._log = log
        self._matches = pattern_of(filters).fullmatch
        self._live = live
        self._last = after
        """Sequence of the last event that was returned."""
        self._index = log.index_after(after)
        """Index in ``log.subjects`` of the next event to examine."""
        self._existing: int | None = None
        """Number of events that existed at the first read, or ``None`` before it. ``CaughtUp`` follows these events."""
        self._has_caught_up = False
        self._loop = asyncio.get_running_loop()
        self._arrived = asyncio.Event()
        self._is_notified = False
        """Whether a wake-up has been scheduled since the last wait began, so that a burst of events causes only one."""
        self._returned = 0

    def __aiter__(self) -> AsyncIterator[Stored | CaughtUp]:
        return self

    async def __anext__(self) -> Stored | CaughtUp:
        if self._existing is None:
            self._existing = len(self._log.subjects)
        if self._returned % _EVENTS_PER_TURN == _EVENTS_PER_TURN - 1:
            await asyncio.sleep(0)
        while True:
            is_behind = not self._has_caught_up
            end = self._existing if is_behind else len(self._log.subjects)
            stored = self._next(end)
            if stored is not None:
                self._returned += 1
                return stored
            if is_behind:
                self._has_caught_up = True
                return CaughtUp(self._last)
            if not self._live:
                raise StopAsyncIteration
            await self._wait()

    def _next(self, end: int) -> Stored | None:
        """Return the next matching event before the index ``end``."""
        while self._index < end:
            subject = self._log.subjects[self._index]
            self._index += 1
            if self._matches(subject) and (stored := self._log.find(subject)) is not None:
                self._last = stored.sequence
                return stored
        return None

    async def _wait(self) -> None:
        self._arrived.clear()
        self._is_notified = False
        # Another thread may have appended an event just before this reader asked to be notified.
        if self._index == len(self._log.subjects):
            await self._arrived.wait()

    def notify(self) -> None:
        """Wake the reader after an event was appended, by this thread or another one."""
        if not self._is_notified:
            self._is_notified = True
            self._loop.call_soon_threadsafe(self._arrived.set)
