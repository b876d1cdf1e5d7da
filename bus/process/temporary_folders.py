"""Create temporary folders that a later process removes if their owner was killed.

The owner holds a lock for as long as it uses the folder. The system releases the lock when the process ends, so a
folder without one was left behind.
"""

from __future__ import annotations

import contextlib
import logging
import os
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

from fedbus.bus.process.file_locks import try_lock

log = logging.getLogger(__name__)
_PREFIX = "fedbus-tmp-"


@contextlib.contextmanager
def temporary_folder(purpose: str) -> Iterator[Path]:
    """Create a temporary folder and delete it at the end of the block.

    The process holds a lock on the folder. The kernel releases the lock when the process ends, however it ends, and the
    next call of this function in any process deletes folders without a lock.
    """
    remove_left_behind()
    while True:
        folder = Path(tempfile.mkdtemp(prefix=f"{_PREFIX}{purpose}-"))
        with contextlib.ExitStack() as stack:
            # Before the folder is locked, another process may delete it as a leftover.
            try:
                is_locked = stack.enter_context(_locked(folder))
            except FileNotFoundError:
                continue
            if is_locked and folder.exists():
                stack.callback(shutil.rmtree, folder, ignore_errors=True)
                yield folder
                return


def remove_left_behind() -> int:
    """Delete this account's temporary folders whose process has ended, and return their number."""
    removed = 0
    for folder in Path(tempfile.gettempdir()).glob(f"{_PREFIX}*"):
        with contextlib.suppress(OSError):
            # A folder of another account is not opened, and a link is not followed.
            if folder.lstat().st_uid != os.getuid():
                continue
            with _locked(folder, required=True) as has_ended:
                if has_ended:
                    shutil.rmtree(folder, ignore_errors=True)
                    removed += 1
    if removed:
        log.info("removed %d temporary folders of processes that have ended", removed)
    return removed


@contextlib.contextmanager
def _locked(folder: Path, *, required: bool = False) -> Iterator[bool]:
    """Try to lock a folder for the block, and yield whether that worked. Raise OSError if it is missing or a link.

    On a file system without locks, every attempt succeeds. With ``required``, it raises OSError there instead, so that
    the cleanup does not delete folders that are still in use.
    """
    handle = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC)
    try:
        yield try_lock(handle, required=required)
    finally:
        os.close(handle)
