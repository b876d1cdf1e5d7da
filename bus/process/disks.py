"""Watch the free space of a folder's disk, so that a process can wait out a full disk instead of failing."""

from __future__ import annotations

import asyncio
import errno
import shutil
import tempfile
from pathlib import Path

LEAST_FREE_BYTES = 4 << 20
"""Free bytes below which a disk counts as full. A write can fail before the last block is taken."""
POLL_S = 0.5
"""Seconds between two looks at a disk."""
_NO_SPACE = (errno.ENOSPC, errno.EDQUOT)
_PROBE_BYTES = 64 << 10
"""Size of the file with which a disk is tried. It is more than a process needs for a few small records."""


def free_bytes(folder: Path) -> int:
    """Return the bytes that this account can still write to a folder's disk. Raise OSError if there is no folder."""
    return shutil.disk_usage(folder).free


def is_full(folder: Path) -> bool:
    """Return whether the disk of a folder is full. A missing folder has another problem, so the result is False."""
    try:
        usage = shutil.disk_usage(folder)
    except OSError:
        return False
    # Some network file systems report no size at all.
    return usage.total > 0 and usage.free < LEAST_FREE_BYTES


def lacks_space(error: BaseException | None) -> bool:
    """Return whether an error, or one that has led to it, reports a full disk or an exhausted quota."""
    while error is not None:
        if isinstance(error, OSError) and error.errno in _NO_SPACE:
            return True
        error = error.__context__
    return False


def refuses_writes(folder: Path) -> bool:
    """Return whether a small file fails for lack of space. Unlike ``is_full``, this sees quotas and spent inodes."""
    try:
        with tempfile.TemporaryFile(dir=folder, prefix=".") as probe:
            probe.write(bytes(_PROBE_BYTES))
    except OSError as error:
        return error.errno in _NO_SPACE
    return False


async def until_room(folder: Path) -> None:
    """Return as soon as the disk of a folder is not full."""
    # No event reports that somebody has deleted a file.
    while is_full(folder):  # noqa: ASYNC110
        await asyncio.sleep(POLL_S)
