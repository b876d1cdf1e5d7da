"""Write-once publishing. Each event is sent on the condition that its subject has no valid event yet.

An agent may therefore repeat a publication after a crash, and if two agents decide differently, the first one counts.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial

import nats.errors
from nats.js.errors import APIError

from fedbus.bus.broker.connection import BrokerConnection, if_last_header
from fedbus.bus.broker.nats_errors import WRONG_LAST_SEQUENCE
from fedbus.bus.broker.pipelining import Pipeline, Publication, PublishAck
from fedbus.bus.errors import ConflictingEventError
from fedbus.bus.interface import Published, conflict_error
from fedbus.bus.process.crash_points import crash_point
from fedbus.bus.schemas.envelope import Event, message_body
from fedbus.bus.schemas.object_references import differ_only_in_buckets
from fedbus.bus.schemas.subjects import event_subject
from fedbus.bus.stream.foreign_checks import ForeignChecks
from fedbus.bus.stream.valid_events import find_event

WINDOW = 256
"""Events that are in flight at a time."""
MIN_BATCH = 16
"""Smallest number of events that are sent as an atomic batch. A batch costs the broker as much as about this many
single events."""
REPLY_S = 10.0
"""Seconds to wait for an acknowledgement before the event is sent again."""


@dataclass(frozen=True)
class _Outgoing:
    event: Event
    subject: str
    body: bytes


class Publisher:
    """Publishes events.

    Attributes:
        published: events that were written.
        repeated: events that were in the stream already.
        conflicts: events that were refused because their subject has one with other data.
    """

    def __init__(self, connection: BrokerConnection, pipeline: Pipeline, checks: ForeignChecks) -> None:
        self._checks = checks
        self._connection = connection
        self._pipeline = pipeline
        self.published = 0
        self.repeated = 0
        self.conflicts = 0

    async def publish(self, event: Event) -> Published:
        """Write ``event`` once. Waits while the broker is unreachable.

        Raises:
            PermissionDeniedError: the broker does not allow this login to publish the event.
            ConflictingEventError: the subject has an event with other data.
            MalformedEventError: the event is larger than the stream accepts.
        """
        return await self._publish_one(self._outgoing(event))

    async def publish_all(self, events: Sequence[Event]) -> list[Published | ConflictingEventError]:
        """Write many events at once.

        The result has an error in place of each event whose subject has an event with other data.

        Raises:
            PermissionDeniedError: the broker does not allow this login to publish one of the events.
            MalformedEventError: an event is larger than the stream accepts. None was written.
        """
        outgoing = [self._outgoing(event) for event in events]
        results: list[Published | ConflictingEventError] = []
        for start in range(0, len(outgoing), WINDOW):
            if start:
                crash_point("publisher.between_windows")
            window = outgoing[start : start + WINDOW]
            for item, ack in zip(window, await self._attempt(window), strict=True):
                if ack is not None and not ack.duplicate:
                    self.published += 1
                    results.append(Published(ack.sequence, item.event, created=True))
                    continue
                try:
                    results.append(await self._publish_one(item))
                except ConflictingEventError as error:
                    results.append(error)
        return results

    def _outgoing(self, event: Event) -> _Outgoing:
        body = message_body(self._connection.private_fields.encrypt(event))
        return _Outgoing(event, event_subject(event.data), body)

    async def _attempt(self, window: Sequence[_Outgoing]) -> list[PublishAck | None]:
        """Send a window of events and return their acknowledgements in order.

        ``None`` stands for an event that was refused or not acknowledged in time, and must be published by itself.
        """
        await self._connection.connected()
        if len(window) >= MIN_BATCH:
            batch = await self._pipeline.send_batch([_message(item) for item in window])
            (last,) = await self._acknowledgements([batch])
            if last is not None:
                # The broker acknowledges only the last message of a batch, whose sequences are consecutive.
                first = last.sequence - len(window) + 1
                return [PublishAck(first + index, duplicate=False) for index in range(len(window))]
        # There are too few events for a batch, or it was not acknowledged. The broker refuses a batch if one of its
        # events is in the stream already.
        return await self._acknowledgements(
            [await self._pipeline.send(item.subject, item.body, _conditions(item.event, expected=0)) for item in window]
        )

    async def _acknowledgements(self, futures: Sequence[asyncio.Future[PublishAck]]) -> list[PublishAck | None]:
        """Wait up to ``REPLY_S`` seconds, and return each acknowledgement, or ``None`` if it failed or is missing."""
        try:
            await asyncio.wait(futures, timeout=REPLY_S)
        finally:
            self._pipeline.forget(futures)
        acks: list[PublishAck | None] = []
        for future in futures:
            has_failed = future.cancelled() or future.exception() is not None
            acks.append(None if has_failed else future.result())
        return acks

    async def _publish_one(self, item: _Outgoing) -> Published:
        """Write an event, or compare it with the valid event that its subject already has."""
        # The broker stores the event only if this is the sequence of the subject's last message. 0 stands for none.
        expected = 0
        while True:
            try:
                ack = await self._write(item, expected)
                self.published += 1
                return Published(ack.sequence, item.event, created=True)
            except APIError as error:
                if error.err_code != WRONG_LAST_SEQUENCE:
                    raise
            existing, expected = await find_event(self._connection, item.subject, self._checks.is_possible)
            # If no message on the subject is a valid event, write this one after them: the first valid event counts.
            if existing is not None:
                return self._compare(item, existing.event, existing.sequence)

    def _compare(self, item: _Outgoing, existing: Event, sequence: int) -> Published:
        """Return the result for an event whose subject is taken. Raise ConflictingEventError if the data differ."""
        if existing.id == item.event.id:
            # The broker stored this event earlier, and its acknowledgement was lost.
            self.published += 1
            return Published(sequence, existing, created=True)
        if existing.data == item.event.data or differ_only_in_buckets(existing.data, item.event.data):
            self.repeated += 1
            return Published(sequence, existing, created=False)
        self.conflicts += 1
        raise conflict_error(item.subject, sequence)

    async def _write(self, item: _Outgoing, expected: int) -> PublishAck:
        """Send an event until the broker replies. Raise APIError if the subject's last sequence is not ``expected``."""

        async def attempt(count_as_failing: Callable[[], object]) -> PublishAck:
            # A broker with a full disk may never reply, so the write counts as stalled until it is acknowledged.
            count_as_failing()
            future = await self._pipeline.send(item.subject, item.body, _conditions(item.event, expected))
            try:
                await asyncio.wait([future], timeout=REPLY_S)
            finally:
                self._pipeline.forget([future])
            if future.cancelled():
                raise nats.errors.TimeoutError
            return future.result()

        with self._connection.stalled_writes.writing() as count_as_failing:
            return await self._connection.persist(partial(attempt, count_as_failing))


def _message(item: _Outgoing) -> Publication:
    # A batch needs no message ids. If one of its events is in the stream already, the broker refuses the batch because
    # of this condition, and the publisher sends the events one by one.
    return Publication(item.subject, item.body, if_last_header(0))


def _conditions(event: Event, expected: int) -> dict[str, str]:
    """Return the headers of a conditional write. The message id lets the broker recognise a repeated attempt."""
    return if_last_header(expected) | {"Nats-Msg-Id": event.id}
