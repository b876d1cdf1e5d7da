"""Recordings are read with size limits, so that a line that is longer than it claims cannot fill the memory."""

from __future__ import annotations

import base64
import gzip
import hashlib
import json
import tracemalloc
from pathlib import Path

import pytest

from fedbus.bus.errors import MalformedRecordingError
from fedbus.bus.recording import lines
from fedbus.bus.recording.files import bus_of, load_recording, record
from fedbus.bus.recording.lines import numbered_lines
from tests.conftest import SMALL_RUN

LIMIT = 1_000


def object_line(data: bytes, claimed: int | None = None) -> bytes:
    sha256 = hashlib.sha256(data).hexdigest()
    ref = {"name": f"sha256-{sha256}", "size": len(data) if claimed is None else claimed, "sha256": sha256}
    return json.dumps({"ref": ref, "base64": base64.b64encode(data).decode()}).encode() + b"\n"


def read(folder: Path, *content: bytes) -> list[bytes]:
    path = folder / "run.jsonl.gz"
    path.write_bytes(gzip.compress(b"".join(content)))
    return [line for _, line in numbered_lines(path)]


@pytest.fixture
def small(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(lines, "PLAIN_LINE_BYTES", LIMIT)


@pytest.mark.usefixtures("small")
def test_a_line_cannot_be_longer_than_the_limit(tmp_path: Path) -> None:
    longest = b"x" * (LIMIT - 1) + b"\n"
    assert read(tmp_path, longest) == [longest]
    with pytest.raises(MalformedRecordingError, match=r"line 2.* 1000 bytes.*not an object"):
        read(tmp_path, longest, b"x" + longest)


@pytest.mark.usefixtures("small")
def test_the_line_of_an_object_can_be_as_long_as_its_size_requires(tmp_path: Path) -> None:
    data = b"\x01" * 3 * LIMIT
    assert read(tmp_path, object_line(data)) == [object_line(data)]
    with pytest.raises(MalformedRecordingError, match=r"limit.* 2900 bytes"):
        read(tmp_path, object_line(data, claimed=len(data) - 100))


@pytest.mark.usefixtures("small")
@pytest.mark.parametrize(
    ("name", "over"), [("MAX_LINE_BYTES", 0), ("MAX_LINE_BYTES", 1), ("MAX_TOTAL_BYTES", 0), ("MAX_TOTAL_BYTES", 1)]
)
def test_lines_and_files_have_a_maximum_size(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str, over: int
) -> None:
    line = object_line(bytes(3 * LIMIT))
    monkeypatch.setattr(lines, name, len(line) - over)
    if over:
        with pytest.raises(MalformedRecordingError, match="it is larger than"):
            read(tmp_path, line)
    else:
        assert read(tmp_path, line) == [line]


@pytest.mark.parametrize("name", ["MAX_LINE_BYTES", "MAX_TOTAL_BYTES"])
async def test_examples_that_no_reader_would_accept_are_not_recorded(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    recording = load_recording(SMALL_RUN)
    monkeypatch.setattr(lines, name, LIMIT)
    with pytest.raises(MalformedRecordingError, match=r"1,000 are allowed"):
        await record(bus_of(recording), recording.run, tmp_path / "all.jsonl", include="all")
    assert not list(tmp_path.iterdir())


def test_a_decompression_bomb_needs_little_memory(tmp_path: Path) -> None:
    path = tmp_path / "bomb.jsonl.gz"
    header = gzip.decompress(SMALL_RUN.read_bytes()).splitlines(keepends=True)[0]
    with gzip.open(path, "wb", 1) as file:
        file.write(header)
        for _ in range(64):
            file.write(b" " * (1 << 20))
    tracemalloc.start()
    try:
        with pytest.raises(MalformedRecordingError, match=r"line 2.*larger"):
            load_recording(path)
        assert tracemalloc.get_traced_memory()[1] < 8 << 20
    finally:
        tracemalloc.stop()
