"""Erase stored messages, and keep notes that tell an erased event from a lost one.

A JetStream purge would only hide a message until the broker compacts its file, which it may never do. So the broker is
asked to overwrite each message instead, although that rewrites a file of up to 8 MB each time.

When a reader finds a hole in the stream's sequence numbers, it reports a damaged store. To prevent that, the sequences
to erase are first listed in a *note*, a message in the separate stream of deletions, which readers consult.
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import Callable, Sequence
from itertools import batched

from nats.js.errors import APIError
from pydantic import TypeAdapter, ValidationError

from fedbus.bus.broker.connection import BrokerConnection
from fedbus.bus.broker.direct_get import REPLY_HEADER, read_at_leader
from fedbus.bus.broker.stream_contents import stream_state
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.subjects import DELETION_STREAM, EVENT_STREAM, deletion_subject

NOTES = deletion_subject("events")
"""Subject of the notes. Each lists the sequences of events, and is written before these are erased."""
EVENTS_PER_NOTE = 20_000
"""With this many sequences, a note stays far below the broker's largest message."""
_SEQUENCES = TypeAdapter(list[int])


class ErasureRefusedError(FedbusError):
    """The broker does not erase a message. Earlier versions created an event stream that forbids it.

    See [stores of earlier versions](../operate/maintenance.md#erasing), and then repeat the command.
    """

    code = "erasure_refused"


async def check_erasable(connection: BrokerConnection) -> None:
    """Raise ErasureRefusedError if the event stream forbids deletions."""
    if (await connection.stream_info(EVENT_STREAM)).config.deny_delete:
        raise ErasureRefusedError(
            "an earlier version has made the broker's events undeletable; nothing was changed",
            hint="restart fedbus up or fedbus broker; for other brokers, see docs/operate/maintenance.md",
        )


async def erase_message(connection: BrokerConnection, stream: str, sequence: int) -> None:
    """Have the broker overwrite a message. Safe to repeat."""
    try:
        await connection.persist(lambda: connection.js.delete_msg(stream, sequence))
    except APIError as error:
        # The broker also answers with an error if the message is already gone, which counts as success.
        if await connection.message_at(stream, sequence) is not None:
            raise ErasureRefusedError(
                f"the broker does not erase message {sequence} of {stream}: {error.description}",
                hint="look at the broker's log, and repeat the command",
            ) from None


async def erase_events(connection: BrokerConnection, sequences: Sequence[int], on_erased: Callable[[], object]) -> None:
    """Erase the events with these ascending sequences, and call ``on_erased`` after each.

    An empty note marks the end. Gateways notice the new note, and drop the events that they hold in memory.
    """
    for listed in batched(sequences, EVENTS_PER_NOTE, strict=False):
        await _write_note(connection, listed)
    # Erase the newest first. A later event may be understandable only with an earlier one, and after an interruption
    # the next attempt has to judge the remaining events again.
    for sequence in reversed(sequences):
        await erase_message(connection, EVENT_STREAM, sequence)
        on_erased()
    await _write_note(connection, ())


async def _write_note(connection: BrokerConnection, sequences: Sequence[int]) -> None:
    note = json.dumps(list(sequences)).encode()
    await connection.persist(lambda: connection.js.publish(NOTES, note, stream=DELETION_STREAM))


async def count_notes(connection: BrokerConnection) -> int:
    """Return the number of notes, which grows with each erasure, or 0 if the broker answers with an error."""
    with contextlib.suppress(APIError):
        return (await stream_state(connection, DELETION_STREAM, NOTES)).subjects.get(NOTES, 0)
    return 0


async def erased_sequences(connection: BrokerConnection) -> set[int]:
    """Return the sequences of the events that are erased, or about to be."""
    if await count_notes(connection):
        async for note in read_at_leader(connection, DELETION_STREAM, NOTES, start=connection.last_erasure + 1):
            # A reply of the broker would be a forged note: see ``REPLY_HEADER``.
            if REPLY_HEADER not in note.headers:
                with contextlib.suppress(ValidationError):
                    connection.erased.update(_SEQUENCES.validate_json(note.data))
            connection.last_erasure = note.sequence
    return connection.erased
