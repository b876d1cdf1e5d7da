"""Small objects that are read together are stored as one, and each is found and verified separately."""

from __future__ import annotations

import hashlib
import json

import pytest
from nats.js import JetStreamContext

from fedbus.bus.client import Bus
from fedbus.bus.errors import ObjectCorruptError, ObjectMissingError
from fedbus.bus.objects.store import SHORT_BYTES
from fedbus.bus.schemas.values import Ref, RefWithin


def _digests(contents: list[bytes]) -> list[str]:
    return [hashlib.sha256(data).hexdigest() for data in contents]


async def _put(bus: Bus, contents: list[bytes]) -> list[Ref]:
    refs = await bus.objects.put_parts(contents, digests=_digests(contents))
    assert None not in refs
    return [ref for ref in refs if ref is not None]


async def test_each_part_is_read_from_the_shared_object(bus: Bus) -> None:
    contents = [bytes([number]) * (100 + number) for number in range(20)]
    refs = await _put(bus, contents)
    assert len({ref.name for ref in refs}) == 1
    assert all(isinstance(ref, RefWithin) for ref in refs)
    assert [(ref.sha256, ref.size) for ref in refs] == list(zip(_digests(contents), map(len, contents), strict=True))
    assert [await bus.objects.get(ref) for ref in refs] == contents
    assert await bus.objects.get_all(refs[::-1]) == contents[::-1]
    async with bus.objects.local(refs[7]) as data:
        assert data == contents[7]
    await bus.objects.check(refs[7])
    with pytest.raises(ObjectCorruptError):
        await bus.objects.check(refs[7].model_copy(update={"sha256": refs[8].sha256}))


async def test_a_plain_nats_client_reads_a_part_by_offset_and_size(bus: Bus, raw: JetStreamContext) -> None:
    """Other programs can read updates without fedbus, in the same way as for events of earlier versions."""
    alone = await bus.objects.put(b"alone")
    for ref in [*await _put(bus, [b"first", b"second"]), alone]:
        update = json.loads(ref.model_dump_json())
        store = await raw.object_store(update["bucket"])
        start = update.get("offset", 0)
        data = (await store.get(update["name"])).data or b""
        data = data[start : start + update["size"]]
        assert hashlib.sha256(data).hexdigest() == update["sha256"]


async def test_a_shared_object_is_at_most_one_chunk(bus: Bus) -> None:
    half = SHORT_BYTES // 2
    contents = [b"a" * half, b"b" * half, b"c" * half, b"d" * (half + 1), b"e" * SHORT_BYTES]
    names = [ref.name for ref in await _put(bus, contents)]
    assert names[0] == names[1]
    assert len(set(names)) == 4


async def test_a_single_part_is_a_separate_object(bus: Bus) -> None:
    (ref,) = await _put(bus, [b"alone"])
    assert type(ref) is Ref
    assert await bus.objects.info(ref.name) is not None


async def test_parts_with_another_digest_are_left_out(bus: Bus) -> None:
    contents = [b"one", b"two", b"three"]
    digests = _digests(contents)
    digests[1] = "0" * 64
    first, second, third = await bus.objects.put_parts(contents, digests=digests)
    assert second is None
    assert first is not None
    assert third is not None
    assert await bus.objects.get_all([first, third]) == [b"one", b"three"]


async def test_a_reference_to_other_bytes_is_refused(bus: Bus) -> None:
    first, second = await _put(bus, [b"same length", b"SAME LENGTH"])
    assert isinstance(second, RefWithin)
    wrong = second.model_copy(update={"offset": 0})
    with pytest.raises(ObjectCorruptError):
        await bus.objects.get(wrong)
    beyond = second.model_copy(update={"offset": 1 << 40})
    with pytest.raises(ObjectCorruptError):
        await bus.objects.get(beyond)
    missing = second.model_copy(update={"name": f"sha256-{'0' * 64}"})
    with pytest.raises(ObjectMissingError):
        await bus.objects.get(missing)
    found = await bus.objects.get_all([first, wrong, missing])
    assert found[0] == b"same length"
    assert [type(item) for item in found[1:]] == [ObjectCorruptError, ObjectMissingError]
