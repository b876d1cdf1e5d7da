"""Watch the free space of a folder's disk, so that a process can wait out a full disk instead of failing."""

from __future__ import annotations

import asyncio
import shutil
from pathlib import Path

LEAST_FREE_BYTES = 4 << 20
"""Free bytes below which a disk counts as full. A write can fail before the last block is taken."""
POLL_S = 0.5
"""Seconds between two looks at a disk."""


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


async def until_room(folder: Path) -> None:
    """Return as soon as the disk of a folder is not full."""
    # No event reports that somebody has deleted a file.
    while is_full(folder):  # noqa: ASYNC110
        await asyncio.sleep(POLL_S)
