"""Erase chosen events from the broker's disk, together with the objects that no other event needs.

Objects go first, and a document after the objects that it names. After an interruption, whatever is left can therefore
still be found from the events.

If a shared object has to go, the parts that kept events need are first stored as objects of their own.
"""

from __future__ import annotations

import contextlib
from collections import defaultdict
from collections.abc import Callable
from datetime import datetime
from enum import Enum, auto
from typing import NamedTuple

from fedbus.bus.broker.direct_get import read_stored
from fedbus.bus.broker.erasure import erase_events
from fedbus.bus.errors import ObjectCorruptError, ObjectMissingError
from fedbus.bus.interface import JSON_TYPE
from fedbus.bus.objects.bucket import ObjectEntry
from fedbus.bus.objects.marking import OWN_NAME, MarkedObjects, digests_in, payload_in
from fedbus.bus.objects.reader import ref_of
from fedbus.bus.objects.store import ObjectStore
from fedbus.bus.schemas.object_references import references
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.subjects import EVENT_STREAM
from fedbus.bus.schemas.values import Ref, RefWithin


class Fate(Enum):
    """What becomes of an event. A released one stays, but its objects are erased unless a kept event names them."""

    KEPT = auto()
    RELEASED = auto()
    ERASED = auto()


class Stray(NamedTuple):
    """An object that no event names. ``upload`` is the id under which its chunks are stored."""

    ref: Ref
    upload: str
    stored_at: datetime


class Eraser:
    """One erasure. Call ``survey`` first, and ``erase`` last. In between, ``erase_object`` can erase chosen strays.

    Args:
        fate_of: decides from the subject and the data of an event. A malformed message has no data.
        reason: is recorded with each erased object.
        progress: is called with the number of events and objects that are erased so far.
        released_by: returns the digests of those objects of a kept event that should be erased all the same.
    """

    def __init__(
        self,
        objects: ObjectStore,
        fate_of: Callable[[str, Payload | None], Fate],
        reason: str,
        progress: Callable[[int], object],
        released_by: Callable[[Payload], list[str]] = lambda data: [],
    ) -> None:
        self._objects = objects
        self._connection = objects.bucket.connection
        self._fate_of = fate_of
        self._released_by = released_by
        self._progress = progress
        self._entries: dict[str, list[ObjectEntry]] = {}
        """The entries of each object, one for each bucket that has it."""
        self._is_json: dict[str, bool] = {}
        self._needed = MarkedObjects(objects, self._is_json)
        """The objects that kept events name, directly or through documents."""
        self._released = MarkedObjects(objects, self._is_json)
        """The candidates for erasure, with each document before the objects that it names."""
        self._needed_parts = defaultdict[str, set[RefWithin]](set)
        """The parts that kept events name, by the digest of the shared object that contains them."""
        self._sequences: list[int] = []
        """Stream positions of the events to erase."""
        self._read_up_to = 0
        self.reason = reason
        self.erased_events = self.erased_objects = 0

    async def survey(self) -> list[Stray]:
        """Read what the broker has, and return the objects that no event names."""
        for entry in await self._objects.entries():
            if OWN_NAME.fullmatch(entry.meta.name):
                ref = ref_of(entry.meta)
                self._entries.setdefault(ref.sha256, []).append(entry)
                self._is_json[ref.sha256] = ref.media_type == JSON_TYPE
        await self._read_new_events()
        named = {*self._needed.digests, *self._released.digests, *self._needed_parts}
        unnamed_digests = [digest for digest in self._entries if digest not in named]
        unnamed = [entry for digest in unnamed_digests for entry in self._entries[digest]]
        return [Stray(ref_of(entry.meta), entry.meta.nuid, entry.stored_at) for entry in unnamed]

    async def erase(self) -> None:
        """Erase the events, and the objects that only erased and released events name."""
        for digest in reversed(list(self._released.digests)):
            if digest in self._entries and digest not in self._needed.digests:
                await self.erase_object(digest)
        await erase_events(self._connection, self._sequences, self._count_event)

    async def erase_object(self, digest: str) -> None:
        """Erase an object, unless a new event needs it or it was put again. Store its needed parts on their own."""
        await self._read_new_events()
        objects = self._objects
        if digest in self._needed.digests:
            return
        for entry in self._entries[digest]:
            bucket = objects.bucket_of(entry.meta)
            for part in self._needed_parts.get(digest, ()):
                with contextlib.suppress(ObjectMissingError):
                    await objects.put(await objects.get(part), media_type=part.media_type, bucket=bucket.name)
            if await bucket.delete(entry, self.reason, erase=True):
                self.erased_objects += 1
        self._progress(self.erased_objects)

    def _count_event(self) -> None:
        self.erased_events += 1
        self._progress(self.erased_objects + self.erased_events)

    async def _read_new_events(self) -> None:
        """Decide the fate of each event since the last call, and mark its objects as needed or released."""
        stored = read_stored(self._connection, EVENT_STREAM, ">", start=self._read_up_to + 1)
        async with contextlib.aclosing(stored) as messages:
            async for message in messages:
                digests = digests_in(message.data)
                data = payload_in(self._connection, message.data)
                fate = self._fate_of(message.subject, data)
                if fate is Fate.KEPT:
                    released = self._released_by(data) if data else []
                    await self._keep(set(digests).difference(released), data)
                    await self._release(released)
                else:
                    await self._release(digests)
                if fate is Fate.ERASED:
                    self._sequences.append(message.sequence)
                self._read_up_to = message.sequence

    async def _keep(self, digests: set[str], data: Payload | None) -> None:
        """Mark the objects of a kept event as needed. Of a shared object, only the event's own range is needed."""
        for reference in references(data) if data else ():
            part = reference.ref
            if isinstance(part, RefWithin):
                whole = part.object_sha256
                self._needed_parts[whole].add(part)
                digests.discard(whole)
        await self._needed.mark(digests, data)

    async def _release(self, digests: list[str]) -> None:
        """Mark those of the objects that still exist as candidates for erasure."""
        for digest in filter(self._entries.__contains__, digests):
            # An interrupted erasure can leave a document that lacks some of its chunks.
            with contextlib.suppress(ObjectCorruptError):
                await self._released.mark([digest], None)
