"""A native client's download goes on for as long as it advances."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from fedbus.agents.client import objects
from fedbus.agents.runtime.address import Address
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
