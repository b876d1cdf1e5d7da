"""Write to the dead-letter queue (DLQ): messages that are not valid events, and events that a consumer cannot handle.

The DLQ's size is limited, and malformed messages must not displace other dead letters. So they are limited by *sender*.
The broker does not record who published a message, so all messages of one event type count as those of one sender:

1. A sender's first ``MAX_OWN_SUBJECTS`` malformed messages get dead letters on subjects of their own.
2. Further ones count as a flood.
"""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime
from weakref import WeakKeyDictionary

from nats.js.api import RawStreamMsg

from fedbus.bus.broker.connection import BrokerConnection
from fedbus.bus.broker.direct_get import DirectMessage, is_broker_reply, read_stored
from fedbus.bus.broker.erasure import erase_message, erased_sequences
from fedbus.bus.process.logs import escaped
from fedbus.bus.schemas.subjects import (
    DLQ_STREAM,
    EVENT_STREAM,
    DlqSubject,
    flood_subject,
    parse_dlq_subject,
    sender_of,
)

REASON = "Fedbus-Reason"
SUBJECT = "Fedbus-Subject"
"""Headers of a dead letter: why it is one, and the subject of the event."""
SEQUENCE = "Fedbus-Sequence"
COUNT = "Fedbus-Count"
"""Headers of dead letters from a flood: the event's sequence, and how many their shared subject has had so far."""
MAX_OWN_SUBJECTS = 32
"""Most malformed messages of one sender whose dead letters get subjects of their own. Each connection counts anew."""
MAX_BODY_BYTES = 4_096
"""Bytes of a message that are copied to its dead letter. The whole message is in the event stream."""
_separate: WeakKeyDictionary[BrokerConnection, dict[str, set[int]]] = WeakKeyDictionary()
"""For each connection and sender, the sequences of events whose dead letters have their own subjects."""


@dataclass(frozen=True)
class DeadLetter:
    """A message that is not a valid event, or an event that a consumer could not handle.

    Attributes:
        sequence: sequence of the message in the event stream.
        subject: subject of the message. If the broker reported that the event was never acknowledged, the subject of
            that advisory.
        time: when it became a dead letter.
        reason: why.
        body: the first bytes of the message, or the body of the advisory.
        consumer: the durable consumer that could not handle the event; empty if it is not a valid event.
        dlq_sequence: sequence of the dead letter in the DLQ.
        retry_at: time of a retry request, unless the retry has failed as well.
        unkept: how many earlier dead letters of the same sender were deleted, to limit the size of the DLQ.
    """

    sequence: int
    subject: str
    time: datetime
    reason: str
    body: bytes
    consumer: str = ""
    dlq_sequence: int = 0
    retry_at: datetime | None = None
    unkept: int = 0


async def send_to_dlq(
    connection: BrokerConnection,
    sequence: int,
    subject: str,
    reason: str,
    body: bytes,
    *,
    consumer: str = "",
    replaces: int = 0,
) -> bool:
    """Write a dead letter for the message with this sequence in the event stream.

    Args:
        consumer: the durable consumer that could not handle the event; empty if it is not a valid event.
        replaces: DLQ sequence of the event's previous dead letter, if it was retried since.

    Returns:
        False if the message has a dead letter already. During a flood, also if a newer message of the same sender has
        one.
    """
    headers = {REASON: escaped(reason)[:1000], SUBJECT: subject}
    if not consumer and not await _gets_own_subject(connection, sender_of(subject), sequence):
        return await _put_in_flood(connection, sender_of(subject), sequence, body[:MAX_BODY_BYTES], headers)
    dlq_subject = DlqSubject("given_up" if consumer else "malformed", consumer, sequence)
    return await put_if_last(connection, dlq_subject, body[:MAX_BODY_BYTES], headers, replaces=replaces)


async def _gets_own_subject(connection: BrokerConnection, sender: str, sequence: int) -> bool:
    """Return whether a malformed message is among the sender's first, which get their own subjects. If so, count it."""
    separate = _separate.setdefault(connection, {})
    if sender not in separate:
        last = await connection.last_message(DLQ_STREAM, flood_subject(sender))
        # A reply of the broker would be a forged dead letter: see ``direct_get.REPLY_HEADER``.
        flooded = last is not None and not is_broker_reply(last)
        # If a flood began before this connection, the sender has no subjects left. Negative numbers fill its set,
        # because they match no real sequence.
        separate[sender] = set(range(-MAX_OWN_SUBJECTS, 0)) if flooded else set()
    if sequence not in separate[sender] and len(separate[sender]) >= MAX_OWN_SUBJECTS:
        return False
    separate[sender].add(sequence)
    return True


async def _put_in_flood(
    connection: BrokerConnection, sender: str, sequence: int, body: bytes, headers: dict[str, str]
) -> bool:
    """Write the dead letter to the sender's flood subject. Return False if that has it or a newer one already."""
    # The write fails if another process has written there since the read. Then read the count again.
    while True:
        last = await connection.last_message(DLQ_STREAM, flood_subject(sender))
        previous = dict(last.headers) if last and last.headers else {}
        if int_header(previous, SEQUENCE) >= sequence:
            if await _is_genuine(connection, sender, last):
                return False
            # Every agent's login may write dead letters. A forged one with a high sequence must not suppress real ones.
            previous = {}
        numbers = {SEQUENCE: str(sequence), COUNT: str(int_header(previous, COUNT) + 1)}
        replaces = last.seq if last and last.seq else 0
        if await put_if_last(connection, flood_subject(sender), body, headers | numbers, replaces=replaces):
            return True


async def _is_genuine(connection: BrokerConnection, sender: str, message: RawStreamMsg | None) -> bool:
    """Return whether a message on a flood subject matches an event that exists and is from this sender."""
    if message is None or is_broker_reply(message):
        return False
    event = await connection.message_at(EVENT_STREAM, int_header(dict(message.headers or {}), SEQUENCE))
    if event is None or sender_of(event.subject or "") != sender:
        return False
    original = event.data or b""
    copy = message.data or b""
    return original[:MAX_BODY_BYTES] == copy


def int_header(headers: dict[str, str], name: str) -> int:
    """Return the integer in a header, or 0 if it is missing or invalid."""
    text = headers.get(name, "")
    # Up to 18 digits always fit into the broker's 64-bit sequences.
    return int(text) if text.isascii() and text.isdecimal() and len(text) < 19 else 0


async def put_if_last(
    connection: BrokerConnection,
    subject: DlqSubject | str,
    body: bytes,
    headers: dict[str, str] | None = None,
    *,
    replaces: int,
) -> bool:
    """Write a message to the DLQ if ``replaces`` is the sequence of the last one on its subject, or 0 if it has none.

    Return whether the message was written.
    """
    return (
        await connection.publish_if_last(str(subject), body, replaces, headers=headers, stream=DLQ_STREAM) is not None
    )


async def newest_on_dlq(connection: BrokerConnection, subject: DlqSubject) -> tuple[int, bool]:
    """Return the DLQ sequence of the newest message on a subject, or 0, and whether the message is genuine.

    A message that the broker wrote there as a reply to a request is not genuine. A conditional write still has to state
    its sequence.
    """
    message = await connection.last_message(DLQ_STREAM, str(subject))
    if message is None:
        return 0, False
    return message.seq or 0, not is_broker_reply(message)


async def erase_dead_letters(connection: BrokerConnection) -> None:
    """Erase the dead letters of events that were erased from the event stream, because they contain copies of them."""
    events = await erased_sequences(connection)
    letters = [
        letter.sequence async for letter in read_stored(connection, DLQ_STREAM, ">") if _event_of(letter) in events
    ]
    for sequence in letters:
        await erase_message(connection, DLQ_STREAM, sequence)


def _event_of(letter: DirectMessage) -> int:
    """Return the sequence of the event that a dead letter copies, or 0. An advisory of the broker copies none."""
    # A dead letter's own subject contains the sequence. The shared subject of a flood does not, so a header has it.
    subject = parse_dlq_subject(letter.subject)
    return subject.sequence if subject else int_header(letter.headers, SEQUENCE)
