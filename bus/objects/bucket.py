"""Read and write the standard format of JetStream's object store.

The subject of an object's chunks ends with their nuid, and that of its metadata with the object's name in base64.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import json
import re
from collections import defaultdict
from collections.abc import AsyncGenerator, AsyncIterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Annotated, Any, NamedTuple

import nats.errors
from nats.js.errors import APIError
from pydantic import BaseModel, ConfigDict, Field, StringConstraints, ValidationError

from fedbus.bus.broker.connection import BrokerConnection, if_last_header
from fedbus.bus.broker.direct_get import DirectMessage, read_at_leader, read_last, read_stored
from fedbus.bus.broker.erasure import erase_message
from fedbus.bus.broker.nats_errors import WRONG_LAST_SEQUENCE
from fedbus.bus.broker.pipelining import Pipeline, Publication, PublishAck
from fedbus.bus.broker.stream_contents import stream_state
from fedbus.bus.process.crash_points import crash_point
from fedbus.bus.schemas.buckets import SHARED, stream_of
from fedbus.bus.schemas.subjects import DELETION_STREAM, deletion_subject
from fedbus.bus.schemas.values import Ref

CHUNK_BYTES = 512 * 1024
"""Bytes of a chunk. nats-server accepts messages of 1 MB by default."""
MEDIA_TYPE = "media-type"
FIRST_SEQUENCE = "first-sequence"
"""Headers in the metadata: the object's media type, and the sequence of its first chunk, which makes reading faster."""
_CHUNKS_IN_FLIGHT = 8
"""Chunks of an upload that are in flight at a time."""
_ACK_S = 10.0
"""Seconds to wait for an acknowledgement."""
_METAS_PER_REQUEST = 256
_MAX_COUNT = 1 << 50
"""Largest credible number of bytes or chunks. Metadata with a larger number is invalid."""
_PRINTABLE_TEXT = re.compile(r"[ -~]{1,100}")


class Options(BaseModel):
    """Options in the metadata, with the default chunk size of other NATS clients."""

    max_chunk_size: int = Field(default=128 * 1024, ge=1, le=_MAX_COUNT)


class Claim(NamedTuple):
    """Where an object's bytes are stored, as its metadata claims. The claim is true if these bytes match the digest."""

    bucket: str
    nuid: str
    size: int
    chunks: int
    chunk_size: int
    first: int
    """Sequence of the first chunk in the stream, or 0 if it is unknown."""


class Meta(BaseModel):
    """The metadata of an object, with the fields that fedbus reads."""

    model_config = ConfigDict(extra="ignore")

    name: str
    bucket: str = SHARED
    nuid: Annotated[str, StringConstraints(pattern=r"^[A-Za-z0-9_-]+(\.[A-Za-z0-9_-]+)*$", max_length=250)]
    size: int = Field(default=0, ge=0, le=_MAX_COUNT)
    chunks: int = Field(default=0, ge=0, le=_MAX_COUNT)
    deleted: bool = False
    headers: dict[str, list[str]] | None = None
    options: Options = Options()

    def header(self, key: str, default: str) -> str:
        """Return the first value of a header, or the default if it is missing or not valid as an HTTP header."""
        values = self.headers.get(key) if self.headers else None
        value = values[0] if values else default
        return value if _PRINTABLE_TEXT.fullmatch(value) else default

    @property
    def first_sequence(self) -> int:
        """Sequence of the first chunk, or 0 if the metadata does not have it."""
        value = self.header(FIRST_SEQUENCE, "0")
        # Up to 18 digits always fit into the broker's 64-bit sequences.
        return int(value) if value.isdecimal() and len(value) < 19 else 0

    @property
    def claim(self) -> Claim:
        """The claim that this metadata makes about the object's bytes."""
        return Claim(self.bucket, self.nuid, self.size, self.chunks, self.options.max_chunk_size, self.first_sequence)


@dataclass(frozen=True)
class ObjectEntry:
    """An existing object: its metadata, its sequence in the stream, and the time at which the broker stored it."""

    meta: Meta
    sequence: int
    stored_at: datetime


class Bucket:
    """Reads and writes the chunks and the metadata of the objects in one bucket.

    To store an object, a caller uses ``find``, ``send`` for the chunks, and ``write_meta``. The last step is a
    compare-and-set on the sequence that ``find`` has returned. If it fails, the chunks belong to no object.

    A read raises TimeoutError if no message arrives for ``stall_s`` seconds.
    """

    def __init__(self, connection: BrokerConnection, pipeline: Pipeline, name: str, *, stall_s: float) -> None:
        self.connection = connection
        self.name = name
        self.stream = stream_of(name)
        self._chunk_prefix = f"$O.{name}.C."
        self._meta_prefix = f"$O.{name}.M."
        self._pipeline = pipeline
        self._stall_s = stall_s
        self._names: defaultdict[str, set[str]] = defaultdict(set)
        """For each upload, the names of all objects whose metadata refers to it."""
        self._named_up_to = 0
        """Sequence up to which the metadata was read for ``_names``."""

    async def find(self, name: str) -> tuple[ObjectEntry | None, int]:
        """Return an object's entry, and the sequence of the last message on its metadata subject, or 0.

        The entry is ``None`` if the object does not exist, was deleted, or has invalid metadata.
        """
        message = await self.connection.last_message(self.stream, self._meta_subject(name))
        if message is None:
            return None, 0
        sequence = message.seq or 0
        assert message.time is not None
        return self._entry(message.data or b"", message.subject or "", sequence, message.time), sequence

    async def candidates(self, name: str) -> list[Meta]:
        """Return all valid metadata that was written for an object, newest first."""
        return [entry.meta for entry in reversed(await self._entries(self._meta_subject(name)))]

    async def newest_entry(self, name: str) -> ObjectEntry | None:
        """Return the newest valid metadata of an object, even if a deletion marker follows it."""
        entries = await self._entries(self._meta_subject(name))
        return entries[-1] if entries else None

    async def confirmed_candidates(self, name: str, last: int) -> list[Meta]:
        """Return ``candidates``, but check an empty result before the object is taken for missing.

        A leader that was cut off from its cluster answers from old data for a while. So if the stream's state lists
        metadata that was not found, this waits until only the current leader can answer, and reads again.

        Args:
            last: the sequence that ``find`` has returned. If it is 0, the first read is skipped.
        """
        metas = await self.candidates(name) if last else []
        if not metas and await self.lists(name):
            await self.connection.outlast_former_leader(self.stream)
            metas = await self.candidates(name)
        return metas

    async def lists(self, name: str) -> bool:
        """Return whether the stream's state lists metadata of an object. Logins that may not read it can ask this."""
        return bool((await stream_state(self.connection, self.stream, self._meta_subject(name))).subjects)

    async def entries(self) -> list[ObjectEntry]:
        """Return every object, least recently put first.

        Invalid metadata does not hide valid older metadata.
        """
        newest = {entry.meta.name: entry for entry in await self._entries(f"{self._meta_prefix}>")}
        return sorted(newest.values(), key=lambda entry: entry.sequence)

    async def _entries(self, subject: str, *, start: int = 1) -> list[ObjectEntry]:
        """Return all valid metadata on ``subject`` from sequence ``start`` on, oldest first."""
        async with contextlib.aclosing(self._stored(subject, start, _METAS_PER_REQUEST)) as metas:
            entries = [self._entry(meta.data, meta.subject, meta.sequence, meta.time) async for meta in metas]
        return [entry for entry in entries if entry is not None]

    async def inspect(self, entry: ObjectEntry) -> tuple[bool, float]:
        """Return whether the broker lists all chunks of an object, and the age of its metadata in seconds."""
        subject = f"{self._chunk_prefix}{entry.meta.nuid}"
        state = await stream_state(self.connection, self.stream, subject)
        age = (state.now - entry.stored_at).total_seconds()
        return state.subjects.get(subject, 0) == entry.meta.chunks, age

    async def extent(self, meta: Meta) -> tuple[int, int]:
        """Return how many chunks of an object exist, and the sequence of the last one."""
        subject = f"{self._chunk_prefix}{meta.nuid}"
        state = await stream_state(self.connection, self.stream, subject)
        last = await self.connection.last_message(self.stream, subject)
        last_sequence = last.seq if last and last.seq else 0
        return state.subjects.get(subject, 0), last_sequence

    async def now(self) -> datetime:
        """Return the time at the broker."""
        # Every state has the time. A subject without messages keeps the reply small.
        return (await stream_state(self.connection, self.stream, f"{self._meta_prefix}none")).now

    async def send(self, nuid: str, chunks: AsyncIterator[bytes]) -> tuple[int, int]:
        """Publish chunks, several at a time.

        Returns:
            The sequence of the first chunk, or 0 if there is none, and the number of chunks.

        Raises:
            nats.errors.Error, TimeoutError: a chunk may be missing or stored twice.
        """
        await self.connection.connected()
        first = count = 0
        window: list[asyncio.Future[PublishAck]] = []
        try:
            async for chunk in chunks:
                window.append(await self._pipeline.send(f"{self._chunk_prefix}{nuid}", chunk))
                count += 1
                # Collect the acknowledgements that have arrived, and wait for the oldest if the window is full.
                while len(window) >= _CHUNKS_IN_FLIGHT or (window and window[0].done()):
                    sequence = await _wait_for_ack(window.pop(0))
                    first = first or sequence
            while window:
                sequence = await _wait_for_ack(window.pop(0))
                first = first or sequence
        finally:
            if window:
                # After an error, wait for the chunks that are still in flight.
                await asyncio.wait(window, timeout=_ACK_S)
                self._pipeline.forget(window)
        return first, count

    async def write_meta(self, ref: Ref, nuid: str, *, first: int, chunks: int, replaces: int) -> bool:
        """Write the metadata, which makes the uploaded chunks an object.

        Args:
            replaces: sequence of the last message on the object's metadata subject, or 0, as ``find`` returns it.

        Returns:
            False if another upload of the object was faster.
        """
        written = await self._replace(ref.name, _meta(ref, nuid, first=first, chunks=chunks), replaces)
        return written is not None or await self._is_current(ref, nuid)

    async def _is_current(self, ref: Ref, nuid: str) -> bool:
        """Return whether an upload is the object. Its metadata may have been stored although the reply was lost."""
        existing, _ = await self.find(ref.name)
        return existing is not None and existing.meta.nuid == nuid

    async def write_short(self, ref: Ref, nuid: str, data: bytes, *, replaces: int) -> bool:
        """Write an object of one chunk, without waiting between the chunk and its metadata.

        Args:
            replaces: sequence of the last message on the object's metadata subject, or 0, as ``find`` returns it.

        Returns:
            False if another upload of the object was faster.

        Raises:
            nats.errors.Error, TimeoutError: the chunk or the metadata may be missing.
        """
        await self.connection.connected()
        chunk, meta = _short_object(ref, nuid, data, replaces)
        acks = [await self._pipeline.send(chunk.subject, chunk.body)]
        acks.append(await self._pipeline.send(meta.subject, meta.body, meta.headers))
        try:
            await _wait_for_ack(acks[0])
            await _wait_for_ack(acks[1])
        except APIError as error:
            if error.err_code != WRONG_LAST_SEQUENCE:
                raise
            return await self._is_current(ref, nuid)
        finally:
            self._pipeline.forget(acks)
        return True

    async def write_new(self, objects: Sequence[tuple[Ref, str, bytes]]) -> bool:
        """Write several objects of one chunk each in an atomic batch, for which the broker syncs its disk once.

        Args:
            objects: the reference, the nuid and the bytes of each.

        Returns:
            True if all were written. False if none was, for instance because one exists already, or if that is unknown,
            because the acknowledgement is missing.
        """
        await self.connection.connected()
        messages = [message for ref, nuid, data in objects for message in _short_object(ref, nuid, data, replaces=0)]
        ack = await self._pipeline.send_batch(messages)
        try:
            await _wait_for_ack(ack)
        except nats.errors.Error, TimeoutError:
            return False
        finally:
            self._pipeline.forget([ack])
        return True

    async def known(self, names: Sequence[str]) -> set[str]:
        """Return the names of those objects whose metadata exists on the replica that answers."""
        subjects = {self._meta_subject(name): name for name in names}
        metas = await read_last(self.connection, self.stream, list(subjects), stall_s=self._stall_s)
        return {subjects[subject] for subject in metas}

    async def read_small(self, names: Sequence[str]) -> dict[str, bytes]:
        """Return the bytes of those objects that have one chunk, by name. Takes two round trips for up to 1,000.

        The bytes come from any replica and are not verified.
        """
        subjects = {self._meta_subject(name): name for name in names}
        metas = await read_last(self.connection, self.stream, list(subjects), stall_s=self._stall_s)
        uploads: dict[str, str] = {}
        for subject, message in metas.items():
            entry = self._entry(message.data, subject, message.sequence, message.time)
            if entry is not None and entry.meta.chunks == 1:
                uploads[f"{self._chunk_prefix}{entry.meta.nuid}"] = subjects[subject]
        chunks = await read_last(self.connection, self.stream, list(uploads), stall_s=self._stall_s)
        return {uploads[subject]: message.data for subject, message in chunks.items()}

    async def touch(self, entry: ObjectEntry) -> bool:
        """Reset the age of an object for garbage collection, without sending its bytes again.

        Returns:
            False if the object was changed or deleted meanwhile.
        """
        message = await self.connection.last_message(self.stream, self._meta_subject(entry.meta.name))
        if message is None or message.seq != entry.sequence:
            return False
        meta = json.loads(message.data or b"") | {"mtime": datetime.now(UTC).isoformat()}
        return await self._replace(entry.meta.name, meta, entry.sequence) is not None

    async def delete(self, entry: ObjectEntry, reason: str, *, erase: bool = False) -> bool:
        """Delete an object, unless new metadata was written for it meanwhile.

        This writes a deletion marker, deletes the chunks, and then purges the metadata. If the process dies between
        these steps, the next garbage collection deletes the rest. With ``erase``, the broker also overwrites the bytes
        on its disk, which is slow.

        Returns:
            False if there is newer metadata. Nothing was deleted then.

        Raises:
            PermissionDeniedError: only the garbage collector and the operator may delete objects.
        """
        subject = self._meta_subject(entry.meta.name)
        uploads = {meta.nuid for meta in await self.candidates(entry.meta.name)}
        # Keep uploads that other objects refer to. Otherwise false metadata could have another object's bytes deleted.
        # The index ``_names`` lasts from one call to the next, so only newer metadata has to be read.
        for other in await self._entries(f"{self._meta_prefix}>", start=self._named_up_to + 1):
            self._names[other.meta.nuid].add(other.meta.name)
            self._named_up_to = other.sequence
        uploads = {nuid for nuid in uploads if self._names[nuid] <= {entry.meta.name}}
        _, last = await self.find(entry.meta.name)
        # Newer messages prevent the deletion only if one of them is valid metadata.
        if entry.sequence != last and any(other.sequence > entry.sequence for other in await self._entries(subject)):
            return False
        # Write a deletion marker first. That fails if any metadata has arrived since `find`.
        deleted = entry.meta.model_dump(include={"name", "nuid"}) | {"bucket": self.name, "deleted": True}
        marker = await self._replace(entry.meta.name, deleted, last)
        if marker is None:
            return False
        crash_point("objects.marked")
        for nuid in sorted(uploads):
            await self.delete_upload(nuid, reason, name=entry.meta.name, erase=erase)
            self._names.pop(nuid, None)
        # Purge only up to the marker, to keep an object of this name that was put meanwhile.
        await self._purge(subject, through=marker)
        return True

    async def delete_upload(self, nuid: str, reason: str, *, name: str = "", erase: bool = False) -> None:
        """Delete the chunks of an upload. First record the reason in a stream from which nothing can be deleted.

        Raises:
            PermissionDeniedError: only the garbage collector and the operator may delete objects.
        """
        note = json.dumps({"upload": nuid, "object": name, "reason": reason}).encode()
        subject = deletion_subject(nuid)
        await self.connection.persist(lambda: self.connection.js.publish(subject, note, stream=DELETION_STREAM))
        chunks = f"{self._chunk_prefix}{nuid}"
        if erase:
            async for chunk in read_at_leader(self.connection, self.stream, chunks, start=1):
                await erase_message(self.connection, self.stream, chunk.sequence)
        await self._purge(chunks)

    async def _replace(self, name: str, meta: dict[str, Any], replaces: int) -> int | None:
        """Write metadata if ``replaces`` is still the last sequence on its subject. Return its sequence, or None."""
        return await self.connection.publish_if_last(self._meta_subject(name), json.dumps(meta).encode(), replaces)

    def chunks(
        self, meta: Meta, sequence: int, batch: int, *, at_leader: bool = False
    ) -> AsyncGenerator[DirectMessage]:
        """Yield the chunk messages of an object from ``sequence`` on.

        They come from any replica, or from the leader (``at_leader``), which is slower.
        """
        subject = f"{self._chunk_prefix}{meta.nuid}"
        if at_leader:
            return read_at_leader(self.connection, self.stream, subject, start=sequence)
        return self._stored(subject, sequence, batch)

    async def _purge(self, subject: str, *, through: int | None = None) -> None:
        end = None if through is None else through + 1
        await self.connection.persist(lambda: self.connection.js.purge_stream(self.stream, seq=end, subject=subject))

    async def orphans(self) -> list[tuple[str, datetime]]:
        """Return the uploads that do not belong to an object, and the time at which their newest chunk was stored."""
        # Read the chunks first, so that an upload that completes meanwhile counts as owned.
        uploads = (await stream_state(self.connection, self.stream, f"{self._chunk_prefix}>")).subjects
        owned = {entry.meta.nuid for entry in await self._entries(f"{self._meta_prefix}>")}
        orphans: list[tuple[str, datetime]] = []
        for subject in uploads:
            nuid = subject.removeprefix(self._chunk_prefix)
            newest = None if nuid in owned else await self.connection.last_message(self.stream, subject)
            if newest is not None and newest.time is not None:
                orphans.append((nuid, newest.time))
        return orphans

    def _stored(self, subject: str, start: int, batch: int) -> AsyncGenerator[DirectMessage]:
        return read_stored(self.connection, self.stream, subject, start=start, batch=batch, stall_s=self._stall_s)

    def _meta_subject(self, name: str) -> str:
        return meta_subject(name, self.name)

    def _entry(self, body: bytes, subject: str, sequence: int, stored_at: datetime) -> ObjectEntry | None:
        """Return the object that metadata describes; ``None`` if it was deleted or the metadata cannot be true.

        Chunks are written before their metadata, and the subject must belong to the object's name.
        """
        try:
            meta = Meta.model_validate_json(body)
        except ValidationError:
            return None
        if meta.deleted or self._meta_subject(meta.name) != subject or meta.first_sequence >= sequence:
            return None
        # Where the metadata was found counts, and not what it states.
        meta.bucket = self.name
        return ObjectEntry(meta, sequence, stored_at)


def _meta(ref: Ref, nuid: str, *, first: int, chunks: int) -> dict[str, Any]:
    return {
        "name": ref.name,
        "bucket": ref.bucket,
        "nuid": nuid,
        "size": ref.size,
        "chunks": chunks,
        "digest": "SHA-256=" + base64.urlsafe_b64encode(bytes.fromhex(ref.sha256)).decode(),
        "mtime": datetime.now(UTC).isoformat(),
        "headers": {MEDIA_TYPE: [ref.media_type], FIRST_SEQUENCE: [str(first)]},
        "options": {"max_chunk_size": CHUNK_BYTES},
    }


def _short_object(ref: Ref, nuid: str, data: bytes, replaces: int) -> tuple[Publication, Publication]:
    """Return the chunk and the metadata of an object of one chunk. The broker has to store them in this order."""
    body = json.dumps(_meta(ref, nuid, first=0, chunks=1)).encode()
    chunk = Publication(f"$O.{ref.bucket}.C.{nuid}", data)
    meta = Publication(meta_subject(ref.name, ref.bucket), body, if_last_header(replaces))
    return chunk, meta


def meta_subject(name: str, bucket: str = SHARED) -> str:
    """Return the subject of the metadata of the object called ``name``."""
    return f"$O.{bucket}.M.{base64.urlsafe_b64encode(name.encode()).decode()}"


async def _wait_for_ack(future: asyncio.Future[PublishAck]) -> int:
    async with asyncio.timeout(_ACK_S):
        return (await future).sequence
