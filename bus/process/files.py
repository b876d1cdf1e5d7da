"""Replace files atomically, so that a crash never leaves a part of the new content."""

from __future__ import annotations

import contextlib
import itertools
import os
import re
import shutil
import time
from collections.abc import Iterator
from pathlib import Path
from typing import IO

from fedbus.bus.process.failed_writes import naming_failed_write
from fedbus.bus.process.systems import create_file, when_free

_START_TIME = time.time()
"""About when this process started, in seconds since the epoch."""
_TEMPORARY_NAME = re.compile(r"\..+\.(\d{1,9})\.tmp")
"""The name of a temporary file, which contains the id of the process that writes it."""


@contextlib.contextmanager
def replacing(path: Path, *, durable: bool = True, mode: int = 0o666) -> Iterator[IO[bytes]]:
    """Open a temporary file that replaces ``path`` at the end of the block, if there was no error.

    Readers see either the old or the new content, never a part.

    Args:
        durable: sync the file to disk first, so that this also holds after a power failure. Turn it off for files that
            are written often, because it is slow.
        mode: permissions of the file from its creation on, before the umask applies.
    """
    temporary = temporary_beside(path)
    try:
        with naming_failed_write(path), new_file(temporary, durable=durable, mode=mode) as stream:
            yield stream
        when_free(lambda: os.replace(temporary, path))
    finally:
        temporary.unlink(missing_ok=True)


@contextlib.contextmanager
def new_file(path: Path, *, durable: bool, mode: int) -> Iterator[IO[bytes]]:
    """Create a file that does not exist yet. ``replacing`` describes the arguments."""
    with open(create_file(path, mode), "wb") as stream:
        yield stream
        if durable:
            stream.flush()
            os.fsync(stream.fileno())


def temporary_beside(path: Path) -> Path:
    """Return a new hidden name in the same folder, from which a file can be renamed atomically."""
    return path.with_name(f".{path.name}.{os.urandom(4).hex()}.{os.getpid()}.tmp")


def is_temporary(path: Path) -> bool:
    """Return whether a file has a name from ``temporary_beside``."""
    return _TEMPORARY_NAME.fullmatch(path.name) is not None


def write_atomically(path: Path, content: bytes, *, durable: bool = True) -> None:
    """Write a file as ``replacing`` does. A pipe or a device, such as ``/dev/stdout``, is written to directly."""
    if path.exists() and not path.is_file():
        path.write_bytes(content)
        return
    with replacing(path, durable=durable) as stream:
        stream.write(content)


def write_private(path: Path, text: str) -> None:
    """Replace ``path`` with a file that only its owner can read, even while it is being written."""
    with replacing(path, durable=False, mode=0o600) as stream:
        stream.write(text.encode())


def kept_aside(path: Path) -> Path:
    """Return a copy of a file under a name such as ``labels.json.1``. It overwrites nothing, and repeats no copy."""
    content = path.read_bytes()
    for number in itertools.count(1):
        copy = path.with_name(f"{path.name}.{number}")
        with contextlib.suppress(FileExistsError), copy.open("xb") as file:
            file.write(content)
            return copy
        if copy.is_file() and copy.read_bytes() == content:
            return copy
    raise AssertionError("numbers do not end")


def remove_half_written(folder: Path) -> None:
    """Delete temporary files that killed processes left in ``folder`` while writing."""
    for path in folder.glob(".*.tmp"):
        match = _TEMPORARY_NAME.fullmatch(path.name)
        with contextlib.suppress(OSError):
            if match is not None and not _may_be_writing(int(match.group(1)), path):
                path.unlink()


def _may_be_writing(pid: int, path: Path) -> bool:
    """Return whether the process ``pid`` may still be writing this file.

    In a container, a restarted process often has the id of its predecessor. A file from before the start of this
    process is then a leftover.
    """
    if pid == os.getpid():
        return path.stat().st_mtime >= _START_TIME
    # Imported here, because most commands find no leftovers.
    import psutil

    return bool(psutil.pid_exists(pid))


def link_or_copy(source: Path, target: Path) -> None:
    """Give a file that nobody changes a second name, or copy it if the file system cannot."""
    try:
        target.hardlink_to(source)
    except OSError:
        # Hard links do not work across file systems.
        shutil.copyfile(source, target)
