"""Atomic file writes, private files, file locks, and file digests."""

from __future__ import annotations

import contextlib
import errno
import fcntl
import hashlib
import os
import re
import time
from pathlib import Path

_BLOCK = 1 << 20
"""Bytes that are hashed at a time."""
_BEGAN = time.time()
"""About when this process started, in seconds since the epoch."""
_TEMPORARY = re.compile(r"\..+\.(\d{1,9})\.tmp")
"""The name of a temporary file, which contains the id of the process that writes it."""


def write_atomically(path: Path, content: bytes, *, durable: bool = True) -> None:
    """Write a file so that readers see either the old or the new content, never a part.

    A pipe or a device, such as ``/dev/stdout``, is written to directly.

    Args:
        durable: sync the file to disk first, so that this also holds after a power failure. Turn it off for files that
            are written often, because it is slow.
    """
    if path.exists() and not path.is_file():
        path.write_bytes(content)
        return
    temporary = path.with_name(f".{path.name}.{os.getpid()}.tmp")
    try:
        with temporary.open("wb") as stream:
            stream.write(content)
            if durable:
                stream.flush()
                os.fsync(stream.fileno())
        os.replace(temporary, path)
    finally:
        temporary.unlink(missing_ok=True)


def sha256_of(path: Path) -> str:
    """Return the SHA-256 of a file in hex. The file is read in blocks, so it may be larger than memory."""
    digest = hashlib.sha256()
    with path.open("rb") as stream:
        while block := stream.read(_BLOCK):
            digest.update(block)
    return digest.hexdigest()


def write_private(path: Path, text: str) -> None:
    """Replace ``path`` with a file that only its owner can read, even while it is being written."""
    temporary = path.with_name(f".{path.name}.{os.getpid()}.tmp")
    temporary.unlink(missing_ok=True)
    with open(os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "w") as file:
        file.write(text)
    os.replace(temporary, path)


def try_lock(handle: int, *, byte: int | None = None, required: bool = False) -> bool:
    """Lock an open file or folder without waiting, and return False if another process has the lock.

    The kernel releases the lock when the handle is closed or the process ends, however it ends.

    Args:
        byte: lock only the byte at this position, so that one file can hold many locks.
        required: raise OSError on a file system without locks. By default, every process gets the lock there.
    """
    try:
        if byte is None:
            fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
        else:
            fcntl.lockf(handle, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, byte)
    except OSError as error:
        if error.errno in (errno.EACCES, errno.EAGAIN):
            return False
        if required:
            raise
    return True


def unlock_byte(handle: int, byte: int) -> None:
    """Release a byte that ``try_lock`` has locked."""
    with contextlib.suppress(OSError):
        fcntl.lockf(handle, fcntl.LOCK_UN, 1, byte)


def remove_half_written(folder: Path) -> None:
    """Delete temporary files that killed processes left in ``folder`` while writing."""
    for path in folder.glob(".*.tmp"):
        match = _TEMPORARY.fullmatch(path.name)
        with contextlib.suppress(OSError):
            if match is not None and not _may_be_writing(int(match.group(1)), path):
                path.unlink()


def _may_be_writing(pid: int, path: Path) -> bool:
    """Return whether the process ``pid`` may still be writing this file.

    In a container, a restarted process often has the id of its predecessor. A file from before the start of this
    process is then a leftover.
    """
    if pid == os.getpid():
        return path.stat().st_mtime >= _BEGAN
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    except PermissionError:
        return True
    return True
