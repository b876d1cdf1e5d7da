"""The cache reads an object once, and drops the least recently used ones."""

from __future__ import annotations

import asyncio

import pytest

from fedbus.agents.gateway.driver import object_cache
from fedbus.agents.gateway.driver.object_cache import ObjectCache
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.objects.store import SHORT_BYTES
from fedbus.bus.schemas.values import Ref
from tests.support.builders import ref_of


class SlowObjects(MemoryObjects):
    reads = 0

    async def get(self, ref: Ref | str) -> bytes:
        self.reads += 1
        await asyncio.sleep(0)
        return await super().get(ref)


async def test_the_least_recently_used_objects_make_room(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(object_cache, "MAX_BYTES", 6)
    objects = SlowObjects()
    refs = {size: objects.add(bytes(size)) for size in (1, 2, 3, 5)}
    cache = ObjectCache(objects)
    for wanted, kept in (([1, 2, 3], {1, 2, 3}), ([1, 5], {1, 5}), ([2], {2})):
        for size in wanted:
            assert await asyncio.gather(cache.get(refs[size]), cache.get(refs[size])) == [bytes(size)] * 2
        assert {size for size, ref in refs.items() if cache.find(ref.sha256) == ref} == kept
    assert objects.reads == 5

    cache.clear()
    await cache.prefetch([refs[1], refs[5], refs[5]])
    assert [cache.peek(ref) for ref in refs.values()] == [bytes(1), None, None, bytes(5)]


async def test_only_short_objects_are_loaded_ahead() -> None:
    objects = MemoryObjects()
    refs = [ref_of(b"missing"), objects.add(bytes(SHORT_BYTES + 1)), objects.add(bytes(SHORT_BYTES))]
    cache = ObjectCache(objects)
    await cache.prefetch(refs)
    assert [cache.find(ref.sha256) for ref in refs] == [None, None, refs[-1]]
