"""Create temporary folders that a later process removes if their creator was killed.

The creator holds a lock for as long as it uses the folder. The system releases the lock when the process ends, so a
folder without one was left behind.
"""

from __future__ import annotations

import contextlib
import logging
import os
import shutil
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

from fedbus.bus.process.systems import IS_WINDOWS, is_own_folder, locked_folder

log = logging.getLogger(__name__)
_PREFIX = "fedbus-tmp-"
_WORK_PREFIX = ".fedbus-tmp-"


def temporary_folder(purpose: str, parent: Path | None = None) -> contextlib.AbstractContextManager[Path]:
    """Create a temporary folder, in ``parent`` if that is given, and delete it at the end of the block.

    Each call also deletes the folders that other processes have left behind.
    """
    remove_left_behind(parent)
    return _held(lambda: Path(tempfile.mkdtemp(prefix=f"{_PREFIX}{purpose}-", dir=parent)))


def work_folder(parent: Path) -> contextlib.AbstractContextManager[Path]:
    """Do as ``temporary_folder`` does with a hidden folder, whose files are to be moved among a user's files."""

    def create() -> Path:
        folder = parent / f"{_WORK_PREFIX}{os.urandom(4).hex()}"
        # On Windows, a file would keep the permissions of a private folder when it leaves.
        folder.mkdir(mode=0o777 if IS_WINDOWS else 0o700)
        return folder

    remove_abandoned_work(parent)
    return _held(create)


@contextlib.contextmanager
def _held(create: Callable[[], Path]) -> Iterator[Path]:
    while True:
        folder = create()
        with contextlib.ExitStack() as stack:
            # Before the folder is locked, another process may delete it as a leftover.
            try:
                is_locked = stack.enter_context(_locked(folder))
            except FileNotFoundError:
                continue
            if is_locked and folder.exists():
                stack.callback(_delete, folder, creator=os.getpid())
                yield folder
                return


def _delete(folder: Path, *, creator: int) -> None:
    # A forked process also ends the block, as soon as it frees its copy. Its parent still needs the folder.
    if os.getpid() == creator:
        shutil.rmtree(folder, ignore_errors=True)


def remove_left_behind(parent: Path | None = None) -> int:
    """Delete this account's temporary folders whose process has ended, and return their number."""
    removed = _remove_ended(Path(parent or tempfile.gettempdir()), _PREFIX)
    if removed:
        log.info("removed %d temporary folders of processes that have ended", removed)
    return removed


def remove_abandoned_work(parent: Path) -> None:
    """Do as ``remove_left_behind`` does with the folders of ``work_folder``."""
    _remove_ended(parent, _WORK_PREFIX)


def _remove_ended(parent: Path, prefix: str) -> int:
    removed = 0
    for folder in parent.glob(f"{prefix}*"):
        with contextlib.suppress(OSError):
            # A folder of another account is not opened, and a link is not followed.
            if not is_own_folder(folder):
                continue
            with _locked(folder, required=True) as has_ended:
                if has_ended:
                    shutil.rmtree(folder, ignore_errors=True)
                    removed += 1
    return removed


@contextlib.contextmanager
def _locked(folder: Path, *, required: bool = False) -> Iterator[bool]:
    """Try to lock a folder for the block, and yield whether that worked. Raise OSError if it is missing or a link.

    On a file system without locks, every attempt succeeds. With ``required``, it raises OSError there instead, so that
    the cleanup does not delete folders that are still in use.
    """
    is_locked = False
    holder = os.getpid()
    try:
        with locked_folder(folder, required=required) as is_locked:
            yield is_locked
    finally:
        # Whoever gets the lock deletes the folder. On Windows, the lock keeps the empty folder alive until here.
        if is_locked and os.getpid() == holder:
            with contextlib.suppress(OSError):
                folder.rmdir()
