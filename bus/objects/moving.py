"""Move objects that an earlier version has stored in the shared bucket to one that fewer logins can read."""

from __future__ import annotations

import contextlib
import logging

from fedbus.bus.broker.connection import BrokerConnection
from fedbus.bus.broker.direct_get import is_broker_reply
from fedbus.bus.errors import ObjectCorruptError, ObjectMissingError
from fedbus.bus.objects.reader import ref_of
from fedbus.bus.objects.store import ObjectStore
from fedbus.bus.process.crash_points import crash_point
from fedbus.bus.schemas.subjects import DELETION_STREAM, deletion_subject

_MOVED_THROUGH = deletion_subject("moved")
log = logging.getLogger(__name__)


async def move_object(objects: ObjectStore, digest: str, bucket: str) -> bool:
    """Copy an object to ``bucket``, and only then erase it from the shared one. Return false if it is not there.

    After a kill, the next call does the rest.
    """
    # Not `find`: it misses an object whose erasure was interrupted.
    entry = await objects.bucket.newest_entry(f"sha256-{digest}")
    if entry is None:
        return False
    ref = ref_of(entry.meta)
    try:
        async with objects.local(ref) as content:
            await objects.put(content, media_type=ref.media_type, bucket=bucket)
    except (ObjectMissingError, ObjectCorruptError) as error:
        log.warning("a damaged object stays where every login can read it: %s", error.message)
        return False
    crash_point("moving.copied")
    return await objects.bucket.delete(entry, f"it has moved to the bucket {bucket}", erase=True)


async def moved_through(connection: BrokerConnection) -> int | None:
    """Return the sequence of the event up to which ``note_moved`` has marked the work as done, if there is one."""
    note = await connection.last_message(DELETION_STREAM, _MOVED_THROUGH)
    if note is not None and not is_broker_reply(note):
        with contextlib.suppress(ValueError):
            return int(note.data or b"")
    return None


async def note_moved(connection: BrokerConnection, sequence: int) -> None:
    """Record that nothing is left to move for the runs that began up to this sequence."""
    note = str(sequence).encode()
    await connection.persist(lambda: connection.js.publish(_MOVED_THROUGH, note, stream=DELETION_STREAM))
