"""Keep large contents in mapped files. The system reads their pages on demand, and drops them if memory is short."""

from __future__ import annotations

import mmap
import os
import tempfile
from collections.abc import Iterable
from pathlib import Path
from typing import IO

from fedbus.bus.process.systems import IS_WINDOWS

IN_MEMORY_BYTES = 8 << 20
"""Bytes up to which contents are faster in memory. A file needs new pages each time."""
_ON_DISK = "/var/tmp"


def folder_for_large_files() -> Path:
    """Return the folder whose disk takes large temporary files."""
    # Many systems keep /tmp in memory: https://systemd.io/TEMPORARY_DIRECTORIES/
    is_usable = not IS_WINDOWS and "TMPDIR" not in os.environ and os.access(_ON_DISK, os.W_OK)
    return Path(_ON_DISK if is_usable else tempfile.gettempdir())


def large_temporary_file() -> IO[bytes]:
    """Open a file without a name, which the system deletes even if the process is killed."""
    return tempfile.TemporaryFile(prefix="fedbus-object-", dir=folder_for_large_files())


def mapped(file: IO[bytes]) -> memoryview:
    """Return a read-only view of a file that is not empty. It stays valid after the file is closed."""
    return memoryview(mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ))


def mapped_path(path: Path) -> memoryview:
    """Return the same as ``mapped`` for the file at a path."""
    with path.open("rb") as file:
        return mapped(file)


def joined(pieces: Iterable[bytes | memoryview], size: int) -> bytes | memoryview:
    """Join pieces of about ``size`` bytes in all: in memory if that is little, and else in a mapped file."""
    if size <= IN_MEMORY_BYTES:
        return b"".join(pieces)
    with large_temporary_file() as file:
        file.writelines(pieces)
        file.flush()
        return mapped(file)
