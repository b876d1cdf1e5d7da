import asyncio
import contextlib
import json
import os
from collections.abc import AsyncIterator

import pytest
from nats.js.errors import ServerError

from fedbus.bus.broker.server import EmbeddedServer
from fedbus.bus.client import Bus
from fedbus.bus.errors import PermissionDeniedError
from fedbus.bus.objects.bucket import CHUNK_BYTES, meta_subject
from fedbus.bus.schemas.payload import GC, OPERATOR


async def three_roles(stack: contextlib.AsyncExitStack, server: EmbeddedServer) -> list[Bus]:
    """Connect an owner who stores an object, an attacker who writes false metadata, and a reader."""
    return [
        await stack.enter_async_context(Bus.connect(server.settings_for(role), name=role, wait_s=10))
        for role in ("aggregator", "labeller", "gateway")
    ]


async def test_what_another_role_says_of_an_object_hides_and_harms_nothing(guarded: EmbeddedServer) -> None:
    data = os.urandom(CHUNK_BYTES + 5)
    async with contextlib.AsyncExitStack() as stack:
        await stack.enter_async_context(asyncio.timeout(30))
        owner, attacker, reader = await three_roles(stack, guarded)
        ref = await owner.objects.put(data)
        (meta,) = await owner.objects.bucket.candidates(ref.name)
        js = attacker.connection.js
        with pytest.raises(ServerError, match="rollup"):
            await js.publish(meta_subject(ref.name), b"{", headers={"Nats-Rollup": "sub"})
        lies: list[dict[str, object]] = [{"deleted": True}, {"size": 7}, {"nuid": "nowhere"}]
        for lie in lies:
            await js.publish(meta_subject(ref.name), json.dumps(meta.model_dump() | lie).encode())
            assert await reader.objects.get(ref) == data
        # Other bytes of the right size, in separate chunks.
        first, chunks = await attacker.objects.bucket.send("labeller.forged", _parts(os.urandom(CHUNK_BYTES), b"other"))
        last = (await owner.objects.bucket.find(ref.name))[1]
        assert await attacker.objects.bucket.write_meta(
            ref, "labeller.forged", first=first, chunks=chunks, replaces=last
        )
        assert await reader.objects.get(ref) == data
        await js.publish(meta_subject(ref.name), b"{")
        assert await reader.objects.get(ref) == data
        assert await owner.objects.put(data) == ref


LIES: dict[str, dict[str, object]] = {
    "a first chunk that is no number": {"headers": {"first-sequence": ["abc"]}},
    "a first chunk that is yet to come": {"headers": {"first-sequence": ["999999999999999999"]}},
    "a first chunk before the first": {"headers": {"first-sequence": ["-5"]}},
    "chunks of no bytes": {"options": {"max_chunk_size": 0}},
    "chunks of one byte": {"options": {"max_chunk_size": 1}},
    "less than no bytes": {"size": -1},
    "no bytes": {"size": 0},
    "seven bytes": {"size": 7},
    "many bytes": {"size": 10**12},
    "another's chunks": {"nuid": "nowhere"},
    "everybody's chunks": {"nuid": ">"},
    "a type that breaks a header": {"headers": {"media-type": ["text/html\r\nX: 1"]}},
    "a type that is too long": {"headers": {"media-type": ["t" * 500]}},
    "another name": {"name": "x"},
    "that it is gone": {"deleted": True},
}


@pytest.mark.parametrize("lie", LIES)
async def test_whatever_another_role_says_of_an_object_it_is_found_and_read(guarded: EmbeddedServer, lie: str) -> None:
    data = os.urandom(CHUNK_BYTES + 5)
    async with contextlib.AsyncExitStack() as stack:
        await stack.enter_async_context(asyncio.timeout(9))
        owner, attacker, reader = await three_roles(stack, guarded)
        ref = await owner.objects.put(data, media_type="text/plain")
        (meta,) = await owner.objects.bucket.candidates(ref.name)
        body = json.dumps(meta.model_dump() | LIES[lie]).encode()
        await attacker.connection.js.publish(meta_subject(ref.name), body)
        found = await reader.objects.info(ref.name)
        assert found is not None
        assert (found.name, found.size, found.sha256) == (ref.name, ref.size, ref.sha256)
        assert await reader.objects.get(ref.sha256) == data
        assert await reader.objects.get(ref) == data
        parts = [part async for part in reader.objects.stream(ref, start=CHUNK_BYTES - 3)]
        assert b"".join(parts) == data[CHUNK_BYTES - 3 :]
        assert await owner.objects.put(data, media_type="text/plain") == ref


async def test_bytes_that_another_object_claims_as_its_own_are_not_deleted_with_it(guarded: EmbeddedServer) -> None:
    async with contextlib.AsyncExitStack() as stack:
        await stack.enter_async_context(asyncio.timeout(30))
        owner, attacker, collector = [
            await stack.enter_async_context(Bus.connect(guarded.settings_for(role), name=role, wait_s=10))
            for role in ("aggregator", "labeller", GC)
        ]
        needed, unneeded = os.urandom(100), os.urandom(100)
        ref, bait = await owner.objects.put(needed), await attacker.objects.put(unneeded)
        (theirs,) = await attacker.objects.bucket.candidates(ref.name)
        (own,) = await attacker.objects.bucket.candidates(bait.name)
        body = json.dumps(own.model_dump() | {"nuid": theirs.nuid}).encode()
        await attacker.connection.js.publish(meta_subject(bait.name), body)
        entry, _ = await collector.objects.bucket.find(bait.name)
        assert entry is not None
        assert await collector.objects.bucket.delete(entry, "a test")
        assert await owner.objects.info(bait.name) is None
        assert await owner.objects.get(ref) == needed


async def _parts(*parts: bytes) -> AsyncIterator[bytes]:
    for part in parts:
        yield part


async def test_the_collector_deletes_objects_and_an_agent_cannot(guarded: EmbeddedServer) -> None:
    async with contextlib.AsyncExitStack() as stack:
        await stack.enter_async_context(asyncio.timeout(30))
        operator, agent, collector = [
            await stack.enter_async_context(Bus.connect(guarded.settings_for(role), name=role, wait_s=10))
            for role in (OPERATOR, "gateway", GC)
        ]
        ref = await operator.objects.put(b"to be collected")
        with pytest.raises(PermissionDeniedError):
            async with contextlib.aclosing(agent.delete_expired_objects(0)) as expired:
                await anext(expired)
        assert await operator.objects.get(ref) == b"to be collected"
        async with contextlib.aclosing(collector.delete_expired_objects(0)) as expired:
            assert ref in [deleted async for deleted in expired]
        assert await operator.objects.info(ref.name) is None
