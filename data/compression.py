"""Read files that may be compressed with gzip, bzip2 or xz."""

from __future__ import annotations

import bz2
import gzip
import lzma
import zlib
from collections.abc import Callable
from pathlib import Path
from typing import Any

MAX_RATIO = 250
"""Most unpacked bytes that callers should accept for each packed one. Tables shrink to about a tenth and blank images
to a hundredth. An archive that was made to fill disks shrinks to a thousandth."""
_BLOCK_BYTES = 1 << 24
"""Most bytes of one read. Asking for all at once would reserve that much memory, however short the file is."""
_OPENERS: dict[str, Callable[[Path, str], Any]] = {".gz": gzip.open, ".bz2": bz2.open, ".xz": lzma.open}
READ_ERRORS = (OSError, EOFError, zlib.error, lzma.LZMAError)
"""Exceptions of `read_unpacked` for a file that is missing or damaged."""


def unpacked_name(path: Path) -> Path:
    """Return the name that a file has when it is not compressed."""
    return path.with_suffix("") if path.suffix.lower() in _OPENERS else path


def read_unpacked(path: Path, size: int) -> bytes:
    """Return at most `size` bytes of a file, after decompressing them."""
    if path.suffix.lower() not in _OPENERS and path.is_file():
        # Reading in blocks and joining them would copy the whole content.
        with path.open("rb") as file:
            return file.read(min(size, path.stat().st_size))
    blocks: list[bytes] = []
    with _OPENERS.get(path.suffix.lower(), open)(path, "rb") as stream:
        while size:
            block = stream.read(min(size, _BLOCK_BYTES))
            if not block:
                break
            blocks.append(block)
            size -= len(block)
    return b"".join(blocks)
