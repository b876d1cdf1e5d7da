"""Provide ``ObjectStore``, which keeps immutable objects, named by their SHA-256, in JetStream's object store."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import logging
import os
from collections.abc import AsyncIterator, Callable, Sequence
from io import BufferedReader
from pathlib import Path

import nats.errors
from nats.js.errors import APIError
from nats.nuid import NUID

from fedbus.bus.broker.connection import BrokerConnection
from fedbus.bus.broker.direct_get import STALL_S
from fedbus.bus.broker.login_checks import readable_buckets
from fedbus.bus.broker.nats_errors import is_outage
from fedbus.bus.broker.pipelining import MAX_BATCH, Pipeline
from fedbus.bus.errors import (
    FedbusError,
    ObjectCorruptError,
    ObjectMissingError,
    ObjectTimeoutError,
    PermissionDeniedError,
)
from fedbus.bus.interface import DEFAULT_TYPE, part_of, reference_to
from fedbus.bus.objects.bucket import CHUNK_BYTES, Bucket
from fedbus.bus.objects.reader import CHUNKS_PER_THREAD, ObjectReader
from fedbus.bus.process.batches import in_batches
from fedbus.bus.schemas.buckets import BUCKETS, SHARED
from fedbus.bus.schemas.subjects import upload_name
from fedbus.bus.schemas.values import Ref, RefWithin

MIN_BATCH = 8
"""Smallest number of objects that are written as an atomic batch. Fewer are written faster one by one."""
SHORT_BYTES = CHUNK_BYTES
"""Bytes of the largest object that ``put_all`` accepts."""
MAX_BATCH_BYTES = 8 << 20
"""Largest number of bytes that the objects in one atomic batch have together."""
FRESH_S = 300.0
"""Seconds after which putting an existing object again resets its age."""
_FIRST_PAUSE_S = 0.2
_LAST_PAUSE_S = 2.0
"""Seconds before a failed upload is repeated for the first time, and at most."""
Chunks = Callable[[], AsyncIterator[bytes]]
"""Yields the chunks of an object. Each call starts from the beginning, so that an upload can be repeated."""
log = logging.getLogger(__name__)


class ObjectStore(ObjectReader):
    """Stores and reads objects.

    Args:
        stall_s: seconds to wait for the next chunk while the broker can be reached.
        fresh_s: seconds after which putting an existing object again resets its age. Garbage collection deletes only
            old objects, so it keeps this one until the event that will refer to it is published.
    """

    def __init__(
        self, connection: BrokerConnection, pipeline: Pipeline, *, stall_s: float = STALL_S, fresh_s: float = FRESH_S
    ) -> None:
        buckets = [Bucket(connection, pipeline, bucket.name, stall_s=stall_s) for bucket in BUCKETS]
        allowed = readable_buckets(connection.user)
        readable = [bucket for bucket in buckets if bucket.name in allowed]
        super().__init__(readable, closed=[bucket for bucket in buckets if bucket not in readable])
        self._fresh_s = fresh_s
        self._nuid = NUID()

    async def put(
        self,
        data: bytes | memoryview,
        *,
        media_type: str = DEFAULT_TYPE,
        sha256: str | None = None,
        bucket: str = SHARED,
    ) -> Ref:
        """Store ``data`` unless the bucket has it already, and return its reference.

        Waits while the broker is unreachable or its disk is full.

        Args:
            sha256: the expected digest.

        Raises:
            ObjectCorruptError: the data has another digest. Nothing was stored.
        """
        view = memoryview(data).cast("B")
        # Hashing short data takes less time than starting a thread.
        digest = _sha256(view) if len(view) <= SHORT_BYTES else await asyncio.to_thread(_sha256, view)
        ref = reference_to(digest, len(view), media_type, bucket)
        if sha256 not in (None, ref.sha256):
            raise _digest_mismatch(sha256)

        async def chunks() -> AsyncIterator[bytes]:
            for start in range(0, len(view), CHUNK_BYTES):
                yield bytes(view[start : start + CHUNK_BYTES])

        await self._put(ref, chunks)
        return ref

    async def put_all(
        self, contents: Sequence[bytes], *, media_type: str = DEFAULT_TYPE, bucket: str = SHARED
    ) -> list[Ref]:
        """Store many objects of at most ``SHORT_BYTES`` bytes each. This is faster than calling ``put`` for each."""
        refs = [reference_to(_sha256(memoryview(data)), len(data), media_type, bucket) for data in contents]
        new = {ref.name: (ref, data) for ref, data in zip(refs, contents, strict=True)}
        # Each object takes two messages: a chunk and its metadata.
        for batch in in_batches(
            new.values(), lambda item: item[0].size, most=MAX_BATCH // 2, most_bytes=MAX_BATCH_BYTES
        ):
            uploads = [(ref, self._new_upload_id(), data) for ref, data in batch]
            if len(batch) < MIN_BATCH or not await self._writable(bucket).write_new(uploads):
                # The batch is small, some objects exist already, or the acknowledgement is missing.
                await self._put_each(uploads, self._writable(bucket))
        return refs

    async def _put_each(self, uploads: Sequence[tuple[Ref, str, bytes]], bucket: Bucket) -> None:
        """Store short objects concurrently, given the reference, upload id and bytes of each.

        A new object gets one quick attempt. Existing and empty ones, and failed attempts, go through ``put``.
        """
        existing = await bucket.known([ref.name for ref, _, _ in uploads])

        async def put_one(ref: Ref, upload: str, data: bytes) -> None:
            with contextlib.suppress(nats.errors.Error, TimeoutError):
                if ref.name not in existing and data and await bucket.write_short(ref, upload, data, replaces=0):
                    return
            await self.put(data, media_type=ref.media_type, bucket=bucket.name)

        await asyncio.gather(*[put_one(*upload) for upload in uploads])

    async def put_parts(
        self, contents: Sequence[bytes], *, media_type: str = DEFAULT_TYPE, digests: Sequence[str], bucket: str = SHARED
    ) -> list[Ref | None]:
        """Store data that will be read together, packed into shared objects of at most ``SHORT_BYTES`` bytes.

        Args:
            contents: the parts, of at most ``SHORT_BYTES`` bytes each.
            digests: the expected SHA-256 of each part.

        Returns:
            A reference for each part, or ``None`` if it does not match its digest. Such a part is not stored.
        """
        valid = [index for index, data in enumerate(contents) if _sha256(memoryview(data)) == digests[index]]
        groups = list(in_batches(valid, lambda index: len(contents[index]), most=len(valid), most_bytes=SHORT_BYTES))
        packed = [b"".join(contents[index] for index in group) for group in groups]
        wholes = await self.put_all(packed, media_type=media_type, bucket=bucket)
        refs: dict[int, Ref] = {}
        for group, whole in zip(groups, wholes, strict=True):
            offset = 0
            for index in group:
                size = len(contents[index])
                part = RefWithin(
                    bucket=bucket,
                    name=whole.name,
                    size=size,
                    sha256=digests[index],
                    media_type=media_type,
                    offset=offset,
                )
                refs[index] = part if len(group) > 1 else whole
                offset += size
        return [refs.get(index) for index in range(len(contents))]

    async def get_all(self, refs: Sequence[Ref]) -> list[bytes | FedbusError]:
        """Return the verified bytes that each reference names, or an error if they are missing or damaged.

        This usually takes only two round trips for up to 1,000 objects of at most ``SHORT_BYTES`` bytes.

        Raises:
            ObjectTimeoutError: chunks stopped arriving.
        """
        unverified: dict[str, bytes] = {}
        for bucket in self.buckets.values():
            if names := [ref.name for ref in refs if ref.bucket == bucket.name]:
                unverified |= await bucket.read_small(names)

        async def bytes_of(ref: Ref) -> bytes | FedbusError:
            # If these bytes do not match the digest, the slower ``get`` finds the right ones, or fails.
            if (data := part_of(unverified.get(ref.name, b""), ref)) is not None:
                return data
            try:
                return await self.get(ref)
            except (ObjectMissingError, ObjectCorruptError) as error:
                return error

        return [await bytes_of(ref) for ref in refs]

    def _writable(self, name: str) -> Bucket:
        if name not in self.buckets:
            raise PermissionDeniedError(f"this login cannot store objects in the bucket {name}")
        return self.buckets[name]

    def _new_upload_id(self) -> str:
        return upload_name(self.bucket.connection.user, self._nuid.next().decode())

    async def put_file(
        self, path: Path, media_type: str = DEFAULT_TYPE, *, sha256: str | None = None, bucket: str = SHARED
    ) -> Ref:
        """Store the bytes of a file. Memory use does not depend on its size.

        The file must not change meanwhile. It is hashed before the upload, because the chunks of a rejected upload use
        disk space until garbage collection deletes them. It is hashed again during the upload, to detect changes.

        Args:
            sha256: the expected digest.

        Raises:
            ObjectCorruptError: the file has another digest, or changed while it was read. No object was stored.
        """
        with path.open("rb") as file:
            digest = await asyncio.to_thread(_digest, file)
            if sha256 not in (None, digest):
                raise _digest_mismatch(sha256)
            ref = reference_to(digest, os.fstat(file.fileno()).st_size, media_type, bucket)

            async def chunks() -> AsyncIterator[bytes]:
                file.seek(0)
                check = hashlib.sha256()
                while several := await asyncio.to_thread(_read, file, check):
                    for chunk in several:
                        yield chunk
                if (check.hexdigest(), file.tell()) != (digest, ref.size):
                    raise _digest_mismatch(digest)

            await self._put(ref, chunks)
        return ref

    async def collect_orphans(self, older_than_s: float, *, dry_run: bool = False) -> int:
        """Delete chunks that do not belong to an object and are older than ``older_than_s`` seconds.

        Uploads that failed or were interrupted leave them behind. Choose an age well above the longest pause of an
        upload.

        Returns:
            The number of uploads that the chunks belonged to.
        """
        now = await self.bucket.now()
        old = [
            (bucket, nuid)
            for bucket in self.buckets.values()
            for nuid, stored_at in await bucket.orphans()
            if (now - stored_at).total_seconds() >= older_than_s
        ]
        if not dry_run:
            for bucket, nuid in old:
                await bucket.delete_upload(nuid, "the upload was never completed")
        return len(old)

    async def _put(self, ref: Ref, chunks: Chunks) -> None:
        with self.bucket.connection.stalled_writes.writing() as count_as_failing:
            await self._put_until_stored(ref, chunks, count_as_failing)

    async def _put_until_stored(self, ref: Ref, chunks: Chunks, count_as_failing: Callable[[], object]) -> None:
        """Upload an object unless an intact copy exists, and repeat this after outages and lost races.

        ``count_as_failing`` reports a failed attempt, so that the connection can notice a broker with a full disk.
        """
        bucket = self._writable(ref.bucket)
        pause = _FIRST_PAUSE_S
        while True:
            existing, replaces = await bucket.find(ref.name)
            if existing is not None:
                is_complete, age = await bucket.inspect(existing)
                is_complete = is_complete and existing.meta.size == ref.size
                is_complete = is_complete and existing.meta.claim not in self._refuted and await self._is_readable(ref)
                if is_complete and (age < self._fresh_s or await bucket.touch(existing)):
                    return
                if is_complete:
                    # Another process has just renewed, replaced or deleted it.
                    continue
            # Uploading a damaged object again repairs it. ``collect_orphans`` deletes the chunks of failed uploads.
            nuid = self._new_upload_id()
            try:
                if 0 < ref.size <= CHUNK_BYTES:
                    only_chunk = b"".join([chunk async for chunk in chunks()])
                    if await bucket.write_short(ref, nuid, only_chunk, replaces=replaces):
                        return
                    continue
                first_sequence, count = await bucket.send(nuid, chunks())
                if await bucket.write_meta(ref, nuid, first=first_sequence, chunks=count, replaces=replaces):
                    return
            except (nats.errors.Error, TimeoutError) as error:
                # A broker with a full disk replies that its service is unavailable.
                if isinstance(error, APIError) and not is_outage(error):
                    raise
                count_as_failing()
                log.warning("repeating the upload of %s: %s", ref.name, str(error) or "no reply")
                await asyncio.sleep(pause)
                pause = min(_LAST_PAUSE_S, 2 * pause)

    async def _is_readable(self, ref: Ref) -> bool:
        """Read an existing object, and return false if it is damaged.

        Counting its chunks does not show that, because the broker also counts those that its disk has lost.
        """
        try:
            await self.check(ref)
        except ObjectMissingError, ObjectCorruptError:
            return False
        except ObjectTimeoutError:
            # A slow broker does not mean that the object is damaged.
            return True
        return True


def _digest_mismatch(digest: str | None) -> ObjectCorruptError:
    return ObjectCorruptError(f"the bytes do not have the digest {digest}", hint="do not change a file while it is put")


def _sha256(data: memoryview) -> str:
    return hashlib.sha256(data).hexdigest()


def _digest(file: BufferedReader) -> str:
    file.seek(0)
    return hashlib.file_digest(file, "sha256").hexdigest()


def _read(file: BufferedReader, check: hashlib._Hash) -> list[bytes]:
    """Return the next few chunks of a file, and add them to the hash."""
    chunks = []
    for _ in range(CHUNKS_PER_THREAD):
        if chunk := file.read(CHUNK_BYTES):
            check.update(chunk)
            chunks.append(chunk)
    return chunks
