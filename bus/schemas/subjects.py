"""Build and parse the NATS subjects of events, live messages, dead letters, join tokens and deletions.

- ``ev.<run>.<noun>.<verb>[.<token>…]``: durable events, with the tokens that their class declares
  (``fedbus.bus.schemas.payload``).
- ``<type>.<token>…``: live messages.
- ``dlq.<stream sequence>``: dead letters that are not valid events.
- ``dlq.<given_up|retry|handled>.<consumer>.<stream sequence>``: events that a consumer could not handle, and what
  happened to them since.
- ``dlq.newest.<noun-verb>``: the newest dead letters from a flood of malformed messages.
- ``token.<id>``: records of join tokens.
- ``deleted.<upload>``: why the chunks of an upload to the object store were deleted.
- ``audit.<action>.…``: the audit trail (``fedbus.bus.schemas.audit``).
"""

from __future__ import annotations

import functools
import re
from dataclasses import dataclass
from typing import Literal

from fedbus.bus.errors import MalformedEventError, MalformedSubjectError
from fedbus.bus.schemas.buckets import SHARED, stream_of
from fedbus.bus.schemas.payload import BusMessage, Live, Payload, payload_of
from fedbus.bus.schemas.values import NAME_PATTERN

EVENTS = "ev.>"
EVENT_STREAM = "EVENTS"
"""Name of the stream that stores the events."""
DLQ_STREAM = "DLQ"
TOKEN_STREAM = "TOKENS"
DELETION_STREAM = "DELETIONS"
OBJECT_STREAM = stream_of(SHARED)
DEAD_LETTERS = "dlq.>"
ALL_TOKENS = "token.*"
ALL_DELETIONS = "deleted.*"
_SEQUENCE = re.compile(r"[1-9]\d{0,18}")
_MIN_TOKENS = 4
"""Number of tokens in the shortest event subject: ``ev.<run>.<noun>.<verb>``."""


@functools.cache
def address(message: type[BusMessage]) -> str:
    """Return the subject of a message class, with a field name in braces for each variable token."""
    head = f"ev.{{run}}.{message.TYPE}" if issubclass(message, Payload) else message.TYPE
    return ".".join([head, *(f"{{{name}}}" for name in _tokens_after_type(message))])


def event_subject(payload: Payload) -> str:
    """Return the subject that a payload must be published on."""
    return address(type(payload)).format_map(vars(payload))


def live_subject(live: Live) -> str:
    """Return the subject that a live message is published on."""
    return address(type(live)).format_map(vars(live))


def filter_of(message: type[BusMessage], **tokens: str | int) -> str:
    """Return the filter for all messages of a class, or only for those with these token values."""
    values = {name: valid_token(str(token)) for name, token in tokens.items()}
    parts = address(message).format_map({name: values.get(name, "*") for name in message.TOKENS}).split(".")
    # Replace the wildcards at the end by one ">", which matches all remaining tokens.
    fixed = len(parts)
    while parts[fixed - 1] == "*":
        fixed -= 1
    if fixed < len(parts):
        parts[fixed:] = [">"]
    return ".".join(parts)


def events_of(run: str) -> str:
    """Return the filter for all events of one run."""
    return f"ev.{valid_token(run)}.>"


def events_of_type(type_: str, run: str = "*") -> str:
    """Return the filter for all events of one type, in one run or in all."""
    payload = payload_of(type_)
    return filter_of(payload) if run == "*" else filter_of(payload, run=run)


def _tokens_after_type(message: type[BusMessage]) -> list[str]:
    """Return the names of the tokens that follow the type. An event's run precedes it."""
    if issubclass(message, Payload):
        return [name for name in message.TOKENS if name != "run"]
    return list(message.TOKENS)


DlqMessageKind = Literal["malformed", "given_up", "retry", "handled"]
_CONSUMER_KINDS: tuple[DlqMessageKind, ...] = ("given_up", "retry", "handled")
"""Kinds of messages whose subject names a consumer."""


NO_CONSUMER = "malformed"
"""Stands for the consumer in records about malformed messages, which concern none."""


@dataclass(frozen=True)
class DlqSubject:
    """The subject of a message in the dead-letter queue, which concerns the event with this stream sequence.

    Attributes:
        kind: ``malformed``: the message is not a valid event. ``given_up``: ``consumer`` could not handle the event.
            ``retry``: an operator requests that ``consumer`` tries again. ``handled``: ``consumer`` has handled it
            since, or an operator has removed it from the list of dead letters.
        consumer: name of the durable consumer; empty if ``malformed``. An operator removes a malformed message from the
            list with the name ``NO_CONSUMER``.
        sequence: sequence of the event in the event stream.
    """

    kind: DlqMessageKind
    consumer: str
    sequence: int

    def __str__(self) -> str:
        if self.kind == "malformed":
            return f"dlq.{self.sequence}"
        return f"dlq.{self.kind}.{self.consumer}.{self.sequence}"


def parse_dlq_subject(subject: str) -> DlqSubject | None:
    """Split a subject of the dead-letter queue into its parts; ``None`` if it does not concern a single event."""
    match subject.split("."):
        case ["dlq", number] if _SEQUENCE.fullmatch(number):
            return DlqSubject("malformed", "", int(number))
        case ["dlq", kind, consumer, number] if kind in _CONSUMER_KINDS and _SEQUENCE.fullmatch(number):
            return DlqSubject(kind, consumer, int(number))
    return None


def dlq_filter(kind: DlqMessageKind, consumer: str = "*") -> str:
    """Return the filter for all messages of one kind in the dead-letter queue, of one consumer or of all."""
    if kind == "malformed":
        return "dlq.*"
    return f"dlq.{kind}.{consumer if consumer == '*' else valid_token(consumer)}.*"


_FLOOD_PREFIX = "dlq.newest."
"""Prefix of the subjects that hold only the newest dead letters of a flood: many malformed messages of one sender."""
UNKNOWN_SENDER = "other"
"""Sender of malformed messages whose subject does not belong to a declared event type."""


def flood_subject(sender: str = "*") -> str:
    """Return the subject that the dead letters of one sender share during a flood, or the filter for all senders."""
    return _FLOOD_PREFIX + (sender if sender == "*" else valid_token(sender))


def is_flood_subject(subject: str) -> bool:
    """Return whether this is a subject from ``flood_subject``."""
    return subject.startswith(_FLOOD_PREFIX)


def sender_of(subject: str) -> str:
    """Return the sender that a malformed message on this subject is attributed to.

    The broker does not record the publisher. All roles that may publish the subject's event type count as one sender.
    """
    parts = subject.split(".")
    if parts[0] != "ev" or len(parts) < _MIN_TOKENS:
        return UNKNOWN_SENDER
    noun, verb = parts[2:4]
    try:
        payload_of(f"{noun}.{verb}")
    except MalformedEventError:
        # No event of this type is declared.
        return UNKNOWN_SENDER
    return f"{noun}-{verb}"


def matches(filter_: str, subject: str) -> bool:
    """Return whether ``subject`` matches ``filter_``, by the rules of NATS."""
    pattern = filter_.split(".")
    tokens = subject.split(".")
    if pattern[-1] == ">":
        pattern.pop()
        if len(tokens) <= len(pattern):
            return False
        tokens = tokens[: len(pattern)]
    return len(pattern) == len(tokens) and all(
        part in ("*", token) for part, token in zip(pattern, tokens, strict=True)
    )


def covers(wide: str, narrow: str) -> bool:
    """Return whether every subject that matches the filter ``narrow`` also matches the filter ``wide``."""
    # ``matches`` lets a "*" stand for a ">", which is more than one token.
    return matches(wide, narrow) and (wide.endswith(">") or not narrow.endswith(">"))


def token_subject(name: str) -> str:
    """Return the subject of a join token's record."""
    return f"token.{valid_token(name)}"


def deletion_subject(upload: str) -> str:
    """Return the subject that records why an upload's chunks were deleted."""
    return f"deleted.{valid_token(upload.replace('.', '-'))}"


def upload_name(role: str | None, unique: str) -> str:
    """Return the name of an upload to the object store, which is part of its chunks' subject.

    It begins with the role of the uploader's login, such as "gateway", because a role may write chunks only on subjects
    with its own name.
    """
    return f"{valid_token(role)}.{unique}" if role else unique


def valid_token(token: str) -> str:
    """Return ``token`` if it is valid as one token of a subject.

    Raises:
        MalformedSubjectError: it is empty or longer than 64 characters, begins with ``-`` or ``_``, or has characters
            other than a to z, A to Z, digits, ``-`` and ``_``.
    """
    if not NAME_PATTERN.fullmatch(token):
        raise MalformedSubjectError(
            f"{token!r} cannot be a name",
            hint="use 1 to 64 of the characters a to z, A to Z, 0 to 9, '-' and '_', and begin with a letter or digit",
        )
    return token
