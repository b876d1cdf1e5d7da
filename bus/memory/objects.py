"""Keep objects in memory by their SHA-256."""

from __future__ import annotations

import contextlib
import hashlib
from collections.abc import AsyncIterator, Mapping, Sequence
from pathlib import Path

from fedbus.bus.errors import FedbusError, ObjectCorruptError, ObjectMissingError
from fedbus.bus.interface import DEFAULT_TYPE, part_of, reference_to
from fedbus.bus.process.files import write_atomically
from fedbus.bus.schemas.buckets import SHARED
from fedbus.bus.schemas.values import Ref, RefWithin


class MemoryObjects:
    """Objects by digest. The asynchronous methods never wait, and only implement ``fedbus.bus.interface.Objects``.

    Attributes:
        contents: the bytes of each object by SHA-256. They are not hashed again when they are read.
    """

    def __init__(self, contents: dict[str, bytes] | None = None) -> None:
        self.contents = {} if contents is None else contents
        self._media_types: dict[str, str] = {}
        """Media types by SHA-256. Objects that are not listed have ``DEFAULT_TYPE``."""
        self._buckets: dict[str, str] = {}
        """Likewise the buckets other than the shared one, so that references equal those of a broker."""

    def add(self, data: bytes, media_type: str = DEFAULT_TYPE, bucket: str = SHARED) -> Ref:
        """Keep an object and return its reference."""
        digest = hashlib.sha256(data).hexdigest()
        if digest not in self.contents:
            self.contents[digest] = data
            if media_type != DEFAULT_TYPE:
                self._media_types[digest] = media_type
            if bucket != SHARED:
                self._buckets[digest] = bucket
        return reference_to(digest, len(data), media_type, bucket)

    def read(self, ref: Ref) -> bytes:
        """Return the bytes of an object. Raises the errors of ``find``."""
        return find(self.contents, ref)

    async def put(
        self,
        data: bytes | memoryview,
        *,
        media_type: str = DEFAULT_TYPE,
        sha256: str | None = None,
        bucket: str = SHARED,
    ) -> Ref:
        """Keep an object and return its reference. Raise ObjectCorruptError if it does not match a given ``sha256``."""
        content = bytes(data)
        if sha256 is not None and sha256 != hashlib.sha256(content).hexdigest():
            raise ObjectCorruptError(f"the bytes do not have the digest {sha256}")
        return self.add(content, media_type, bucket)

    async def put_all(
        self, contents: Sequence[bytes], *, media_type: str = DEFAULT_TYPE, bucket: str = SHARED
    ) -> list[Ref]:
        """Keep several objects."""
        return [self.add(data, media_type, bucket) for data in contents]

    async def put_file(
        self, path: Path, media_type: str = DEFAULT_TYPE, *, sha256: str | None = None, bucket: str = SHARED
    ) -> Ref:
        """Keep the bytes of a file. Raises the same errors as ``put``."""
        return await self.put(path.read_bytes(), media_type=media_type, sha256=sha256, bucket=bucket)

    async def get(self, ref: Ref | str) -> bytes:
        """Return the bytes that a reference names, or those of the object with this SHA-256."""
        if isinstance(ref, Ref):
            return self.read(ref)
        if (data := self.contents.get(ref)) is None:
            raise _missing_error(ref)
        return data

    async def get_all(self, refs: Sequence[Ref]) -> list[bytes | FedbusError]:
        """Return the bytes that each reference names, or the error of ``read``."""

        def bytes_of(ref: Ref) -> bytes | FedbusError:
            try:
                return self.read(ref)
            except (ObjectMissingError, ObjectCorruptError) as error:
                return error

        return list(map(bytes_of, refs))

    async def expect(self, ref: Ref) -> None:
        """Check that an object exists and has the size that its reference states."""
        self.read(ref)

    async def check(self, ref: Ref | str) -> None:
        """Check that an object is present. Its digest needs no check, because objects in memory are not damaged."""
        await self.get(ref)

    async def info(self, name: str) -> Ref | None:
        """Return the reference of the object called ``sha256-<hex>``, or ``None`` if it does not exist."""
        digest = name.removeprefix("sha256-")
        data = self.contents.get(digest)
        if data is None:
            return None
        media_type = self._media_types.get(digest, DEFAULT_TYPE)
        return reference_to(digest, len(data), media_type, self._buckets.get(digest, SHARED))

    async def fetch_to(self, ref: Ref | str, path: Path) -> None:
        """Write an object to ``path``. The file appears complete or not at all."""
        write_atomically(path, await self.get(ref))

    @contextlib.asynccontextmanager
    async def local(self, ref: Ref) -> AsyncIterator[bytes | memoryview]:
        """Yield the bytes of an object."""
        yield self.read(ref)


def find(contents: Mapping[str, bytes], ref: Ref) -> bytes:
    """Return the bytes that a reference names among ``contents``, which are named by their SHA-256.

    Raises:
        ObjectMissingError: they do not include the object.
        ObjectCorruptError: it has another size than the reference states.
    """
    data = contents.get(ref.sha256)
    if data is None and isinstance(ref, RefWithin):
        whole = contents.get(ref.object_sha256)
        if whole:
            # A range that does not match its digest becomes empty, so that the size check below reports it as corrupt.
            data = part_of(whole, ref) or b""
    if data is None:
        raise _missing_error(ref.sha256)
    if len(data) != ref.size:
        raise ObjectCorruptError(f"object {ref.name} does not have the {ref.size} bytes that its reference states")
    return data


def _missing_error(digest: str) -> ObjectMissingError:
    return ObjectMissingError(
        f"object {digest} is not here", hint="a recording has all objects if it was written with --include all"
    )
