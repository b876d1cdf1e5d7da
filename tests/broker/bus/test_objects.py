import asyncio
import contextlib
import gc
import hashlib
import os
import tracemalloc
from pathlib import Path

import pytest
from nats.js import JetStreamContext

from fedbus.bus.broker.direct_get import read_stored
from fedbus.bus.broker.server import EmbeddedServer, embedded_server
from fedbus.bus.client import Bus
from fedbus.bus.errors import ObjectCorruptError, ObjectMissingError, ObjectTimeoutError
from fedbus.bus.objects.bucket import CHUNK_BYTES, meta_subject
from fedbus.bus.objects.store import ObjectStore
from fedbus.bus.process.large_files import IN_MEMORY_BYTES
from fedbus.bus.schemas.subjects import OBJECT_STREAM
from fedbus.bus.schemas.values import Ref
from tests.broker.bus.conftest import plant
from tests.conftest import wait_for

SIZES = [0, 1, CHUNK_BYTES - 1, CHUNK_BYTES, CHUNK_BYTES + 1, 20 * CHUNK_BYTES + 7]


def unknown(data: bytes = b"never stored") -> Ref:
    digest = hashlib.sha256(data).hexdigest()
    return Ref(name=f"sha256-{digest}", size=len(data), sha256=digest)


async def chunk_subject(raw: JetStreamContext, ref: Ref) -> str:
    info = await (await raw.object_store("objects")).get_info(ref.name)
    return f"$O.objects.C.{info.nuid}"


async def chunk_count(raw: JetStreamContext) -> int:
    subjects = (await raw.stream_info(OBJECT_STREAM, subjects_filter="$O.objects.C.>")).state.subjects
    return sum((subjects or {}).values())


@pytest.mark.parametrize("size", SIZES)
async def test_an_object_is_unchanged_also_through_a_plain_nats_client(
    bus: Bus, raw: JetStreamContext, size: int
) -> None:
    data = os.urandom(size)
    ref = await bus.objects.put(data, media_type="application/x-test")
    assert ref == unknown(data).model_copy(update={"media_type": "application/x-test"})
    assert await bus.objects.get(ref) == data
    assert await bus.objects.get(ref.sha256) == data
    assert await bus.objects.info(ref.name) == ref
    stock = await (await raw.object_store("objects")).get(ref.name)
    assert stock.data == data
    assert stock.info.size == size


async def test_an_object_of_a_plain_nats_client_can_be_read(bus: Bus, raw: JetStreamContext) -> None:
    data = os.urandom(300_000)
    await plant(raw, unknown(data).name, data)
    assert await bus.objects.get(unknown(data)) == data
    assert (
        b"".join([part async for part in bus.objects.stream(unknown(data), start=140_000, end=280_000)])
        == (data[140_000:280_000])
    )


async def test_the_same_bytes_are_not_uploaded_again(bus: Bus, raw: JetStreamContext) -> None:
    data = os.urandom(2 * CHUNK_BYTES)
    ref = await bus.objects.put(data)
    before = (await raw.stream_info(OBJECT_STREAM)).state.last_seq
    assert await bus.objects.put(memoryview(data)) == ref
    assert (await raw.stream_info(OBJECT_STREAM)).state.last_seq == before


async def test_the_second_of_two_simultaneous_uploads_is_deleted(
    bus: Bus, nats: EmbeddedServer, raw: JetStreamContext
) -> None:
    data = os.urandom(3 * CHUNK_BYTES)
    before = await chunk_count(raw)
    async with Bus.connect(nats.settings, name="other", wait_s=10) as other:
        refs = await asyncio.gather(bus.objects.put(data), other.objects.put(data))
    assert refs[0] == refs[1]
    await bus.objects.collect_orphans(0)
    assert await bus.objects.get(refs[0]) == data
    assert await chunk_count(raw) == before + 3


@pytest.mark.parametrize(
    ("start", "end"), [(0, 10), (5, 5), (CHUNK_BYTES - 1, CHUNK_BYTES + 1), (7 * CHUNK_BYTES, 7 * CHUNK_BYTES + 9)]
)
async def test_a_range_is_exact_even_if_other_chunks_are_in_between(bus: Bus, start: int, end: int) -> None:
    data, noise = os.urandom(9 * CHUNK_BYTES + 5), [os.urandom(CHUNK_BYTES * 4) for _ in range(3)]
    ref, *_ = await asyncio.gather(bus.objects.put(data), *[bus.objects.put(content) for content in noise])
    assert b"".join([part async for part in bus.objects.stream(ref, start=start, end=end)]) == data[start:end]
    assert b"".join([part async for part in bus.objects.stream(ref, start=start)]) == data[start:]


async def test_a_range_outside_the_object_is_refused(bus: Bus) -> None:
    ref = await bus.objects.put(b"0123456789")
    for start, end in [(0, 11), (-1, 3), (6, 5)]:
        with pytest.raises(ValueError, match="of an object of 10"):
            await anext(bus.objects.stream(ref, start=start, end=end))


async def test_an_object_that_was_never_stored_is_missing(bus: Bus) -> None:
    assert await bus.objects.info(unknown().name) is None
    for ref in (unknown(), unknown().sha256, unknown().model_copy(update={"bucket": "elsewhere"})):
        with pytest.raises(ObjectMissingError):
            await bus.objects.get(ref)


async def test_an_object_without_chunks_is_missing_until_it_is_put_again(bus: Bus, raw: JetStreamContext) -> None:
    data = os.urandom(2 * CHUNK_BYTES)
    ref = await bus.objects.put(data)
    await raw.purge_stream(OBJECT_STREAM, subject=await chunk_subject(raw, ref))
    with pytest.raises(ObjectMissingError):
        await bus.objects.get(ref)
    await bus.objects.put(data)
    assert await bus.objects.get(ref) == data


@pytest.mark.parametrize("lost", [0, 1, 2])
async def test_an_object_that_lost_one_chunk_is_corrupt(bus: Bus, raw: JetStreamContext, lost: int) -> None:
    ref = await bus.objects.put(os.urandom(3 * CHUNK_BYTES))
    last = await raw.get_last_msg(OBJECT_STREAM, await chunk_subject(raw, ref))
    assert last.seq is not None
    await raw.delete_msg(OBJECT_STREAM, last.seq - 2 + lost)
    with pytest.raises(ObjectCorruptError):
        await bus.objects.get(ref)


async def test_bytes_with_another_digest_or_size_are_corrupt_and_are_not_handed_out_whole(
    bus: Bus, raw: JetStreamContext, tmp_path: Path
) -> None:
    stored, wanted = os.urandom(CHUNK_BYTES + 10), unknown(os.urandom(CHUNK_BYTES + 10))
    await plant(raw, wanted.name, stored)
    seen = 0

    async def read() -> None:
        nonlocal seen
        async for part in bus.objects.stream(wanted):
            seen += len(part)

    with pytest.raises(ObjectCorruptError):
        await read()
    assert seen < wanted.size
    target = tmp_path / "file"
    with pytest.raises(ObjectCorruptError):
        await bus.objects.fetch_to(wanted, target)
    assert list(tmp_path.iterdir()) == []
    longer = wanted.model_copy(update={"size": wanted.size + 1})
    with pytest.raises(ObjectCorruptError, match="its reference states"):
        await bus.objects.get(longer)


async def test_storing_and_fetching_a_file_needs_constant_memory(bus: Bus, tmp_path: Path) -> None:
    source, target = tmp_path / "in", tmp_path / "out"
    data = os.urandom(48 * CHUNK_BYTES)
    source.write_bytes(data)
    tracemalloc.start()
    try:
        ref = await bus.objects.put_file(source, "application/x-test")
        await bus.objects.fetch_to(ref, target)
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert target.read_bytes() == data
    assert sorted(path.name for path in tmp_path.iterdir()) == ["in", "out"]
    # Of the 48 chunks, 16 are requested at a time, and the client's buffers may have another 16.
    assert peak < 34 * CHUNK_BYTES


@pytest.mark.parametrize("size", SIZES)
async def test_bytes_of_an_announced_digest_are_put_and_bytes_of_another_are_not(
    bus: Bus, raw: JetStreamContext, tmp_path: Path, size: int
) -> None:
    data, path, before = os.urandom(size), tmp_path / "file", await chunk_count(raw)
    path.write_bytes(data)
    wrong = unknown(os.urandom(9)).sha256
    for put in (bus.objects.put_file(path, sha256=wrong), bus.objects.put(data, sha256=wrong)):
        with pytest.raises(ObjectCorruptError, match=wrong):
            await put
    assert await bus.objects.info(f"sha256-{wrong}") is None
    assert await chunk_count(raw) == before
    ref = unknown(data)
    assert await bus.objects.put_file(path, sha256=ref.sha256) == ref
    assert await bus.objects.put(data, sha256=ref.sha256) == ref
    assert await bus.objects.get(ref) == data


async def test_a_file_that_names_an_object_that_is_there_must_be_that_object(bus: Bus, tmp_path: Path) -> None:
    path = tmp_path / "file"
    ref = await bus.objects.put(os.urandom(CHUNK_BYTES + 1))
    path.write_bytes(os.urandom(CHUNK_BYTES + 1))
    with pytest.raises(ObjectCorruptError, match=ref.sha256):
        await bus.objects.put_file(path, sha256=ref.sha256)


@pytest.mark.parametrize("announced", [True, False])
async def test_a_file_that_changes_while_it_is_put_is_not_stored(
    bus: Bus, raw: JetStreamContext, tmp_path: Path, announced: bool
) -> None:
    path, data = tmp_path / "file", os.urandom(40 * CHUNK_BYTES)
    path.write_bytes(data)
    ref, before = unknown(data), await chunk_count(raw)
    putting = asyncio.create_task(bus.objects.put_file(path, sha256=ref.sha256 if announced else None))
    await wait_for(lambda: _more_than(raw, before))
    with path.open("r+b") as file:
        file.seek(-1, os.SEEK_END)
        file.write(bytes([data[-1] ^ 1]))
    with pytest.raises(ObjectCorruptError, match=ref.sha256):
        await putting
    assert await bus.objects.info(ref.name) is None
    await bus.objects.collect_orphans(0)
    assert await chunk_count(raw) == before


@pytest.mark.parametrize("size", [0, 1, IN_MEMORY_BYTES, IN_MEMORY_BYTES + 1, 3 * IN_MEMORY_BYTES])
async def test_local_bytes_stay_valid_while_in_use_and_leave_no_file(
    bus: Bus, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, size: int
) -> None:
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    data, descriptors = os.urandom(size), len(os.listdir("/proc/self/fd"))
    async with bus.objects.local(await bus.objects.put(data)) as found:
        assert list(tmp_path.iterdir()) == []
    assert bytes(found) == data
    del found
    assert len(os.listdir("/proc/self/fd")) <= descriptors


async def test_local_bytes_with_another_digest_are_corrupt(bus: Bus, raw: JetStreamContext) -> None:
    wanted = unknown(os.urandom(IN_MEMORY_BYTES + 10))
    await plant(raw, wanted.name, os.urandom(wanted.size))
    with pytest.raises(ObjectCorruptError):
        async with bus.objects.local(wanted):
            pass


async def test_a_cancelled_fetch_leaves_no_file_and_no_open_descriptor(bus: Bus, tmp_path: Path) -> None:
    ref, descriptors = await bus.objects.put(os.urandom(3 * CHUNK_BYTES)), os.listdir("/proc/self/fd")
    for steps in range(1, 40):
        fetch = asyncio.create_task(bus.objects.fetch_to(ref, tmp_path / "out"))
        for _ in range(steps):
            await asyncio.sleep(0)
        if fetch.cancel():
            with pytest.raises(asyncio.CancelledError):
                await fetch
    await asyncio.get_running_loop().shutdown_default_executor()
    gc.collect()
    assert [path.name for path in tmp_path.iterdir() if path.name != "out"] == []
    assert len(os.listdir("/proc/self/fd")) <= len(descriptors)


async def test_chunks_that_stop_arriving_end_in_a_timeout(
    bus: Bus, nats: EmbeddedServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    ref = await bus.objects.put(os.urandom(CHUNK_BYTES))
    impatient = ObjectStore(bus.connection, bus.pipeline, stall_s=0.2)

    def read_without_reply(link: object, stream: str, *args: object, **options: object) -> object:
        return read_stored(link, "NOWHERE", *args, **options)  # type: ignore[arg-type]

    monkeypatch.setattr("fedbus.bus.objects.bucket.read_stored", read_without_reply)
    with pytest.raises(ObjectTimeoutError):
        await asyncio.wait_for(impatient.get(ref), 10)


async def test_the_chunks_of_a_cancelled_put_are_deleted(bus: Bus, raw: JetStreamContext) -> None:
    before = await chunk_count(raw)
    putting = asyncio.create_task(bus.objects.put(os.urandom(64 * CHUNK_BYTES)))
    await wait_for(lambda: _more_than(raw, before))
    putting.cancel()
    with pytest.raises(asyncio.CancelledError):
        await putting
    await bus.objects.collect_orphans(0)
    assert await chunk_count(raw) == before


async def _more_than(raw: JetStreamContext, count: int) -> bool:
    return await chunk_count(raw) > count


async def test_orphaned_chunks_are_deleted_and_objects_are_kept(bus: Bus, raw: JetStreamContext) -> None:
    ref = await bus.objects.put(os.urandom(10))
    await bus.objects.collect_orphans(0)
    await raw.publish("$O.objects.C.orphan", b"left by a killed upload")
    assert await bus.objects.collect_orphans(3600) == 0
    assert await bus.objects.collect_orphans(0) == 1
    assert await bus.objects.collect_orphans(0) == 0
    assert len(await bus.objects.get(ref)) == 10


async def test_malformed_metadata_is_replaced_by_the_next_put(bus: Bus, raw: JetStreamContext) -> None:
    data = os.urandom(10)
    await raw.publish(meta_subject(unknown(data).name), b"{")
    with pytest.raises(ObjectMissingError):
        await bus.objects.get(unknown(data))
    assert await bus.objects.get(await bus.objects.put(data)) == data


async def test_reading_and_writing_continue_after_a_broker_restart(tmp_path: Path) -> None:
    data = os.urandom(40 * CHUNK_BYTES)
    async with contextlib.AsyncExitStack() as stack:
        async with embedded_server(tmp_path / "store") as first:
            bus = await stack.enter_async_context(Bus.connect(first.settings, name="test", wait_s=10))
            ref = await bus.objects.put(data)
            stream = bus.objects.stream(ref)
            parts = [await anext(stream)]
            first.process.kill()
            await first.wait()
        putting = asyncio.create_task(bus.objects.put(data[1:]))
        async with embedded_server(tmp_path / "store", port=first.port):
            parts += [part async for part in stream]
            second = await asyncio.wait_for(putting, 20)
            assert await bus.objects.get(second) == data[1:]
            await stack.pop_all().aclose()
    assert b"".join(parts) == data
