"""Compute the SHA-256 of files of any size."""

from __future__ import annotations

import functools
import hashlib
from pathlib import Path


def sha256_of(path: Path) -> str:
    """Return the SHA-256 of a file in hex. The file is read in blocks, so it may be larger than memory."""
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
