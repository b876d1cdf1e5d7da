"""Keep impossible events of other programs from all readers of the stream.

The broker stores whatever a login may publish, so each reader applies the application's rules itself. An impossible
event then counts as a malformed message: readers skip it, it becomes a dead letter, and its subject stays free.

The rules see the stream as it was before the event. So readers agree, whenever they start and whatever they filter.
"""

from __future__ import annotations

import pkgutil
from dataclasses import dataclass
from functools import cached_property
from typing import Protocol

from fedbus.bus.broker.connection import BrokerConnection
from fedbus.bus.errors import MalformedEventError
from fedbus.bus.interface import History, Objects
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload, declared_rules
from fedbus.bus.schemas.subjects import EVENT_STREAM, event_subject
from fedbus.bus.stream.valid_events import event_in, find_event

VERDICTS_KEPT = 200_000
"""Verdicts that a connection remembers: those on the labels of two runs with the most users."""
EVENTS_KEPT = 64
"""Earlier events that a connection remembers. Most checks need the same few, such as the start of a run."""


class Rules(Protocol):
    """What an application knows about its events. It names its class with ``declare_rules``."""

    async def why_impossible(self, history: History, data: Payload) -> str | None:
        """Return why an event cannot follow those in ``history``, or None if it can."""


class ForeignChecks:
    """Checks the foreign events that the readers of one connection meet."""

    def __init__(self, connection: BrokerConnection, objects: Objects) -> None:
        self.connection = connection
        self.objects = objects
        self._verdicts: dict[int, str | None] = {}
        self._found: dict[str, Stored] = {}

    @property
    def impossible(self) -> list[int]:
        """Sequences of the impossible events among the remembered verdicts."""
        return [sequence for sequence, reason in self._verdicts.items() if reason]

    async def check(self, stored: Stored) -> None:
        """Raise MalformedEventError if the event is impossible. Its message says why, and what to do."""
        if reason := await self._why_impossible(stored):
            raise MalformedEventError(reason)

    async def is_possible(self, stored: Stored) -> bool:
        """Return whether the event counts."""
        return await self._why_impossible(stored) is None

    async def find_before(self, subject: str, sequence: int) -> Stored | None:
        """Return the event on ``subject`` if it comes before ``sequence``."""

        async def counts(stored: Stored) -> bool:
            # Later events are not checked, so the checks cannot go round in a circle.
            return stored.sequence < sequence and await self.is_possible(stored)

        if remembered := self._found.get(subject):
            return remembered if remembered.sequence < sequence else None
        found, _ = await find_event(self.connection, subject, counts)
        if found:
            _keep(self._found, subject, found, EVENTS_KEPT)
        return found

    @cached_property
    def _rules(self) -> list[Rules]:
        return [pkgutil.resolve_name(name)() for name in declared_rules()]

    async def _why_impossible(self, stored: Stored) -> str | None:
        if not stored.event.is_foreign:
            return None
        if stored.sequence not in self._verdicts:
            reason = await self._broken_rule(stored) or await self._conflict(stored)
            _keep(self._verdicts, stored.sequence, reason, VERDICTS_KEPT)
        return self._verdicts[stored.sequence]

    async def _broken_rule(self, stored: Stored) -> str | None:
        history = _HistoryBefore(self, stored.sequence)
        for rules in self._rules:
            if reason := await rules.why_impossible(history, stored.event.data):
                # With the usual value of 0, the broker would refuse the correction.
                header = f"Nats-Expected-Last-Subject-Sequence: {stored.sequence}"
                return f"{reason} (publish a corrected event; its write-once header is {header})"
        return None

    async def _conflict(self, stored: Stored) -> str | None:
        """Refuse an event that contradicts the one on its subject. Its publisher has left out the write-once header."""
        subject = event_subject(stored.event.data)
        first_message = await self.connection.next_message(EVENT_STREAM, subject, 1)
        if first_message is None or first_message.seq == stored.sequence:
            return None
        first = await self.find_before(subject, stored.sequence)
        if first is None or first.event.data == stored.event.data:
            return None
        return f"its subject has event {first.sequence} with other data (the first one counts, and cannot be changed)"


@dataclass(frozen=True)
class _HistoryBefore:
    """The ``History`` of the event with this sequence."""

    checks: ForeignChecks
    sequence: int

    @property
    def objects(self) -> Objects:
        return self.checks.objects

    async def find(self, subject: str) -> Stored | None:
        return await self.checks.find_before(subject, self.sequence)

    async def newest(self, filter: str) -> Stored | None:
        connection = self.checks.connection
        stored = event_in(connection, await connection.last_message(EVENT_STREAM, filter))
        # A foreign event may be impossible itself, and its check could need the verdict that is being made.
        return None if stored is None or stored.event.is_foreign else stored


def _keep[K, V](kept: dict[K, V], key: K, value: V, most: int) -> None:
    """Add a value to a cache, which starts anew when it is full."""
    if len(kept) >= most:
        kept.clear()
    kept[key] = value
