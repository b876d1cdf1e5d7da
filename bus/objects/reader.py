"""Read and verify objects, from any replica or, if that has lost some data, from the stream's leader."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import os
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Sequence
from pathlib import Path
from typing import IO

from fedbus.bus.errors import ObjectCorruptError, ObjectMissingError, ObjectTimeoutError
from fedbus.bus.interface import DEFAULT_TYPE, part_of, reference_to
from fedbus.bus.objects.bucket import MEDIA_TYPE, Bucket, Claim, Meta, ObjectEntry
from fedbus.bus.process.files import replacing
from fedbus.bus.process.large_files import IN_MEMORY_BYTES, large_temporary_file, mapped
from fedbus.bus.process.tasks import gather_or_cancel
from fedbus.bus.schemas.buckets import SHARED
from fedbus.bus.schemas.values import Ref, RefWithin

_BATCH_CHUNKS = 16
"""Chunks that are requested at a time."""
CHUNKS_PER_THREAD = 8
"""Chunks of a file that a thread processes at a time. Handing over a single one costs about as much as hashing it."""


class ObjectReader:
    """The reading methods of ``ObjectStore``.

    If an object has several claims, the reader tries each until the bytes match the digest: first at any replica, and
    then at the leader.

    Each failed read moves its claim one step: from untried (read at any replica) to suspect (read at the leader) to
    refuted (another claim is preferred). A claim never moves back, so all retries come to an end.

    A reference names its object's bucket. The others are searched too, because an upgrade moves objects.

    Args:
        readable: the buckets that this login may read.
        closed: the other buckets.
    """

    def __init__(self, readable: Sequence[Bucket], closed: Sequence[Bucket]) -> None:
        self.buckets = {bucket.name: bucket for bucket in readable}
        self.bucket = self.buckets[SHARED]
        self.closed_buckets = closed
        self._suspect: set[Claim] = set()
        """Claims that did not hold on some replica. It may have lost data that the leader has."""
        self._refuted: set[Claim] = set()
        """Claims that did not hold on the leader either."""
        self._last_whole = "", b""
        """Name and bytes of the object from which a range was read last."""

    async def get(self, ref: Ref | str) -> bytes:
        """Return the verified bytes of an object, or of the range that a reference names.

        Args:
            ref: a reference, or the SHA-256 of an object.

        Raises:
            ObjectMissingError: the object does not exist.
            ObjectCorruptError: its bytes have another size or digest.
            ObjectTimeoutError: its chunks stopped arriving.
        """

        async def whole() -> bytes:
            async with contextlib.aclosing(self.stream(ref)) as chunks:
                return b"".join([chunk async for chunk in chunks])

        if isinstance(ref, RefWithin):
            return await self._range(ref)
        return await self._with_fallback(ref, whole)

    async def _range(self, ref: RefWithin) -> bytes:
        """Return the verified bytes of a range, by reading the whole object that contains it."""
        if self._last_whole[0] != ref.name:
            # Callers usually read the neighbouring ranges next.
            try:
                self._last_whole = ref.name, await self.get(ref.object_sha256)
            except ObjectMissingError:
                # To erase one range, the whole object is deleted, and its other ranges are stored separately.
                if await self.info(ref.alone.name) is None:
                    raise
                return await self.get(ref.alone)
        _, whole = self._last_whole
        if (part := part_of(whole, ref)) is None:
            raise _corrupt_error(ref)
        return part

    async def expect(self, ref: Ref) -> None:
        """Check that the store has metadata of an object, without reading its bytes.

        Raises:
            ObjectMissingError: there is no metadata.
            ObjectCorruptError: the object has another size.
        """
        try:
            await self._resolve(ref)
        except ObjectMissingError:
            # All logins have to agree on which objects exist.
            if not await self._is_in_closed_bucket(ref.name):
                raise

    async def _is_in_closed_bucket(self, name: str) -> bool:
        for bucket in self.closed_buckets:
            if await bucket.lists(name):
                return True
        return False

    async def check(self, ref: Ref | str) -> None:
        """Read and verify an object without returning its bytes.

        Raises:
            ObjectMissingError, ObjectCorruptError, ObjectTimeoutError: as ``get``.
        """

        async def through() -> None:
            async with contextlib.aclosing(self.stream(ref)) as chunks:
                async for _ in chunks:
                    pass

        if isinstance(ref, RefWithin):
            await self._range(ref)
        else:
            await self._with_fallback(ref, through)

    async def _with_fallback[T](self, ref: Ref | str, read: Callable[[], Awaitable[T]]) -> T:
        """Return the result of ``read``. Call it again while the leader or another upload may have the object."""
        while True:
            before = self._failed_claims()
            try:
                return await read()
            except ObjectCorruptError, ObjectMissingError:
                if not await self._has_alternative(ref, before):
                    raise

    async def stream(self, ref: Ref | str, *, start: int = 0, end: int | None = None) -> AsyncGenerator[bytes]:
        """Yield the bytes from ``start`` up to ``end`` in chunks. Memory use does not depend on the object's size.

        A whole object is verified, and its last chunk is held back until then. A partial read has no digest, unlike a
        ``RefWithin``, and is only checked for missing chunks.

        If bytes are missing or wrong, the next attempt reads from the stream's leader, and then from other
        uploads of the object. This happens within the same call as long as no bytes were yielded.

        Raises:
            ObjectMissingError, ObjectCorruptError, ObjectTimeoutError: as ``get``.
            ValueError: the range is not inside the object.
        """
        has_yielded = False
        while True:
            before = self._failed_claims()
            try:
                async with contextlib.aclosing(self._stream(ref, start, end)) as parts:
                    async for part in parts:
                        has_yielded = True
                        yield part
                return
            except ObjectCorruptError, ObjectMissingError:
                # Bytes that were yielded cannot be taken back.
                if has_yielded or not await self._has_alternative(ref, before):
                    raise

    async def _stream(self, ref: Ref | str, start: int, end: int | None) -> AsyncGenerator[bytes]:
        """Make one attempt at ``stream``, with the best claim that is left."""
        meta, ref = await self._resolve(ref)
        stop = ref.size if end is None else end
        if not 0 <= start <= stop <= ref.size:
            raise ValueError(f"bytes {start} to {stop} of an object of {ref.size}")
        digest = hashlib.sha256() if start == 0 and stop == ref.size else None
        if start == stop:
            # There is nothing to read. But metadata that claims an empty object still has to match the digest.
            if digest is not None and digest.hexdigest() != ref.sha256:
                async with self._checking_claim(meta):
                    raise _corrupt_error(ref)
            return
        async with self._checking_claim(meta):
            async with contextlib.aclosing(self._chunks(meta, ref, start, hashed=digest is not None)) as chunks:
                async for offset, chunk in chunks:
                    is_last = offset + len(chunk) >= stop
                    if digest is not None:
                        digest.update(chunk)
                        if is_last and digest.hexdigest() != ref.sha256:
                            raise _corrupt_error(ref)
                    yield chunk[max(0, start - offset) : stop - offset]
                    if is_last:
                        return
            raise _corrupt_error(ref)

    async def fetch_to(self, ref: Ref | str, path: Path) -> None:
        """Write a verified object to ``path``. The file appears complete or not at all.

        Raises:
            ObjectMissingError, ObjectCorruptError, ObjectTimeoutError: as ``get``.
        """
        with replacing(path, durable=False) as file:
            await self._write(ref, file)
            # Sync in a thread, because `replacing` would block the event loop.
            await asyncio.to_thread(os.fsync, file.fileno())

    @contextlib.asynccontextmanager
    async def local(self, ref: Ref) -> AsyncIterator[bytes | memoryview]:
        """Give random access to a verified object's bytes, while memory use does not depend on its size.

        A small object is in memory. A larger one is a mapped temporary file without a name, so the system deletes it
        even if the process is killed.

        Raises:
            ObjectMissingError, ObjectCorruptError, ObjectTimeoutError: as ``get``.
        """
        if ref.size <= IN_MEMORY_BYTES:
            yield await self.get(ref)
            return
        with large_temporary_file() as file:
            await self._write(ref, file)
            yield mapped(file)

    async def info(self, name: str) -> Ref | None:
        """Return the reference of the object called ``sha256-<hex>``, or ``None`` if it does not exist.

        If there is contradictory metadata of the object, its bytes are read to find out which is true.

        Raises:
            ObjectTimeoutError: its chunks stopped arriving.
        """

        async def candidates_in(bucket: Bucket) -> list[Meta]:
            _, last_sequence = await bucket.find(name)
            return await bucket.confirmed_candidates(name, last_sequence)

        metas = [
            meta for found in await gather_or_cancel(list(map(candidates_in, self.buckets.values()))) for meta in found
        ]
        # The candidates come newest first, so this keeps the newest metadata of each claim.
        by_claim = {meta.claim: meta for meta in reversed(metas)}
        if len(by_claim) == 1:
            return ref_of(metas[0])
        for claim in reversed(by_claim):
            ref = ref_of(by_claim[claim])
            with contextlib.suppress(ObjectMissingError, ObjectCorruptError):
                await self.check(ref)
                return ref
        # No claim holds. An object with metadata still exists, and reading it reports the damage.
        return ref_of(metas[0]) if metas else None

    async def entries(self) -> list[ObjectEntry]:
        """Return every object that this login may read. One that is in two buckets has two entries."""
        return [entry for bucket in self.buckets.values() for entry in await bucket.entries()]

    def bucket_of(self, meta: Meta) -> Bucket:
        """Return the bucket in which this metadata was found."""
        return self.buckets[meta.bucket]

    async def _write(self, ref: Ref | str, file: IO[bytes]) -> None:
        """Write an object to an empty file. Hashing and writing run in a thread."""
        await self._with_fallback(ref, lambda: self._write_once(ref, file))

    async def _write_once(self, ref: Ref | str, file: IO[bytes]) -> None:
        """Make one attempt at ``_write``, and discard what an earlier attempt has written."""
        file.seek(0)
        file.truncate()
        meta, ref = await self._resolve(ref)
        digest = hashlib.sha256()
        end = 0
        waiting: list[bytes] = []

        def hash_and_write() -> None:
            for chunk in waiting:
                digest.update(chunk)
                file.write(chunk)
            waiting.clear()

        async with self._checking_claim(meta):
            if ref.size:
                async with contextlib.aclosing(self._chunks(meta, ref, start=0, hashed=True)) as chunks:
                    async for offset, chunk in chunks:
                        waiting.append(chunk)
                        end = offset + len(chunk)
                        if len(waiting) == CHUNKS_PER_THREAD or end == ref.size:
                            await asyncio.to_thread(hash_and_write)
            if (digest.hexdigest(), end) != (ref.sha256, ref.size):
                raise _corrupt_error(ref)
        await asyncio.to_thread(file.flush)

    @contextlib.asynccontextmanager
    async def _checking_claim(self, meta: Meta) -> AsyncIterator[None]:
        """If reading fails, record that the claim does not hold: first for a replica, then for the leader."""
        # Another call may make the claim suspect while this one still reads from a replica.
        at_leader = meta.claim in self._suspect
        try:
            yield
        except ObjectCorruptError, ObjectMissingError:
            if at_leader:
                self._refuted.add(meta.claim)
            else:
                # The next attempt asks the leader. Wait until no deposed leader can answer it from old data.
                await self.bucket.connection.outlast_former_leader(self.bucket_of(meta).stream)
                self._suspect.add(meta.claim)
            raise

    def _failed_claims(self) -> int:
        """Count the recorded failures. If the count has grown, a new attempt reads from another source."""
        return len(self._suspect) + len(self._refuted)

    async def _has_alternative(self, ref: Ref | str, failed_before: int) -> bool:
        """Return whether a failed read is worth repeating. ``failed_before`` is ``_failed_claims`` before that read.

        It is if a new failure was recorded, which keeps the retries finite, and some claim is not refuted yet.
        """
        if self._failed_claims() == failed_before:
            return False
        metas = [meta for bucket in self.buckets.values() for meta in await bucket.candidates(_name_of(ref))]
        return any(meta.claim not in self._refuted for meta in metas)

    async def _resolve(self, ref: Ref | str) -> tuple[Meta, Ref]:
        """Return the metadata to try next, and the complete reference. Raise the errors of ``expect``."""
        name = _name_of(ref)
        named = SHARED if isinstance(ref, str) else ref.bucket
        is_closed = any(bucket.name == named for bucket in self.closed_buckets)
        # A reference with an unknown bucket names an object that is kept outside of this store.
        meta = await self._best_meta(name, ref, named) if named in self.buckets or is_closed else None
        if meta is None and is_closed:
            raise ObjectMissingError(
                f"object {name} is in the bucket {named}, which the login {self.bucket.connection.user} may not read",
                hint="use the operator's login, which fedbus env prints",
            )
        if meta is None:
            raise ObjectMissingError(f"object {name} is not in the store", hint="was it put on this broker?")
        # A bare digest states no size, so the metadata's size is taken over.
        expected = reference_to(ref, meta.size, DEFAULT_TYPE) if isinstance(ref, str) else ref
        if meta.size != expected.size:
            raise ObjectCorruptError(f"object {name} has {meta.size} bytes, but its reference states {expected.size}")
        return meta, expected

    async def _best_meta(self, name: str, ref: Ref | str, first_bucket: str) -> Meta | None:
        """Return the newest metadata of an object that may be true, or the newest if none may be."""

        def may_be_true(meta: Meta) -> bool:
            return meta.claim not in self._refuted and (isinstance(ref, str) or meta.size == ref.size)

        last_sequences = {}
        for bucket in sorted(self.buckets.values(), key=lambda bucket: bucket.name != first_bucket):
            entry, last_sequences[bucket] = await bucket.find(name)
            if entry is not None and may_be_true(entry.meta):
                return entry.meta
        metas = []
        for bucket, last_sequence in last_sequences.items():
            metas += await bucket.confirmed_candidates(name, last_sequence)
        return next(filter(may_be_true, metas), metas[0] if metas else None)

    async def _chunks(self, meta: Meta, ref: Ref, start: int, *, hashed: bool) -> AsyncGenerator[tuple[int, bytes]]:
        """Yield each chunk with its offset, beginning with the one that contains byte ``start``.

        ``hashed`` states whether the caller verifies the digest. If not, missing chunks are detected here.
        """
        # All chunks but the last have this size.
        chunk_size = meta.options.max_chunk_size
        skipped = start // chunk_size
        index, sequence, is_contiguous = await self._first_chunk(meta, ref, skipped, hashed=hashed)
        has_chunks = False
        # If other messages are between the chunks, only the digest or the leader can show that none is missing.
        at_leader = meta.claim in self._suspect or not (hashed or is_contiguous)
        async with contextlib.aclosing(
            self.bucket_of(meta).chunks(meta, sequence, _BATCH_CHUNKS, at_leader=at_leader)
        ) as messages:
            try:
                async for message in messages:
                    # Count the chunks. A replica that is behind reports a wrong number of remaining ones.
                    is_too_long = index * chunk_size + len(message.data) > ref.size
                    if is_too_long or (is_contiguous and message.sequence != sequence):
                        raise _corrupt_error(ref)
                    has_chunks = True
                    if index >= skipped:
                        yield index * chunk_size, message.data
                    index += 1
                    sequence += 1
                    if index == meta.chunks:
                        break
            except TimeoutError:
                raise ObjectTimeoutError(
                    f"chunks of {ref.name} stopped arriving",
                    hint="try again, and check whether the broker is overloaded",
                ) from None
        if not has_chunks:
            raise ObjectMissingError(f"the chunks of {ref.name} are gone", hint="put the object again")

    async def _first_chunk(self, meta: Meta, ref: Ref, skipped: int, *, hashed: bool) -> tuple[int, int, bool]:
        """Find the position from which to read an object whose first ``skipped`` chunks are not needed.

        Returns:
            The index of the first chunk to read, the sequence from which to look for it, and whether the chunks from
            there on are contiguous in the stream.
        """
        first_sequence = meta.first_sequence
        # The sequence is 0 if the metadata lacks it. The search then begins at the stream's first message.
        from_beginning = 0, first_sequence or 1, False
        if hashed:
            return from_beginning
        # A partial read is not hashed, so the leader has to confirm that no chunk is missing before it.
        stored_chunks, last_sequence = await self.bucket_of(meta).extent(meta)
        if stored_chunks != meta.chunks:
            raise _corrupt_error(ref)
        # If no other message lies between the chunks, the sequence of each is known, and the reader can jump to it.
        if first_sequence and last_sequence - first_sequence + 1 == stored_chunks:
            return skipped, first_sequence + skipped, True
        return from_beginning


def _name_of(ref: Ref | str) -> str:
    return f"sha256-{ref}" if isinstance(ref, str) else ref.name


def _corrupt_error(ref: Ref) -> ObjectCorruptError:
    return ObjectCorruptError(f"the bytes of {ref.name} are damaged", hint="put the object again")


def ref_of(meta: Meta) -> Ref:
    """Return the reference of an object called ``sha256-<hex>``."""
    return reference_to(
        meta.name.removeprefix("sha256-"), meta.size, meta.header(MEDIA_TYPE, DEFAULT_TYPE), meta.bucket
    )
