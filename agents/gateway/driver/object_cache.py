"""Keep small objects in memory, so that each download need not read them from the broker.

Many clients download a round's task spec and model at the same time. A user's examples can be loaded as soon as the
gateway has fetched the task, before a client asks for them.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import OrderedDict
from collections.abc import Iterable
from typing import NamedTuple
from weakref import WeakValueDictionary

from fedbus.bus.errors import FedbusError, ObjectTimeoutError
from fedbus.bus.objects.store import SHORT_BYTES, ObjectStore
from fedbus.bus.schemas.values import Ref

MAX_OBJECT_BYTES = 1 << 20
"""Size of the largest object in the cache, in bytes. Larger ones are streamed."""
MAX_BYTES = 16 << 20
"""Size of the whole cache in bytes, which is enough for the small objects of several rounds."""


class _Entry(NamedTuple):
    ref: Ref
    data: bytes


class ObjectCache:
    """The most recently used objects, up to ``MAX_BYTES``.

    Callers must not request objects of more than ``MAX_OBJECT_BYTES``.
    """

    def __init__(self, objects: ObjectStore) -> None:
        self._objects = objects
        self._cached: OrderedDict[str, _Entry] = OrderedDict()
        self._bytes = 0
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        """Locks by digest, so that simultaneous requests read an object once."""

    async def get(self, ref: Ref) -> bytes:
        """Return the object's bytes; raises as ``ObjectStore.get`` does."""
        lock = self._locks.setdefault(ref.sha256, asyncio.Lock())
        async with lock:
            if ref.sha256 not in self._cached:
                self._add(ref, await self._objects.get(ref))
            self._cached.move_to_end(ref.sha256)
            return self._cached[ref.sha256].data

    async def prefetch(self, refs: Iterable[Ref]) -> None:
        """Load those objects that have at most ``SHORT_BYTES`` bytes (512 KiB).

        Errors are ignored here, and raised by a later ``get``.
        """
        small = {ref.sha256: ref for ref in refs if ref.size <= SHORT_BYTES}
        missing = [ref for sha256, ref in small.items() if sha256 not in self._cached]
        if not missing:
            return
        with contextlib.suppress(ObjectTimeoutError):
            for ref, data in zip(missing, await self._objects.get_all(missing), strict=True):
                if not isinstance(data, FedbusError) and ref.sha256 not in self._cached:
                    self._add(ref, data)

    def find(self, sha256: str) -> Ref | None:
        """Return the reference of a cached object."""
        cached = self._cached.get(sha256)
        return cached.ref if cached is not None else None

    def peek(self, ref: Ref) -> bytes | None:
        """Return the object's bytes if they are cached."""
        cached = self._cached.get(ref.sha256)
        return cached.data if cached is not None else None

    def clear(self) -> None:
        """Drop all objects."""
        self._cached.clear()
        self._bytes = 0

    def _add(self, ref: Ref, data: bytes) -> None:
        self._cached[ref.sha256] = _Entry(ref, data)
        self._bytes += len(data)
        while self._bytes > MAX_BYTES:
            _, oldest = self._cached.popitem(last=False)
            self._bytes -= len(oldest.data)
