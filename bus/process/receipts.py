"""Read and compose the *receipt* of a folder: a hidden file with the digests of its outputs, which moves with it.

An output is entered there before it gets its name, so a killed command can be repeated. Losing the receipt can only
cause a refusal.
"""

from __future__ import annotations

import os
import re
import stat
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

from fedbus.bus.process.digests import cached_sha256_of, sha256_of
from fedbus.bus.process.systems import account_id

RECEIPT = ".fedbus-outputs"
_LINE = re.compile(rb"^([0-9a-f]{64})\t([^\t\n]+)\t([^\n]+)$", re.MULTILINE)
_LARGE_BYTES = 16 << 20
"""A larger file is hashed only once. A smaller one can change within one tick of the file system's clock."""


class Entry(NamedTuple):
    """A line of a receipt."""

    sha256: str
    kind: str
    name: str


def read_receipt(folder: Path) -> set[Entry]:
    """Return the entries of a folder. A missing or damaged receipt has none."""
    try:
        content = (folder / RECEIPT).read_bytes()
    except OSError:
        return set()
    return {Entry(*map(os.fsdecode, fields)) for fields in _LINE.findall(content)}


def as_receipt(entries: Iterable[Entry]) -> bytes:
    """Return the content of a receipt."""
    return os.fsencode("".join("\t".join(entry) + "\n" for entry in sorted(entries)))


def may_write_receipt(folder: Path) -> bool:
    """Return whether to keep this folder's receipt. In a shared one such as ``/tmp``, it may be another account's."""
    receipt = folder / RECEIPT
    if not os.path.lexists(receipt):
        return True
    if folder.stat().st_mode & stat.S_ISVTX and str(receipt.lstat().st_uid) != account_id():
        return False
    return not receipt.is_symlink() and os.access(receipt, os.W_OK)


def digest_of(path: Path) -> str:
    """Return the SHA-256 of a file, or an empty text if there is none."""
    if not path.is_file():
        return ""
    return cached_sha256_of(path) if path.stat().st_size > _LARGE_BYTES else sha256_of(path)


def kinds_of(path: Path) -> set[str]:
    """Return the kinds that have written a file's content. Any name counts, because people rename outputs."""
    # The digest comes first, because another process may replace the file meanwhile.
    digest = digest_of(path)
    return {entry.kind for entry in read_receipt(path.parent) if entry.sha256 == digest}
