"""List the open dead letters, from all of the DLQ's messages, or from some of them and the names of its subjects.

The ``sequence`` of a dead letter or a DLQ subject is the failed event's position in the event stream. ``dlq_sequence``,
and the ``sequence`` of a message, are positions in the DLQ.

Most subjects are a ``DlqSubject``, which names the event. Advisories and floods have *shared* subjects, whose messages
must be read to find their event.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections import Counter, defaultdict
from collections.abc import AsyncGenerator, Iterable, Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime
from itertools import batched

from fedbus.bus.broker.connection import BrokerConnection
from fedbus.bus.broker.direct_get import DirectMessage, is_broker_reply, is_broker_reply_at, read_stored
from fedbus.bus.broker.stream_contents import stream_state
from fedbus.bus.schemas.subjects import (
    DLQ_STREAM,
    NO_CONSUMER,
    DlqMessageKind,
    DlqSubject,
    flood_subject,
    is_flood_subject,
    parse_dlq_subject,
)
from fedbus.bus.stream.dead_letters import COUNT, REASON, SEQUENCE, SUBJECT, DeadLetter, int_header, newest_on_dlq

_ALL_SUBJECTS = ">"
"""The filter for every message in the DLQ."""
_BATCH_MESSAGES = 1_000
"""Messages that are requested at a time."""
_MAX_REQUESTS = 256
"""Requests for single messages that are in flight at a time."""
_FIRST_RANGE_FACTOR = 2
"""Messages that are read at first for each wanted dead letter, because some are settled or are other records."""
_RANGE_GROWTH = 4
"""Factor by which each further range grows, so that a long run of settled dead letters takes few requests."""
LetterKey = tuple[int, str]
"""The event's sequence and the consumer's name, which identify a dead letter. The name is "" for a malformed event."""


async def read_dead_letters(connection: BrokerConnection) -> list[DeadLetter]:
    """Return the open dead letters, oldest first."""
    index = _LetterIndex()
    async with contextlib.aclosing(_read_messages(connection, _ALL_SUBJECTS)) as messages:
        async for message in messages:
            index.add(message)
    await index.drop_forged_records(connection)
    return index.open_dead_letters()


async def list_dead_letters(connection: BrokerConnection, first: int, newest: int) -> tuple[list[DeadLetter], int]:
    """Return open dead letters from both ends of the DLQ, oldest first, and the number of all.

    Reads from each end until it has found enough. The others are counted by their subjects.

    Args:
        first: number of the oldest dead letters to return.
        newest: number of the newest dead letters to return.
    """
    state = await stream_state(connection, DLQ_STREAM, _ALL_SUBJECTS)
    index = _LetterIndex(state.subjects)

    # Read forwards from the oldest message.
    read_to = state.first - 1
    size = _FIRST_RANGE_FACTOR * first
    while read_to < state.last and index.count(0, read_to) < first:
        start = read_to + 1
        read_to = min(state.last, read_to + size)
        await _read_range(connection, index, start, read_to)
        size *= _RANGE_GROWTH
    # A consumer may have given up on one of these events again, in a message that has not been read.
    await index.drop_replaced(connection)

    # Read backwards from the newest message, at most until both parts meet.
    read_from = state.last + 1
    size = _FIRST_RANGE_FACTOR * newest
    while read_from > read_to + 1 and index.count(read_from, state.last) < newest:
        end = read_from - 1
        read_from = max(read_to + 1, read_from - size)
        await _read_range(connection, index, read_from, end)
        size *= _RANGE_GROWTH

    letters = index.open_dead_letters()
    total = max(await count_open(connection, state.subjects), len(letters))
    if len(letters) > first + newest:
        letters = [*letters[:first], *letters[-newest:]]
    return letters, total


async def _read_range(connection: BrokerConnection, index: _LetterIndex, start: int, end: int) -> None:
    """Add the messages from DLQ sequence ``start`` through ``end`` to the index, with later records about them."""
    batch = min(_BATCH_MESSAGES, end - start + 1)
    async with contextlib.aclosing(_read_messages(connection, _ALL_SUBJECTS, start=start, batch=batch)) as messages:
        async for message in messages:
            if message.sequence <= end:
                index.add(message)
            if message.sequence >= end:
                break
    await index.read_later_records(connection)


async def count_open(connection: BrokerConnection, subjects: Iterable[str]) -> int:
    """Return the number of open dead letters, given the subjects of the DLQ.

    Only messages whose subject does not name their event are read: broker advisories, and dead letters from floods.
    """
    records = _Records()
    shared_filters = set[str]()
    for subject in subjects:
        if (parsed := parse_dlq_subject(subject)) is not None:
            records.add(parsed)
        else:
            shared_filters.add(flood_subject() if is_flood_subject(subject) else "$JS.EVENT.ADVISORY.>")
    given_up = set(records.given_up)
    for filter_ in shared_filters:
        async with contextlib.aclosing(_read_messages(connection, filter_)) as messages:
            async for message in messages:
                dead_letter = _from_flood(message) or _from_advisory(message)
                if dead_letter is not None:
                    given_up.add((dead_letter.sequence, dead_letter.consumer))
    return sum(not records.is_settled(key) for key in given_up)


@dataclass
class _Records:
    """The kinds of messages that the DLQ has about each event and consumer, in any order.

    Attributes:
        given_up: dead letters.
        requested: for each event, the consumers that an operator told to try it again.
        handled: for each event, the consumers that need not handle it any more. They have handled it since, or an
            operator has removed it from the list.
    """

    given_up: set[LetterKey] = field(default_factory=set)
    requested: dict[int, set[str]] = field(default_factory=lambda: defaultdict(set))
    handled: dict[int, set[str]] = field(default_factory=lambda: defaultdict(set))

    def add(self, subject: DlqSubject) -> None:
        match subject.kind:
            case "retry":
                self.requested[subject.sequence].add(subject.consumer)
            case "handled":
                self.handled[subject.sequence].add(subject.consumer)
            case _:
                self.given_up.add((subject.sequence, subject.consumer))

    def is_settled(self, key: LetterKey) -> bool:
        """Return whether a dead letter is no longer open.

        The dead letter of a malformed message names no consumer. It is settled when an operator has removed it, or when
        all consumers that had to retry the message have handled it.
        """
        sequence, consumer = key
        handled = self.handled.get(sequence, set())
        if consumer:
            return consumer in handled
        requested = self.requested.get(sequence, set())
        # An operator's removal is recorded as if the placeholder consumer ``NO_CONSUMER`` had handled the message.
        return NO_CONSUMER in handled or (bool(requested) and requested <= handled)


class _LetterIndex:
    """Collects messages of the DLQ and derives the open dead letters from them.

    Args:
        subjects: all subjects of the DLQ, with their number of messages. Necessary if only parts of the DLQ are added.
            The names alone show which records exist. ``read_later_records`` then confirms those that matter.
    """

    def __init__(self, subjects: Mapping[str, int] | None = None) -> None:
        self._dead_letters: dict[LetterKey, DeadLetter] = {}
        self._records = _Records()
        self._retried: dict[LetterKey, tuple[int, datetime]] = {}
        """DLQ sequence and time of the retry requests."""
        self._handled: dict[LetterKey, int] = {}
        """DLQ sequence of the records that an event was handled."""
        self._counts: dict[str, int] = {}
        """For each flood subject, the number of dead letters that it ever had."""
        self._kept: Counter[str] = Counter()
        """For each flood subject, the number of dead letters that it still has."""
        self._flood_subjects: dict[LetterKey, str] = {}
        """The subject of each dead letter that belongs to a flood."""
        self._subjects = subjects
        self._completed: set[LetterKey] = set()
        """Dead letters whose later records have been read."""
        for subject in subjects or ():
            if (parsed := parse_dlq_subject(subject)) is not None:
                self._records.add(parsed)

    def add(self, message: DirectMessage) -> None:
        """Add a dead letter or a record. A dead letter replaces one that was added before from the same subject."""
        subject = parse_dlq_subject(message.subject)
        if subject is None:
            self._add_from_shared_subject(message)
            return
        # A record among the given subjects is known already, and ``read_later_records`` may have found it forged.
        if message.subject not in (self._subjects or {}):
            self._records.add(subject)
        key = subject.sequence, subject.consumer
        if subject.kind == "retry":
            self._retried[key] = message.sequence, message.time
        elif subject.kind == "handled":
            self._handled[key] = message.sequence
        else:
            self._dead_letters[key] = _dead_letter(subject, message)

    def _add_from_shared_subject(self, message: DirectMessage) -> None:
        """Add a dead letter of a flood, or an advisory. Ignore any other message."""
        dead_letter = _from_flood(message) or _from_advisory(message)
        if dead_letter is None:
            return
        key = dead_letter.sequence, dead_letter.consumer
        if key in self._dead_letters:
            return
        self._dead_letters[key] = dead_letter
        if is_flood_subject(message.subject):
            # This header is a running total of the subject's dead letters, including those that were deleted.
            count = int_header(message.headers, COUNT)
            self._counts[message.subject] = max(self._counts.get(message.subject, 0), count)
            self._kept[message.subject] += 1
            self._flood_subjects[key] = message.subject

    def count(self, start: int, end: int) -> int:
        """Return the number of open dead letters between two sequences of the DLQ."""
        return sum(
            start <= dead_letter.dlq_sequence <= end and not self._records.is_settled(key)
            for key, dead_letter in self._dead_letters.items()
        )

    async def read_later_records(self, connection: BrokerConnection) -> None:
        """Read the retry requests and handled records of new dead letters, if the subjects show that they exist.

        They may be in a part of the DLQ that ``list_dead_letters`` skips.
        """
        new = [key for key in self._dead_letters if key not in self._completed]
        self._completed.update(new)
        kinds: tuple[tuple[DlqMessageKind, dict[int, set[str]]], ...] = (
            ("retry", self._records.requested),
            ("handled", self._records.handled),
        )
        possible: list[DlqSubject] = []
        for sequence, consumer in new:
            for kind, consumers_by_event in kinds:
                # A malformed message names no consumer, so the records of all consumers concern it.
                consumers = {consumer} if consumer else consumers_by_event.get(sequence, set())
                possible += [DlqSubject(kind, name, sequence) for name in consumers]
        existing = self._subjects or {}
        subjects = [subject for subject in possible if str(subject) in existing]
        for batch in batched(subjects, _MAX_REQUESTS, strict=False):
            messages = await asyncio.gather(*(connection.last_message(DLQ_STREAM, str(subject)) for subject in batch))
            for subject, message in zip(batch, messages, strict=True):
                if message is None or is_broker_reply(message):
                    # The subject's name promised a record, but that is gone or forged (see ``drop_forged_records``).
                    recorded = self._records.handled if subject.kind == "handled" else self._records.requested
                    recorded[subject.sequence].discard(subject.consumer)
                elif subject.kind == "retry" and message.seq and message.time:
                    self._retried[subject.sequence, subject.consumer] = message.seq, message.time

    async def drop_replaced(self, connection: BrokerConnection) -> None:
        """Drop dead letters that were written again since. Only the newer message counts, with its own sequence."""
        for key, dead_letter in list(self._dead_letters.items()):
            kind: DlqMessageKind = "given_up" if dead_letter.consumer else "malformed"
            subject = DlqSubject(kind, dead_letter.consumer, dead_letter.sequence)
            if (self._subjects or {}).get(str(subject), 0) > 1:
                newest, _ = await newest_on_dlq(connection, subject)
                if newest != dead_letter.dlq_sequence:
                    del self._dead_letters[key]

    async def drop_forged_records(self, connection: BrokerConnection) -> None:
        """Ignore forged records that an event was handled. They would hide dead letters that are still open.

        A client that may not write such a record can use its subject as the reply subject of a request. The broker then
        writes its reply there.
        """
        for keys in batched(self._handled, _MAX_REQUESTS, strict=False):
            forged = await asyncio.gather(
                *(is_broker_reply_at(connection, DLQ_STREAM, self._handled[key]) for key in keys)
            )
            for (sequence, consumer), is_forged in zip(keys, forged, strict=True):
                if is_forged:
                    self._records.handled[sequence].discard(consumer)

    def open_dead_letters(self) -> list[DeadLetter]:
        """Return the unsettled dead letters, oldest first, with pending retries and the number that floods lost."""
        unsettled = [
            self._with_retry(dead_letter)
            for key, dead_letter in self._dead_letters.items()
            if not self._records.is_settled(key)
        ]
        # If only parts of the DLQ were read, ``_kept`` is too low, and the broker's counts are used instead.
        kept = self._kept if self._subjects is None else self._subjects
        unkept = {subject: max(0, count - kept.get(subject, 0)) for subject, count in self._counts.items()}
        result = list[DeadLetter]()
        for dead_letter in sorted(unsettled, key=lambda letter: letter.dlq_sequence):
            # The oldest open dead letter of a flood states how many were deleted before it. ``pop`` leaves 0 for the
            # later ones, and a dead letter outside any flood gets 0 too.
            flood = self._flood_subjects.get((dead_letter.sequence, dead_letter.consumer), "")
            result.append(replace(dead_letter, unkept=unkept.pop(flood, 0)))
        return result

    def _with_retry(self, dead_letter: DeadLetter) -> DeadLetter:
        """Add the time of the newest retry request, if it is newer than the dead letter."""
        sequence = dead_letter.sequence
        consumer = dead_letter.consumer
        consumers = {consumer} if consumer else self._records.requested.get(sequence, set())
        requests = [self._retried[sequence, name] for name in consumers if (sequence, name) in self._retried]
        dlq_sequence, time = max(requests, default=(0, None))
        return replace(dead_letter, retry_at=time) if dlq_sequence > dead_letter.dlq_sequence else dead_letter


def _dead_letter(subject: DlqSubject, message: DirectMessage) -> DeadLetter:
    return DeadLetter(
        subject.sequence,
        message.headers.get(SUBJECT, ""),
        message.time,
        message.headers.get(REASON, ""),
        message.data,
        subject.consumer,
        message.sequence,
    )


def _from_advisory(message: DirectMessage) -> DeadLetter | None:
    """Convert a broker advisory to a dead letter: the event's last delivery ended without an acknowledgement.

    ``None`` if the message is not an advisory. Other programs may have written anything to the DLQ.
    """
    if not message.subject.startswith("$JS."):
        return None
    try:
        fields = json.loads(message.data)
        sequence = int(fields["stream_seq"])
        consumer = str(fields["consumer"])
    except ValueError, KeyError, TypeError, OverflowError, RecursionError:
        return None
    reason = f"consumer {consumer} did not acknowledge it in {fields.get('deliveries')} deliveries"
    return DeadLetter(sequence, message.subject, message.time, reason, message.data, consumer, message.sequence)


def _from_flood(message: DirectMessage) -> DeadLetter | None:
    """Return the dead letter in a message on a flood subject; ``None`` for any other message."""
    # The subject is shared, so a header names the event.
    sequence = int_header(message.headers, SEQUENCE)
    if not (sequence and is_flood_subject(message.subject)):
        return None
    return _dead_letter(DlqSubject("malformed", "", sequence), message)


def _read_messages(
    connection: BrokerConnection, subject: str, *, start: int = 1, batch: int = _BATCH_MESSAGES
) -> AsyncGenerator[DirectMessage]:
    return read_stored(connection, DLQ_STREAM, subject, start=start, batch=batch)
