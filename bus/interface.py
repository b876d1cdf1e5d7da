"""Define what code may expect of an event bus and its object store, with or without a broker.

``fedbus.bus.client.Bus`` implements it with a broker, and ``fedbus.bus.memory.bus.MemoryBus`` in the memory of one
process. A contract test runs against both. The functions here work with both.
"""

from __future__ import annotations

import hashlib
from collections.abc import AsyncGenerator, AsyncIterator, Iterable, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from pydantic import BaseModel

from fedbus.bus.errors import ConflictingEventError, FedbusError
from fedbus.bus.schemas.buckets import SHARED
from fedbus.bus.schemas.envelope import Event, Stored
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.subjects import filter_of
from fedbus.bus.schemas.values import Ref, RefWithin

DEFAULT_TYPE = "application/octet-stream"
JSON_TYPE = "application/json"


@dataclass(frozen=True)
class Published:
    """The result of publishing an event.

    Attributes:
        sequence: sequence of the event in the stream.
        event: the event that counts for its subject.
        created: false if an event with the same data was there already. ``event`` is then the earlier one.
    """

    sequence: int
    event: Event
    created: bool


@dataclass(frozen=True)
class CaughtUp:
    """All events that were in the stream when the reader started have been read, up to ``sequence``."""

    sequence: int


def conflict_error(subject: str, sequence: int) -> ConflictingEventError:
    """Return the error for an event on ``subject``, which already has one with this sequence."""
    return ConflictingEventError(
        f"{subject} already has an event with other data (sequence {sequence})",
        hint="read the event that is there; the first one counts",
    )


def without_conflicts(results: Iterable[Published | ConflictingEventError]) -> list[Published]:
    """Return the results of ``publish_all``. Raise the first conflict if there is one."""
    published = []
    for result in results:
        if isinstance(result, ConflictingEventError):
            raise result
        published.append(result)
    return published


class Objects(Protocol):
    """Immutable objects, named by their SHA-256.

    Reading raises ObjectMissingError if an object does not exist, and ObjectCorruptError if its bytes have another size
    or digest than the reference states.

    ``bucket`` decides which logins of a broker may read an object (``fedbus.bus.schemas.buckets``).
    """

    async def put(
        self, data: bytes | memoryview, *, media_type: str = ..., sha256: str | None = None, bucket: str = ...
    ) -> Ref:
        """Store an object unless it exists. Raise ObjectCorruptError if it does not have the digest ``sha256``."""

    async def put_all(self, contents: Sequence[bytes], *, media_type: str = ..., bucket: str = ...) -> list[Ref]:
        """Store many small objects."""

    async def put_file(self, path: Path, media_type: str = ..., *, sha256: str | None = None, bucket: str = ...) -> Ref:
        """Store the bytes of a file. Raise ObjectCorruptError if they do not have the digest ``sha256``."""

    async def get(self, ref: Ref | str) -> bytes:
        """Return the bytes that a reference names, or those of the object with this SHA-256."""

    async def get_all(self, refs: Sequence[Ref]) -> list[bytes | FedbusError]:
        """Return the bytes that each reference names, or an error if they are missing or damaged."""

    async def expect(self, ref: Ref) -> None:
        """Check that an object with the name and size of ``ref`` exists, without reading its bytes."""

    async def check(self, ref: Ref | str) -> None:
        """Verify an object without returning its bytes."""

    async def info(self, name: str) -> Ref | None:
        """Return the reference of the object called ``sha256-<hex>``, or ``None`` if it does not exist."""

    async def fetch_to(self, ref: Ref | str, path: Path) -> None:
        """Write an object to ``path``. The file appears complete or not at all."""

    def local(self, ref: Ref) -> AbstractAsyncContextManager[bytes | memoryview]:
        """Give random access to an object's bytes, in a mapped file if they are many. A view outlasts the block."""


class History(Protocol):
    """What the check of an event may consult. An ``EventBus`` is the history of the event that is published next."""

    @property
    def objects(self) -> Objects:
        """The objects."""

    async def find(self, subject: str) -> Stored | None:
        """Return the event on ``subject`` if it comes before the checked one, or else ``None``."""

    async def newest(self, filter: str) -> Stored | None:
        """Return the newest event that matches ``filter``, even a later one. Use it only to learn of deletions."""


class EventBus(Protocol):
    """Durable events that are written once, and the objects that they refer to.

    ``fedbus.bus.client.Bus`` describes the methods in detail.
    """

    @property
    def objects(self) -> Objects:
        """The objects."""

    @property
    def unreadable(self) -> tuple[int, ...]:
        """Sequences of the events that readers found to be lost, because the broker's store is damaged."""

    async def unreadable_subjects(self, filter: str) -> list[str]:
        """Return the subjects that match ``filter`` and whose event is lost."""

    async def publish(self, data: Payload, *, cause: Event | None = None) -> Published:
        """Write an event, unless its subject has one already. ``cause`` is the event that led to it, for tracing.

        Raises:
            ConflictingEventError: the subject has an event with other data.
            MalformedEventError: the event is too large.
        """

    async def publish_many(self, payloads: Iterable[Payload], *, cause: Event | None = None) -> list[Published]:
        """Publish several events. If some conflict, write all the others, and then raise the first conflict."""

    async def find(self, subject: str) -> Stored | None:
        """Return the event on ``subject``, or ``None``."""

    async def newest(self, filter: str) -> Stored | None:
        """Return the newest event that matches ``filter``, or ``None``."""

    def follow(
        self, filter: str | Sequence[str], *, after: int = 0, live: bool = True, essential: bool = False
    ) -> AbstractAsyncContextManager[AsyncIterator[Stored | CaughtUp]]:
        """Iterate over the events that match ``filter`` and have a sequence above ``after``.

        The existing events come first, then ``CaughtUp``, and with ``live`` also new events as they arrive. If a run
        depends on the reader, it is ``essential``: a broker does not refuse it, however many others watch.
        """


async def stored_events(bus: EventBus, subjects: str | Sequence[str], *, after: int = 0) -> AsyncGenerator[Stored]:
    """Yield the events that are stored on these subjects now, in stream order, with a sequence above ``after``."""
    async with bus.follow(subjects, after=after, live=False) as items:
        async for item in items:
            if isinstance(item, Stored):
                yield item


async def find_data[P: Payload](history: History, kind: type[P], **tokens: str | int) -> P | None:
    """Return the data of the event whose subject has these tokens, such as ``run="heart", round=2``, or ``None``."""
    return _data_of(await history.find(filter_of(kind, **tokens)), kind)


async def newest_data[P: Payload](history: History, kind: type[P], **tokens: str | int) -> P | None:
    """Do as ``find_data`` does, but for the newest of all events with these tokens."""
    return _data_of(await history.newest(filter_of(kind, **tokens)), kind)


def _data_of[P: Payload](stored: Stored | None, kind: type[P]) -> P | None:
    return stored.event.data if stored and isinstance(stored.event.data, kind) else None


async def get_large(objects: Objects, ref: Ref) -> bytes | memoryview:
    """Return the bytes of an object that may be too large for the memory."""
    async with objects.local(ref) as content:
        return content


async def put_document(objects: Objects, document: BaseModel, bucket: str = SHARED) -> Ref:
    """Store a document as JSON."""
    return await objects.put(document.model_dump_json().encode(), media_type=JSON_TYPE, bucket=bucket)


def reference_to(digest: str, size: int, media_type: str, bucket: str = SHARED) -> Ref:
    """Return the reference to the object with this SHA-256."""
    return Ref(bucket=bucket, name=f"sha256-{digest}", size=size, sha256=digest, media_type=media_type)


def part_of(content: bytes, ref: Ref) -> bytes | None:
    """Return the bytes that a reference names within the content of its object; ``None`` if they do not match."""
    if isinstance(ref, RefWithin):
        content = content[ref.offset : ref.offset + ref.size]
    return content if (len(content), hashlib.sha256(content).hexdigest()) == (ref.size, ref.sha256) else None
