"""Keep two writers out of one folder. Each lock is a hidden file that exists only while it is held.

A lock ends with its process, however that ends. The next holder then removes the file.
"""

from __future__ import annotations

import contextlib
import os
import time
import zlib
from collections.abc import Iterator
from pathlib import Path

from fedbus.bus.errors import FedbusError
from fedbus.bus.process.systems import lock_file

LOCK_PREFIX = ".fedbus-lock"
"""The beginning of the name of every lock."""
_MOVING = f"{LOCK_PREFIX}-moving"
_WAIT_S = 60
"""Longest wait for another process that is moving its files into the same folder."""
_POLL_S = 0.005


class FolderBusyError(FedbusError):
    """Another command is writing into the same folder. Wait until it has ended, stop it, or choose another folder.

    A command that was killed holds no lock, so there is nothing to delete.
    """

    code = "folder_busy"

    def __init__(self, folder: Path) -> None:
        super().__init__(
            f"another command is writing into {folder}", hint="wait until it has ended, or choose another folder"
        )


@contextlib.contextmanager
def claimed(folder: Path | None) -> Iterator[None]:
    """Be the only command that writes into a folder, if there is one. A missing folder is not created.

    Raises:
        FolderBusyError: another block has claimed it, even one of this process.
        OSError: the folder is read-only, or cannot be created.
    """
    if folder is None:
        yield
        return
    real = folder.resolve()
    # The claim of a missing folder lies beside it, and still holds once the folder exists.
    beside = real.parent / f"{LOCK_PREFIX}-{zlib.crc32(os.fsencode(real.name)):08x}"
    with contextlib.ExitStack() as stack:

        def take(lock: Path) -> None:
            if not stack.enter_context(_tried(lock, folder)):
                raise FolderBusyError(folder)

        if not real.exists() or beside.exists():
            stack.enter_context(with_parents(real))
            take(beside)
        if real.is_dir():
            take(real / LOCK_PREFIX)
        yield


@contextlib.contextmanager
def moving_into(folder: Path) -> Iterator[None]:
    """Wait until no other thread or process is changing a folder's outputs, and keep them out for a short block."""
    deadline = time.monotonic() + _WAIT_S
    while time.monotonic() < deadline:
        with _tried(folder / _MOVING, folder) as is_held:
            if is_held:
                yield
                return
        time.sleep(_POLL_S)
    raise FolderBusyError(folder)


def remove_abandoned_lock(folder: Path) -> None:
    """Remove the file that a process has left which was killed within ``moving_into``."""
    if os.path.lexists(folder / _MOVING):
        with contextlib.suppress(OSError), lock_file(folder / _MOVING):
            pass


@contextlib.contextmanager
def with_parents(path: Path) -> Iterator[None]:
    """Create the missing folders above a path, and remove those that are empty after the block."""
    missing = [parent for parent in path.parents if not parent.exists()]
    try:
        if missing:
            path.parent.mkdir(parents=True, exist_ok=True)
        yield
    finally:
        for parent in missing:
            with contextlib.suppress(OSError):
                parent.rmdir()


@contextlib.contextmanager
def _tried(lock: Path, folder: Path) -> Iterator[bool]:
    """Do as ``lock_file`` does, with errors that name the folder."""
    with contextlib.ExitStack() as stack:
        try:
            is_held = stack.enter_context(lock_file(lock))
        except OSError as error:
            # In a shared folder such as /tmp, another account's lock must not shut this one out for good.
            if not (os.path.lexists(lock) and os.access(lock.parent, os.W_OK)):
                raise OSError(error.errno, error.strerror, str(folder)) from None
            is_held = True
        yield is_held
