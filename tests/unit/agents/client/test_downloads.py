"""A native client's download goes on for as long as it advances."""

from __future__ import annotations

import asyncio
import re
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from fedbus.agents.client import objects
from fedbus.agents.runtime.address import Address, GatewayUnreachableError
from fedbus.bus.errors import FedbusError, ObjectCorruptError
from tests.support.builders import ref_of

CONTENT = b"abcd"


async def test_attempts_without_progress_count_only_in_a_row(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(objects, "MAX_IDLE_ATTEMPTS", 2)
    monkeypatch.setattr(objects, "RETRY_PAUSE_S", 0)
    pieces = [piece for byte in CONTENT for piece in (b"", bytes([byte]))]

    async def answer_in_part(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 206 Partial Content\r\nConnection: close\r\n\r\n" + pieces.pop(0))
        writer.close()

    async with await asyncio.start_server(answer_in_part, "127.0.0.1", 0) as server:
        port = server.sockets[0].getsockname()[1]
        cache = objects.ClientObjects(Address(f"http://127.0.0.1:{port}"), tmp_path)
        assert await cache.get(ref_of(CONTENT)) == CONTENT
        await cache.close()


async def fetched(folder: Path, *responses: tuple[str, bytes]) -> tuple[bytes | type[FedbusError], list[int]]:
    """Return the object or the error after these statuses and bodies, and the offset of each request."""
    offsets = []

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        wanted = re.search(rb"bytes=(\d+)-", await reader.readuntil(b"\r\n\r\n"))
        head, body = responses[len(offsets)]
        offsets.append(int(wanted[1]) if wanted else 0)
        writer.write(f"HTTP/1.1 {head}\r\nConnection: close\r\n\r\n".encode() + body)
        writer.close()

    async with await asyncio.start_server(answer, "127.0.0.1", 0) as server:
        cache = objects.ClientObjects(Address(f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"), folder)
        try:
            return await cache.get(ref_of(CONTENT)), offsets
        except FedbusError as error:
            return type(error), offsets
        finally:
            await cache.close()


@pytest.mark.parametrize(
    ("responses", "result", "offsets"),
    [
        # A proxy may ignore the range, and send all again.
        ([("200 OK", b"a"), ("206 Partial", b"bc"), ("200 OK", CONTENT)], CONTENT, [0, 1, 3]),
        ([("200 OK\r\nContent-Type: text/html", b"<html>"), ("200 OK", CONTENT)], CONTENT, [0, 0]),
        ([("200 OK", b"abcx")], ObjectCorruptError, [0]),
        ([("200 OK", b"a"), ("200 OK", b"a"), ("206 Partial", b"")], GatewayUnreachableError, [0, 1, 1]),
    ],
)
async def test_only_the_right_bytes_reach_the_cache(tmp_path, monkeypatch, responses, result, offsets) -> None:
    monkeypatch.setattr(objects, "MAX_IDLE_ATTEMPTS", 2)
    monkeypatch.setattr(objects, "RETRY_PAUSE_S", 0)
    assert await fetched(tmp_path, *responses) == (result, offsets)
    assert [path.read_bytes() for path in tmp_path.iterdir()] == ([CONTENT] if result == CONTENT else [])


async def test_memory_keeps_the_newest_objects_and_counts_each_once(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(objects, "MEMORY_LIMIT_BYTES", 10)
    cache = objects.ClientObjects(Address("http://127.0.0.1:1"), tmp_path)
    monkeypatch.setattr(cache, "path", AsyncMock(side_effect=LookupError))
    for content in (b"oldest", b"four", b"four", b"newest"):
        cache.keep(content)
    assert [await cache.get(ref_of(content)) for content in (b"four", b"newest")] == [b"four", b"newest"]
    with pytest.raises(LookupError):
        await cache.get(ref_of(b"oldest"))
    await cache.close()
