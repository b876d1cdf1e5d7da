"""A binary of which a wheel has only the compressed copy reaches every client."""

from __future__ import annotations

import gzip
from pathlib import Path

import httpx2
import pytest
from starlette.applications import Starlette

from fedbus.agents.runtime.static_files import dashboard_route

BINARY = bytes(range(256)) * 1000


@pytest.mark.parametrize("encoding", ["gzip", "identity"])
async def test_a_binary_is_served_from_its_compressed_copy(tmp_path: Path, encoding: str) -> None:
    (tmp_path / "index.html").touch()
    (tmp_path / "engine.wasm.gz").write_bytes(gzip.compress(BINARY))
    transport = httpx2.ASGITransport(Starlette(routes=[dashboard_route(tmp_path)]))
    headers = {"Accept-Encoding": encoding}
    async with httpx2.AsyncClient(transport=transport, base_url="http://localhost", headers=headers) as http:
        binary = await http.get("/engine.wasm")
        assert binary.content == BINARY
        assert binary.headers["content-type"] == "application/wasm"
        assert binary.headers.get("content-encoding", "identity") == encoding
        assert int(binary.headers["content-length"]) == binary.num_bytes_downloaded
        assert (await http.head("/engine.wasm")).headers == binary.headers
        assert (await http.get("/engine.wasm", headers={"If-None-Match": binary.headers["etag"]})).status_code == 304
        assert (await http.get("/other.wasm")).status_code == 404
