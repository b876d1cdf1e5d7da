"""Find the valid event among the messages that the event stream has on a subject.

The stream can also contain malformed messages, and replies of the broker that a client has directed to an event's
subject.
"""

from __future__ import annotations

import contextlib
from collections.abc import Awaitable, Callable

from nats.js.api import RawStreamMsg

from fedbus.bus.broker.connection import BrokerConnection
from fedbus.bus.broker.direct_get import is_broker_reply, is_broker_reply_at, read_stored
from fedbus.bus.errors import MalformedEventError
from fedbus.bus.schemas.envelope import Event, Stored, parse_event
from fedbus.bus.schemas.subjects import EVENT_STREAM, event_subject

_MESSAGES_PER_READ = 16
"""Messages on one subject that are read at a time. There is usually one."""


async def find_event(
    connection: BrokerConnection, subject: str, is_possible: Callable[[Stored], Awaitable[bool]]
) -> tuple[Stored | None, int]:
    """Return the event that counts on ``subject``, and the sequence of the last message there, or 0.

    The first valid and possible event counts. Replies of the broker are skipped too. Otherwise, a client that may not
    publish an event could forge it, by using the event's subject as the reply subject of a request.
    """
    last = await connection.last_message(EVENT_STREAM, subject)
    if last is None:
        return None, 0
    assert last.seq is not None
    stored = read_stored(connection, EVENT_STREAM, subject, batch=_MESSAGES_PER_READ)
    async with contextlib.aclosing(stored) as messages:
        async for message in messages:
            event = _parsed(connection, message.data, subject)
            if event is None or await is_broker_reply_at(connection, EVENT_STREAM, message.sequence):
                continue
            candidate = Stored(message.sequence, message.time, event)
            if await is_possible(candidate):
                return candidate, last.seq
    return None, last.seq


def event_in(connection: BrokerConnection, message: RawStreamMsg | None) -> Stored | None:
    """Return the event in a message from the stream's leader; ``None`` if it is invalid or a reply of the broker."""
    if message is None or message.seq is None or message.time is None or is_broker_reply(message):
        return None
    event = _parsed(connection, message.data or b"", message.subject or "")
    return None if event is None else Stored(message.seq, message.time, event)


def _parsed(connection: BrokerConnection, body: bytes, subject: str) -> Event | None:
    """Return the event in a stored message; ``None`` if it is malformed or on another event's subject."""
    try:
        event = connection.private_fields.decrypt(parse_event(body))
    except MalformedEventError:
        return None
    return event if event_subject(event.data) == subject else None
