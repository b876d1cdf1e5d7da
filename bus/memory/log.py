"""An event log in memory. Like the event stream, it keeps the first event on each subject.

An event's envelope is built only when a reader needs it.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from datetime import datetime
from typing import cast

from fedbus.bus.interface import conflict_error
from fedbus.bus.schemas.envelope import TYPE_PREFIX, Event, Stored, traceparent
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.subjects import event_subject


@dataclass(slots=True)
class _BareEvent:
    """Stands in for an ``Event`` until ``with_envelope`` builds the real one, which takes ten times as long.

    The code that advances a run or computes its view reads only these fields.
    """

    data: Payload
    time: datetime
    cause: int | str
    """The event that this one reacts to: its sequence in this log as an int, its id as a str, or 0 for none."""


@dataclass
class EventLog:
    """Events in the order in which they were appended.

    Attributes:
        clock: returns the time of the next event.
        keeps: returns whether the log keeps an event. Others get a sequence and are dropped, so that a run of a
            million users does not fill the memory.
        last_sequence: sequence of the newest event, or 0.
        subjects: the subjects of the kept events, in the order of the log.
        watchers: functions that ``append`` calls after each kept event.
    """

    clock: Callable[[], datetime]
    keeps: Callable[[Payload], bool] = lambda data: True
    last_sequence: int = 0
    subjects: list[str] = field(default_factory=list, repr=False)
    watchers: list[Callable[[], None]] = field(default_factory=list, repr=False)
    _events: dict[str, Stored] = field(default_factory=dict, repr=False)

    def append(self, data: Payload, *, cause: Stored | Event | None = None) -> Stored:
        """Append an event, or return the equal one that the log has on the same subject.

        The result has only the data and time of an event. Pass it to ``with_envelope`` for the other fields.

        Raises:
            ConflictingEventError: the subject has an event with other data.
        """
        kept = self.keeps(data)
        subject = event_subject(data) if kept else ""
        first = self._events.get(subject) if kept else None
        if first is not None:
            if first.event.data == data:
                return first
            raise conflict_error(subject, first.sequence)
        self.last_sequence += 1
        now = self.clock()
        cause_reference: int | str = 0
        if isinstance(cause, Stored):
            cause_reference = cause.sequence
        elif cause:
            cause_reference = cause.id
        stored = Stored(self.last_sequence, now, cast(Event, _BareEvent(data, now, cause_reference)))
        if kept:
            self._events[subject] = stored
            self.subjects.append(subject)
            for notify in self.watchers:
                notify()
        return stored

    def restore(self, stored: Stored) -> None:
        """Add an event of another log with its sequence, time and id. The first one on its subject counts.

        Call this with increasing sequences.
        """
        subject = event_subject(stored.event.data)
        if subject not in self._events:
            self._events[subject] = stored
            self.subjects.append(subject)
        self.last_sequence = stored.sequence

    def find(self, subject: str) -> Stored | None:
        """Return the event on ``subject``, or None."""
        first = self._events.get(subject)
        return with_envelope(first) if first else None

    def index_after(self, sequence: int) -> int:
        """Return the index in ``subjects`` of the first event after ``sequence``."""
        return bisect_right(self.subjects, sequence, key=lambda subject: self._events[subject].sequence)

    def without_envelopes(self) -> list[Stored]:
        """Return the kept events as ``append`` returned them, which is faster for readers that need only their data."""
        return list(self._events.values())

    def __iter__(self) -> Iterator[Stored]:
        """Iterate over the kept events, each with its envelope."""
        return map(with_envelope, list(self._events.values()))


def with_envelope(stored: Stored) -> Stored:
    """Return an event of an ``EventLog`` with its CloudEvents envelope, as recordings contain it."""
    bare = stored.event
    if not isinstance(bare, _BareEvent):
        return stored
    data = bare.data
    cause_id = None
    if bare.cause:
        cause_id = _id_of(data.run, bare.cause) if isinstance(bare.cause, int) else bare.cause
    event = Event(
        id=_id_of(data.run, stored.sequence),
        source="fedbus/simulate",
        type=TYPE_PREFIX + data.TYPE,
        subject=event_subject(data),
        time=bare.time,
        traceparent=traceparent(data),
        correlationid=data.run,
        causationid=cause_id,
        data=data,
    )
    return Stored(stored.sequence, stored.time, event)


def _id_of(run: str, sequence: int) -> str:
    """Return the id of an event. It follows from the run, so that equal simulations give equal recordings."""
    return f"{run}-{sequence}"
