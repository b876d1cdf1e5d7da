"""Delete objects that no event refers to, or that a ``Rule`` has released.

Every text in an event that looks like a SHA-256 counts as a reference, even if the event is not valid for this version.
JSON documents that events refer to are searched in the same way. For example, a dataset refers to its examples.

Publishers store objects before they publish the event that refers to them, so an object without an event may still get
one. Three precautions protect it:

- Only old objects are deleted.
- An object that is put again counts as new.
- Before each deletion, new events are read, and the broker deletes the object only if it has not changed since.
"""

from __future__ import annotations

import contextlib
from collections.abc import Awaitable, Callable
from typing import Protocol

from fedbus.bus.broker.connection import BrokerConnection
from fedbus.bus.broker.direct_get import DirectMessage, read_stored
from fedbus.bus.errors import MalformedEventError, PermissionDeniedError
from fedbus.bus.interface import JSON_TYPE
from fedbus.bus.objects.bucket import ObjectEntry
from fedbus.bus.objects.marking import OWN_NAME, MarkedObjects, digests_in
from fedbus.bus.objects.reader import ref_of
from fedbus.bus.objects.store import ObjectStore
from fedbus.bus.schemas.envelope import Stored, parse_event
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.subjects import EVENT_STREAM

_UNUSED = "no event refers to it"
_RELEASED = "its events no longer need it"
"""Reasons that are recorded with a deletion."""


class Rule(Protocol):
    """A retention policy, under which some events keep their objects only for a while, as old rounds of a run do.

    The collector offers each event to ``take``. The rule alone then decides on the objects of the events that it has
    taken, and the collector does not search their JSON documents for further references.
    """

    released: set[str]
    """Digests that a taken event no longer needs. The collector removes those that are gone or still needed."""

    def take(self, data: Payload, digests: list[str]) -> bool:
        """Read the next event and the digests that it names. Return True to take it, or False to keep them forever."""

    def kept(self) -> set[str]:
        """Return the digests that the taken events still need."""


class GarbageCollector:
    """``expired`` finds the objects that may be deleted, ``delete`` deletes one. Discard it after an error."""

    def __init__(
        self,
        connection: BrokerConnection,
        objects: ObjectStore,
        rule: Rule | None = None,
        is_possible: Callable[[Stored], Awaitable[bool]] | None = None,
    ) -> None:
        self._connection = connection
        self._objects = objects
        self._rule = rule
        self._is_possible = is_possible
        self._kept: set[str] = set()
        """Digests that the rule keeps for now."""
        self._read_up_to = 0
        """Sequence of the last event whose references were marked."""
        self._is_json: dict[str, bool] = {}
        """Whether an object is a JSON document, by digest."""
        self._needed = MarkedObjects(objects, self._is_json)
        """The objects that are needed forever, because an event that the rule has not taken refers to them."""

    async def expired(self, older_than_s: float, *, only_released: bool = False) -> list[ObjectEntry]:
        """Return the objects that no event needs and that were last put at least ``older_than_s`` seconds ago.

        Objects whose names fedbus did not choose are never returned. With ``only_released``, the result has only the
        objects that the rule has released, and not those that no event refers to.

        Raises:
            ObjectCorruptError, ObjectTimeoutError: a needed document cannot be read, so its references are unknown.
            TimeoutError: the broker can be reached, but events or metadata stopped arriving.
            PermissionDeniedError: this login cannot read all buckets, so it would miss references.
        """
        if self._objects.closed_buckets:
            raise PermissionDeniedError(
                f"the login {self._connection.user} may not collect garbage", hint='eval "$(fedbus env gc)"'
            )
        now = await self._objects.bucket.now()
        old: list[ObjectEntry] = []
        self._is_json.clear()
        for entry in await self._objects.entries():
            if not OWN_NAME.fullmatch(entry.meta.name):
                continue
            ref = ref_of(entry.meta)
            self._is_json[ref.sha256] = ref.media_type == JSON_TYPE
            if (now - entry.stored_at).total_seconds() >= older_than_s:
                old.append(entry)
        await self._mark_new_references()
        if self._rule is not None:
            stored_digests = self._is_json.keys()
            self._rule.released &= stored_digests - self._needed.digests.keys() - self._kept
        if only_released:
            return [entry for entry in old if self._is_released(entry)]
        return [entry for entry in old if not self._is_needed(entry)]

    async def delete(self, entry: ObjectEntry) -> bool:
        """Delete an expired object. Return False instead if a new event refers to it, or it was put again meanwhile."""
        await self._mark_new_references()
        reason = _RELEASED if self._is_released(entry) else _UNUSED
        if self._is_needed(entry):
            return False
        bucket = self._objects.bucket_of(entry.meta)
        # An ordinary deletion leaves the bytes in the broker's files, where nothing can address them any more. But a
        # document without an event may summarise the data of a site, which may later withdraw them. So erase its bytes
        # now.
        erase = reason == _UNUSED and ref_of(entry.meta).media_type == JSON_TYPE
        return await bucket.delete(entry, reason, erase=erase)

    def _is_released(self, entry: ObjectEntry) -> bool:
        return self._rule is not None and ref_of(entry.meta).sha256 in self._rule.released

    def _is_needed(self, entry: ObjectEntry) -> bool:
        digest = ref_of(entry.meta).sha256
        return digest in self._needed.digests or digest in self._kept

    async def _mark_new_references(self) -> None:
        """Read the events since the last call, and mark the objects that they refer to as needed."""
        stored = read_stored(self._connection, EVENT_STREAM, ">", start=self._read_up_to + 1)
        async with contextlib.aclosing(stored) as messages:
            async for message in messages:
                digests = digests_in(message.data)
                data = await self._payload_in(message)
                if data is None or self._rule is None or not self._rule.take(data, digests):
                    await self._needed.mark(digests, data)
                self._read_up_to = message.sequence
        self._kept = self._rule.kept() if self._rule else set()

    async def _payload_in(self, message: DirectMessage) -> Payload | None:
        """Return the data of an event, or None if it is malformed or impossible. Such an event must release nothing."""
        try:
            event = self._connection.private_fields.decrypt(parse_event(message.data))
        except MalformedEventError:
            return None
        stored = Stored(message.sequence, message.time, event)
        counts = self._is_possible is None or await self._is_possible(stored)
        return stored.event.data if counts else None
