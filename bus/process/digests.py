"""Compute the SHA-256 of files of any size."""

from __future__ import annotations

import functools
import hashlib
from pathlib import Path

_LARGE_BYTES = 64 << 20
"""Hashing this much takes longer than a tick of the files' clock, so any later change gives the file another time."""
_of_large_files: dict[tuple[int, ...], str] = {}
"""Digests by the identity of a file, which a move or a link keeps. Build, start and export each check a model's."""


def sha256_of(path: Path) -> str:
    """Return the SHA-256 of a file in hex. The file is read in blocks, so it may be larger than memory."""
    status = path.stat()
    # Some file systems give all files the number 0.
    if status.st_size < _LARGE_BYTES or not status.st_ino:
        return _hashed(path)
    identity = (status.st_dev, status.st_ino, status.st_mtime_ns, status.st_size)
    if identity not in _of_large_files:
        _of_large_files[identity] = _hashed(path)
    return _of_large_files[identity]


def _hashed(path: Path) -> str:
    with path.open("rb") as stream:
        return hashlib.file_digest(stream, "sha256").hexdigest()


def cached_sha256_of(path: Path) -> str:
    """Return the SHA-256 of a file. It is computed again only if the file's time or size has changed."""
    status = path.stat()
    return _cached_digest(path.absolute(), status.st_mtime_ns, status.st_size)


@functools.lru_cache(maxsize=1 << 18)
def _cached_digest(path: Path, changed_ns: int, size: int) -> str:
    """Hash the file. The unused arguments are part of the cache's key, so that a changed file is hashed again."""
    return sha256_of(path)
