"""Commands replace only files that fedbus wrote, and write to devices and pipes directly."""

from __future__ import annotations

import gzip
import os
import stat
import threading
from pathlib import Path

import pytest

from fedbus.bus.process.files import write_atomically
from fedbus.bus.process.outputs import NO_CONTENT, OutputTakenError, check_output


def packed(content: bytes) -> bytes:
    """Compress with a fixed time. The result is part of a test's name, which must be the same in all test processes."""
    return gzip.compress(content, mtime=0)


@pytest.mark.parametrize("content", [b"", b"ours: 1", packed(b"ours: 1"), packed(b"ours: " * 100_000)])
def test_empty_files_and_files_from_fedbus_may_be_replaced(tmp_path: Path, content: bytes) -> None:
    (tmp_path / "file").write_bytes(content)
    check_output(tmp_path / "file", "ours:")
    check_output(tmp_path / "absent", NO_CONTENT)


@pytest.mark.parametrize("content", [b" ours: 1", b"\x1f\x8bours:", packed(b"theirs"), packed(b"x")[:9]])
def test_other_files_are_not_replaced(tmp_path: Path, content: bytes) -> None:
    (tmp_path / "file").write_bytes(content)
    (tmp_path / "link").symlink_to("file")
    for name in ("file", "link"):
        with pytest.raises(OutputTakenError, match=f"{name} exists"):
            check_output(tmp_path / name, "ours:")


def test_a_pipe_is_written_to_directly(tmp_path: Path) -> None:
    pipe, link, read = tmp_path / "pipe", tmp_path / "link", list[bytes]()
    os.mkfifo(pipe)
    link.symlink_to(pipe)
    for path in (pipe, link):
        reader = threading.Thread(target=lambda: read.append(pipe.read_bytes()), daemon=True)
        reader.start()
        check_output(path, NO_CONTENT)
        write_atomically(path, b"content")
        # If the pipe had been replaced by a file, its reader would never return.
        assert stat.S_ISFIFO(pipe.stat().st_mode)
        reader.join()
    assert read == [b"content"] * 2
    assert link.is_symlink()
