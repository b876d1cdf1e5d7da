"""Lock files between processes."""

from __future__ import annotations

import contextlib
import errno
import fcntl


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
