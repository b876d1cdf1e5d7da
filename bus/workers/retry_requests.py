"""Let an operator have a dead letter handled again.

The event stays in the event stream and is never written again. The DLQ has up to three kinds of message
(``DlqSubject``) for a consumer and the event's sequence, in this order:

1. ``given_up`` is the dead letter, which says why the consumer has failed.
2. ``retry`` is the operator's request. A worker receives it, reads the event from its stream, and handles it as usual.
3. ``handled`` records the success, and takes the letter off the list. After a failure, a new ``given_up`` follows
   instead, and the operator can ask again.

Each step is a single write, and the worker acknowledges the request last. If it dies before that, the request is
delivered again.

A durable consumer never delivers a terminated event again, and resetting it would repeat all later events. Moving the
dead letter to another queue would take two writes, and a crash between them would lose or duplicate it.
"""

from __future__ import annotations

import json
from dataclasses import dataclass

from nats.aio.msg import Msg
from nats.js.api import AckPolicy, ConsumerConfig, ConsumerInfo

from fedbus.bus.broker.connection import BrokerConnection
from fedbus.bus.broker.direct_get import is_broker_reply
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.crash_points import crash_point
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import (
    DLQ_STREAM,
    EVENT_STREAM,
    NO_CONSUMER,
    DlqSubject,
    dlq_filter,
    event_subject,
    matches,
    parse_dlq_subject,
)
from fedbus.bus.stream.dead_letters import DeadLetter, newest_on_dlq, put_if_last, send_to_dlq
from fedbus.bus.stream.pull_reader import metadata_of
from fedbus.bus.stream.valid_events import event_in
from fedbus.bus.workers.backlogs import list_consumers
from fedbus.bus.workers.consumer import EventDelivery, PullConsumer

MAX_RETRIES_PENDING = 16
"""Retry requests that the workers of one consumer may hold at a time."""


class DeadLetterMalformedError(FedbusError):
    """This dead letter cannot be retried, because it is not a valid event for this version.

    Correct the publisher, or upgrade fedbus.
    """

    code = "letter_malformed"


class DeadLetterUnclaimedError(FedbusError):
    """This dead letter cannot be retried, because no worker processes it.

    Start the agent that failed, and retry. Dispatcher, aggregator and gateway read their events again when they
    restart. A round that the dispatcher refused stays while its run is open.
    """

    code = "letter_unclaimed"


@dataclass(frozen=True)
class Retry:
    """The result of a retry request.

    Attributes:
        asked: consumers that receive the event again because of this request.
        asked_before: consumers that an earlier request reached, and that have not handled the event yet.
    """

    asked: tuple[str, ...]
    asked_before: tuple[str, ...]


class RetryConsumer(PullConsumer):
    """Delivers the events that an operator wants the workers of ``consumer`` to retry."""

    stream = DLQ_STREAM

    def __init__(self, consumer: PullConsumer) -> None:
        config = ConsumerConfig(
            durable_name=consumer.name,
            ack_policy=AckPolicy.EXPLICIT,
            ack_wait=consumer.ack_wait_s,
            # ``_deliver`` limits the attempts. If the broker did, a request could end without a new dead letter.
            max_deliver=-1,
            max_ack_pending=MAX_RETRIES_PENDING,
            filter_subject=dlq_filter("retry", consumer.name),
        )
        super().__init__(consumer.connection, config)
        self.max_deliver = consumer.max_deliver

    async def _deliver(self, message: Msg) -> EventDelivery | None:
        """Return the event that a request names, or ``None`` after ending a request that needs no worker."""
        if parse_dlq_subject(message.subject) is None or is_broker_reply(message):
            # Only the operator may publish requests. A reply of the broker would be a forged one: see
            # ``direct_get.REPLY_HEADER``.
            await self._terminate(message)
            return None
        sequence = _subject_of(message).sequence
        attempt = metadata_of(message).delivered
        _, is_handled = await newest_on_dlq(self.connection, DlqSubject("handled", self.name, sequence))
        if is_handled:
            # Only the acknowledgement was lost.
            await super().acknowledge(message)
            return None
        stored = await read_event_at(self.connection, sequence)
        if isinstance(stored, str):
            await self.send_to_dlq(message, reason=stored)
        elif 0 < self.max_deliver < attempt:
            # A ``max_deliver`` of -1 means that there is no limit.
            await self.send_to_dlq(message, f"its worker ended {attempt - 1} times while handling it")
        else:
            return EventDelivery(stored, attempt, message, self)
        return None

    async def acknowledge(self, message: Msg) -> None:
        """Record that the event was handled, and then acknowledge the request.

        After a crash in between, the request is delivered again, and the record shows that the event was handled.
        """
        crash_point("worker.handled_again")
        await _record_handled(self.connection, self.name, _subject_of(message).sequence, b"")
        crash_point("worker.noted")
        await super().acknowledge(message)

    async def send_to_dlq(self, message: Msg, reason: str, *, malformed: bool = False) -> None:
        """Write a new dead letter for the event with the reason of this failure, and then end the request.

        The write must follow the letter that the request names, so a redelivered request adds no second one.
        ``malformed`` belongs to the base class's signature, and has no effect here.
        """
        sequence = _subject_of(message).sequence
        original = await self.connection.message_at(EVENT_STREAM, sequence)
        subject = original.subject if original and original.subject else ""
        body = original.data if original and original.data else b""
        if await send_to_dlq(
            self.connection,
            sequence,
            subject,
            reason,
            body,
            consumer=self.name,
            replaces=_dead_letter_sequence(message),
        ):
            self.buried += 1
        await self._terminate(message)


async def retry(connection: BrokerConnection, dead_letter: DeadLetter) -> Retry:
    """Request that the consumer which could not handle an event tries again. Safe to repeat.

    If the event was malformed for an earlier version and is valid for this one, all consumers of its type that accept
    retries receive it.

    Raises:
        DeadLetterMalformedError: the event is not valid, or is no longer in the stream.
        DeadLetterUnclaimedError: no worker accepts it.
    """
    stored = await read_event_at(connection, dead_letter.sequence)
    if isinstance(stored, str):
        raise DeadLetterMalformedError(
            f"cannot retry {dead_letter.sequence}: {stored}", hint="correct the program that published it"
        )
    consumers = await _accepting_consumers(connection, dead_letter, event_subject(stored.event.data))
    if not consumers:
        consumer = dead_letter.consumer
        why = f"no worker of {consumer} accepts retries" if consumer else "no worker handles events of this type"
        raise DeadLetterUnclaimedError(
            f"cannot retry {dead_letter.sequence}: {why}",
            hint="start the agent; an agent that follows the whole stream reads the event again when it restarts",
        )
    is_new = {consumer: await _request_retry(connection, dead_letter, consumer) for consumer in consumers}
    asked = tuple(name for name, new in is_new.items() if new)
    asked_before = tuple(name for name, new in is_new.items() if not new)
    return Retry(asked, asked_before)


async def settle(connection: BrokerConnection, dead_letter: DeadLetter, reason: str) -> None:
    """Remove an event from the list of dead letters without handling it.

    The dead letter stays in the DLQ. A separate message records the reason.
    """
    note = json.dumps({"settled": reason}).encode()
    await _record_handled(connection, dead_letter.consumer or NO_CONSUMER, dead_letter.sequence, note)


async def _record_handled(connection: BrokerConnection, consumer: str, sequence: int, note: bytes) -> None:
    """Write the record that takes a dead letter off the list, unless it exists.

    ``note`` is the record's body. It is empty after a successful retry, and has the operator's reason after ``settle``.
    """
    handled = DlqSubject("handled", consumer, sequence)
    newest, is_recorded = await newest_on_dlq(connection, handled)
    if not is_recorded:
        await put_if_last(connection, handled, note, replaces=newest)


async def read_event_at(connection: BrokerConnection, sequence: int) -> Stored | str:
    """Return the event with this sequence in the event stream, or the reason why there is none."""
    message = await connection.message_at(EVENT_STREAM, sequence)
    if message is None:
        return "the event is no longer in the stream"
    return event_in(connection, message) or "the event is not valid"


async def _request_retry(connection: BrokerConnection, dead_letter: DeadLetter, consumer: str) -> bool:
    """Write a retry request for ``consumer``; return false if there is one since the event became a dead letter.

    ``dlq_sequence`` and ``previous`` are positions in the DLQ, so the larger one is newer.
    """
    request = DlqSubject("retry", consumer, dead_letter.sequence)
    previous, is_request = await newest_on_dlq(connection, request)
    if is_request and previous > dead_letter.dlq_sequence:
        return False
    # The request names the current dead letter, so that a failed retry can replace exactly that one.
    replaced, _ = await newest_on_dlq(connection, DlqSubject("given_up", consumer, dead_letter.sequence))
    return await put_if_last(connection, request, json.dumps({"letter": replaced}).encode(), replaces=previous)


async def _accepting_consumers(connection: BrokerConnection, dead_letter: DeadLetter, subject: str) -> list[str]:
    """Return the consumers whose workers accept a retry of this event. They have a consumer on the DLQ as well."""
    accepting = {info.name for info in await list_consumers(connection, DLQ_STREAM)}
    if dead_letter.consumer:
        return [dead_letter.consumer] if dead_letter.consumer in accepting else []
    # The letter of a malformed event names no consumer, so take all whose filters match the event's subject.
    candidates = [info for info in await list_consumers(connection, EVENT_STREAM) if info.name in accepting]
    return sorted(info.name for info in candidates if _receives(info, subject))


def _receives(consumer: ConsumerInfo, subject: str) -> bool:
    config = consumer.config
    if config.filter_subjects:
        return any(matches(filter_, subject) for filter_ in config.filter_subjects)
    return matches(config.filter_subject or ">", subject)


def _subject_of(message: Msg) -> DlqSubject:
    subject = parse_dlq_subject(message.subject)
    assert subject is not None
    return subject


def _dead_letter_sequence(message: Msg) -> int:
    """Return the DLQ sequence of the dead letter that a retry request names; 0 if it is missing or invalid."""
    try:
        sequence = int(json.loads(message.data)["letter"])
    except ValueError, KeyError, TypeError, OverflowError, RecursionError:
        return 0
    return sequence if 0 <= sequence < 2**63 else 0
