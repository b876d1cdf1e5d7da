"""The gateway packs exactly the modules that a tab may import, and browsers keep Python's files."""

from __future__ import annotations

import gzip
import io
import zipfile
from pathlib import Path

import httpx2
import pytest
from starlette.applications import Starlette

from fedbus.agents.gateway import tab_modules
from fedbus.agents.runtime.static_files import dashboard_route

ENTRY = """
import numpy
from typing import TYPE_CHECKING
from fedbus.rules import sides
if TYPE_CHECKING:
    import fedbus.only_types
def later():
    from fedbus.rare import name
"""


def test_imports_are_followed_and_those_of_the_start_have_bytecode(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    empty = ("__init__", "rules/__init__", "rules/unused", "only_types", "rare")
    sources = dict.fromkeys(empty, "") | {"entry": ENTRY, "rules/sides": "import fedbus.entry"}
    (tmp_path / "rules").mkdir()
    for name, source in sources.items():
        (tmp_path / f"{name}.py").write_text(source)
    monkeypatch.setattr(tab_modules, "package_files", lambda _: tmp_path)
    monkeypatch.setattr(tab_modules, "ENTRY", "fedbus.entry")
    names = zipfile.ZipFile(io.BytesIO(tab_modules.pack_tab_modules())).namelist()
    at_start = ("__init__", "entry", "rules/__init__", "rules/sides")
    assert set(names) == {"fedbus/rare.py", *(f"fedbus/{name}.{end}" for name in at_start for end in ("py", "pyc"))}


@pytest.mark.parametrize("encoding", ["gzip", "identity"])
async def test_an_archive_is_served_from_its_compressed_copy_and_kept(tmp_path: Path, encoding: str) -> None:
    page = tmp_path / "assets"
    (page / "assets/python-1").mkdir(parents=True)
    (page / "assets/python-1/packages.zip.gz").write_bytes(gzip.compress(b"numpy"))
    (page / "index.html").touch()
    transport = httpx2.ASGITransport(Starlette(routes=[dashboard_route(page)]))
    async with httpx2.AsyncClient(transport=transport, base_url="http://gateway") as http:
        archive = await http.get("/assets/python-1/packages.zip", headers={"Accept-Encoding": encoding})
        index = await http.get("/")
    assert archive.content == b"numpy"
    assert "immutable" in archive.headers["cache-control"]
    assert "cache-control" not in index.headers
