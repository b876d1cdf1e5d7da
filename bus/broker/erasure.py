"""Erase stored messages, and keep notes that tell an erased event from a lost one.

A purge only hides a message until the broker compacts its file, which it may never do. To erase a message, the broker
overwrites its bytes. That rewrites a file of up to 8 MB each time.

Readers take a missing event for a damaged store. So the sequences are first listed in a note, a message in the stream
of deletions, which readers consult.
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import Callable, Sequence

from nats.js.errors import APIError
from pydantic import TypeAdapter, ValidationError

from fedbus.bus.broker.connection import BrokerConnection
from fedbus.bus.broker.direct_get import REPLY_HEADER, read_at_leader, stream_state
from fedbus.bus.broker.topology import DELETION_STREAM
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.subjects import EVENT_STREAM, deletion_subject

NOTES = deletion_subject("events")
"""Subject of the notes. Each lists the sequences of events, and is written before these are erased."""
EVENTS_PER_NOTE = 20_000
"""With so many sequences, a note stays far below the broker's largest message."""
_SEQUENCES = TypeAdapter(list[int])


class ErasureRefusedError(FedbusError):
    """The broker does not erase a message. Earlier versions created an event stream that forbids it.

    See [stores of earlier versions](maintenance.md#stores-of-earlier-versions), and then repeat the command.
    """

    code = "erasure_refused"


async def check_erasable(connection: BrokerConnection) -> None:
    """Raise ErasureRefusedError if the event stream forbids deletions."""
    if (await connection.stream_info(EVENT_STREAM)).config.deny_delete:
        raise ErasureRefusedError(
            "an earlier version has made the broker's events undeletable; nothing was changed",
            hint="restart fedbus up or fedbus broker; for other brokers, see docs/maintenance.md",
        )


async def erase_message(connection: BrokerConnection, stream: str, sequence: int) -> None:
    """Have the broker overwrite a message. Safe to repeat."""
    try:
        await connection.persist(lambda: connection.js.delete_msg(stream, sequence))
    except APIError as error:
        if await connection.message_at(stream, sequence) is not None:
            raise ErasureRefusedError(
                f"the broker does not erase message {sequence} of {stream}: {error.description}",
                hint="look at the broker's log, and repeat the command",
            ) from None


async def erase_events(connection: BrokerConnection, sequences: Sequence[int], on_erased: Callable[[], object]) -> None:
    """Erase events. End with an empty note, after which gateways drop their copies."""
    for start in range(0, len(sequences), EVENTS_PER_NOTE):
        await _write_note(connection, sequences[start : start + EVENTS_PER_NOTE])
    # An event can explain later ones, so it goes after them.
    for sequence in reversed(sequences):
        await erase_message(connection, EVENT_STREAM, sequence)
        on_erased()
    await _write_note(connection, ())


async def _write_note(connection: BrokerConnection, sequences: Sequence[int]) -> None:
    note = json.dumps(list(sequences)).encode()
    await connection.persist(lambda: connection.js.publish(NOTES, note, stream=DELETION_STREAM))


async def count_notes(connection: BrokerConnection) -> int:
    """Return a number that grows with each erasure. The permissions of all earlier versions allow this request."""
    with contextlib.suppress(APIError):
        return (await stream_state(connection, DELETION_STREAM, NOTES)).subjects.get(NOTES, 0)
    return 0


async def erased_sequences(connection: BrokerConnection) -> set[int]:
    """Return the sequences of the events that are erased, or about to be. A connection reads each note once."""
    if await count_notes(connection):
        async for note in read_at_leader(connection, DELETION_STREAM, NOTES, start=connection.last_erasure + 1):
            # Any role can have a reply of the broker stored here.
            if REPLY_HEADER not in note.headers:
                with contextlib.suppress(ValidationError):
                    connection.erased.update(_SEQUENCES.validate_json(note.data))
            connection.last_erasure = note.sequence
    return connection.erased
