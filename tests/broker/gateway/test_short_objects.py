"""The cache reads an object once for simultaneous requests, and has a maximum size."""

from __future__ import annotations

import asyncio

import pytest

from fedbus.agents.gateway.driver import object_cache
from fedbus.agents.gateway.driver.object_cache import ObjectCache
from fedbus.bus.client import Bus
from fedbus.bus.errors import ObjectMissingError
from tests.support.builders import ref_of


async def test_simultaneous_requests_read_an_object_once(bus: Bus) -> None:
    ref = await bus.objects.put(b"x" * 100_000)
    cache = ObjectCache(bus.objects)
    before = bus.statistics().bytes_in
    found = await asyncio.gather(*[cache.get(ref) for _ in range(20)])
    assert found == [b"x" * 100_000] * 20
    assert bus.statistics().bytes_in - before < 2 * ref.size


async def test_the_least_recently_used_object_is_evicted(bus: Bus, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(object_cache, "MAX_BYTES", 250)
    refs = [await bus.objects.put(bytes([number]) * 100) for number in range(3)]
    cache = ObjectCache(bus.objects)
    for ref in (refs[0], refs[1], refs[0], refs[2]):
        await cache.get(ref)
    before = bus.statistics().bytes_in
    await cache.get(refs[0])
    assert bus.statistics().bytes_in == before
    await cache.get(refs[1])
    assert bus.statistics().bytes_in > before


async def test_a_missing_object_is_looked_up_again(bus: Bus) -> None:
    cache = ObjectCache(bus.objects)
    with pytest.raises(ObjectMissingError):
        await cache.get(ref_of(b"later"))
    await bus.objects.put(b"later")
    assert await cache.get(ref_of(b"later")) == b"later"
