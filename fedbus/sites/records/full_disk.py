"""Let a site wait out a full disk.

A site records everything before it sends it, and is safe to kill at any moment. So after a failed write, it closes its
connections, waits for space, and starts again as after a crash. For its runs, it is away meanwhile.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import tempfile
import time
from pathlib import Path

from fedbus.agents.client.objects import default_cache
from fedbus.bus.process.disks import POLL_S, free_bytes, lacks_space, refuses_writes

RETRY_S = 60.0
"""Seconds after which a site tries again, if its disks take small files and have gained no space."""
_GAIN_BYTES = 1 << 20
"""Space that a disk must gain before the site tries a large file again. Other programs cause smaller changes."""
log = logging.getLogger(__name__)


class DiskFullError(Exception):
    """A write has failed for lack of space. It is no OSError, which a client takes for a lost connection."""


def is_from_full_disk(error: BaseException, folder: Path) -> bool:
    """Return whether a full disk explains an error. Own code and some libraries do not pass the system's reason on."""
    if isinstance(error, DiskFullError) or lacks_space(error):
        return True
    return refuses_writes(folder) or refuses_writes(Path(tempfile.gettempdir()))


async def wait_for_space(folder: Path) -> None:
    """Log that the site waits, and return when it is worth starting again."""
    paths = [_nearest_folder(path) for path in (folder, default_cache(), Path(tempfile.gettempdir()))]
    full = [path for path in paths if refuses_writes(path)]
    free_before = _free_bytes(paths)
    named = full[0] if full else min(free_before, key=free_before.__getitem__)
    log.warning("the disk of %s is full; the site sends nothing, and goes on when there is space", named)
    if full:
        while any(map(refuses_writes, full)):  # noqa: ASYNC110
            await asyncio.sleep(POLL_S)
        return
    # A large file did not fit, and its part is deleted again.
    deadline = time.monotonic() + RETRY_S
    while time.monotonic() < deadline:
        await asyncio.sleep(POLL_S)
        if any(free - free_before.get(path, 0) >= _GAIN_BYTES for path, free in _free_bytes(paths).items()):
            return


def _nearest_folder(path: Path) -> Path:
    """Return a folder, or its nearest parent if there was no space to create it."""
    path = path.absolute()
    return next((folder for folder in (path, *path.parents) if folder.is_dir()), path)


def _free_bytes(paths: list[Path]) -> dict[Path, int]:
    free = {}
    for path in paths:
        with contextlib.suppress(OSError):
            free[path] = free_bytes(path)
    return free
