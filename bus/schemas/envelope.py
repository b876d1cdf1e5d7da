"""The CloudEvents 1.0 envelope of durable events, as structured JSON.

Its ``traceparent`` follows W3C Trace Context. An event is written once on its subject, so the subject identifies its
span. Every process that exports spans of an event gets the same ids, at any time.
"""

from __future__ import annotations

import functools
import hashlib
import re
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Literal
from uuid import uuid4

from pydantic import AwareDatetime, BaseModel, ConfigDict, Field, SerializeAsAny, ValidationError
from pydantic_core import from_json

from fedbus.bus.errors import MalformedEventError
from fedbus.bus.schemas.payload import Payload, payload_of
from fedbus.bus.schemas.problems import describe_error
from fedbus.bus.schemas.subjects import event_subject

CONTENT_TYPE = "application/cloudevents+json"
TYPE_PREFIX = "fedbus."
MAX_EVENT_BYTES = 320 * 1024
"""Largest message in the event stream: the labels of a user with `MAX_EXAMPLES_PER_USER` examples take 250,000 bytes.
Larger data belongs in the object store."""
_HEADER_BYTES = 1024
"""Bytes of a message that are reserved for its headers, which count against the stream's limit as well."""
_OWN_SOURCE = re.compile(r"fedbus/(simulate|.+/\d+)")
"""The source of a simulation's events, and that of a ``Bus``, which ends with the id of its process."""


class Event(BaseModel):
    """An event with its CloudEvents envelope. Events are immutable once published.

    Attributes:
        type: ``fedbus.<noun>.<verb>``, which determines the class of ``data``.
        subject: the CloudEvents subject, here the NATS subject that the event is published on.
        correlationid: name of the run.
        causationid: id of the event that caused this one.
        cpums: milliseconds of CPU time that the publisher used since its previous event.
        privatedata: set if ``data`` lacks fields that this login may not read (``fedbus.bus.schemas.private_fields``).
    """

    model_config = ConfigDict(frozen=True, extra="ignore")

    specversion: Literal["1.0"] = "1.0"
    id: str = Field(min_length=1, max_length=128)
    source: str = Field(min_length=1, max_length=256)
    type: str = Field(min_length=1, max_length=128)
    subject: str | None = Field(default=None, max_length=256)
    time: AwareDatetime | None = None
    datacontenttype: str = "application/json"
    traceparent: str | None = Field(default=None, max_length=64)
    correlationid: str | None = Field(default=None, max_length=128)
    causationid: str | None = Field(default=None, max_length=128)
    cpums: int | None = Field(default=None, ge=0)
    privatedata: str | None = None
    data: SerializeAsAny[Payload]

    @property
    def is_foreign(self) -> bool:
        """Whether another program than fedbus has written the event.

        Such a program may have copied the envelope of the event that it answers. That has another subject.
        """
        return not (_OWN_SOURCE.fullmatch(self.source) and self.subject == event_subject(self.data))

    def to_json(self) -> bytes:
        """Return the message body."""
        return self.model_dump_json(exclude_none=True).encode()


@dataclass(frozen=True)
class Stored:
    """An event from the stream, with its sequence number and the time at which the broker stored it.

    CloudEvents makes an event's own time optional. One without it gets the broker's, so that no reader has to check.
    """

    sequence: int
    time: datetime
    event: Event

    def __post_init__(self) -> None:
        if self.event.time is None:
            object.__setattr__(self, "event", self.event.model_copy(update={"time": self.time}))


def new_event(data: Payload, *, source: str, cause: Event | None = None, cpu_ms: int = 0) -> Event:
    """Wrap ``data`` in a new event that is dated now.

    Args:
        source: the publishing program, as CloudEvents defines it.
        cause: the event that this one reacts to.
        cpu_ms: milliseconds of CPU time that the publisher used since its previous event.
    """
    return Event(
        id=str(uuid4()),
        source=source,
        type=TYPE_PREFIX + data.TYPE,
        subject=event_subject(data),
        time=datetime.now(UTC),
        traceparent=traceparent(data),
        correlationid=data.run,
        causationid=cause.id if cause else None,
        cpums=cpu_ms or None,
        data=data,
    )


def message_body(event: Event) -> bytes:
    """Return the message body of an event to publish.

    Raises:
        MalformedEventError: it is larger than the stream accepts.
    """
    body = event.to_json()
    if len(body) > MAX_EVENT_BYTES - _HEADER_BYTES:
        raise MalformedEventError(
            f"{event.type} is {len(body)} bytes long, the limit is {MAX_EVENT_BYTES - _HEADER_BYTES}",
            hint="store large data as an object, and put its reference into the event",
        )
    return body


def parse_event(body: bytes) -> Event:
    """Return the event in a message body.

    Raises:
        MalformedEventError: the body is not JSON, or see ``event_of``.
        NoWordsError: this process has not imported any classes of payloads, so it knows no type of event.
    """
    try:
        return event_of(from_json(body))
    except ValueError as error:
        raise MalformedEventError(f"not a CloudEvents 1.0 event: {error}") from None


def event_of(fields: object) -> Event:
    """Return the event in the parsed JSON of a message body.

    Raises:
        MalformedEventError: it is not a CloudEvent, has an unknown type, or its payload breaks the schema.
        NoWordsError: this process has not imported any classes of payloads, so it knows no type of event.
    """
    type_ = fields.get("type") if isinstance(fields, dict) else None
    if not isinstance(fields, dict) or not isinstance(type_, str) or not isinstance(fields.get("data"), dict):
        raise MalformedEventError("not a CloudEvents 1.0 event: it needs a string type and an object data")
    payload_class = payload_of(type_.removeprefix(TYPE_PREFIX))
    try:
        return Event.model_validate(fields | {"data": payload_class.model_validate(fields["data"])})
    except ValidationError as error:
        raise MalformedEventError(f"{type_}: {describe_error(error)}") from None


@functools.lru_cache
def trace_id(trace: str) -> str:
    """Return the trace id, 32 hexadecimal digits, for the name that all events of a trace share."""
    return hashlib.sha256(trace.encode()).hexdigest()[:32]


def span_id(subject: str) -> str:
    """Return the span id, 16 hexadecimal digits, of the event on this subject."""
    return hashlib.sha256(subject.encode()).hexdigest()[:16]


def traceparent(data: Payload) -> str:
    """Return the ``traceparent`` of an event: version 00, trace id, span id, and the flag 01 for "sampled"."""
    return f"00-{trace_id(data.trace)}-{span_id(event_subject(data))}-01"
