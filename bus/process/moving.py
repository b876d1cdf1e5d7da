"""Move finished files into a folder, so that a reader never finds old ones beside new ones, even after a kill.

There are three ways, of which the first possible one is taken:

1. A missing folder is built under a hidden name, and renamed.
2. A folder with nothing but outputs is exchanged with a *twin* of hard links, which has the new state. The hidden
   original is then changed too, and exchanged back, because shells, servers and containers may have it open.
3. In any other folder, all old files leave before the first new one arrives. A kill in between leaves a part of either.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import threading
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path

from fedbus.bus.process.crash_points import crash_point
from fedbus.bus.process.folder_locks import LOCK_PREFIX
from fedbus.bus.process.private import private_folder
from fedbus.bus.process.receipts import RECEIPT, read_receipt
from fedbus.bus.process.systems import exchange_folders, locked_folder, when_free
from fedbus.bus.process.temporary_folders import work_folder


@dataclass(frozen=True)
class Moves:
    """What changes in a folder, in this order, by paths relative to it. The values are the files that arrive there.

    Attributes:
        private: folders that only this account may open.
        receipts: they list both the old files and the new ones.
        leaving: files that are deleted, or replaced by other content.
        last_receipts: they list only the files that remain. None deletes a receipt.
    """

    private: set[Path] = field(default_factory=set)
    receipts: dict[Path, Path] = field(default_factory=dict)
    leaving: list[Path] = field(default_factory=list)
    arriving: dict[Path, Path] = field(default_factory=dict)
    last_receipts: dict[Path, Path | None] = field(default_factory=dict)

    @property
    def names(self) -> set[Path]:
        """The files that change."""
        return {*self.leaving, *self.arriving}


def move_in(folder: Path, moves: Moves, work: Path) -> None:
    """Change a folder, which must be a resolved path. ``work`` is the temporary folder with the arriving files."""
    with _stops_delayed():
        if not folder.exists():
            whole = work / "whole"
            _apply(moves, whole, work)
            when_free(lambda: os.rename(whole, folder))
            return
        needs_exchange = len(moves.names) > 1
        if not (needs_exchange and _exchanged(folder, moves, work)):
            _apply(moves, folder, work)


def _apply(moves: Moves, folder: Path, work: Path) -> None:
    """Change a folder file by file. After an error, it has its old files again."""
    for name in moves.private:
        private_folder(folder / name)
    for name in moves.arriving:
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
    for name, source in moves.receipts.items():
        _replace(source, folder / name)
    # One rename replaces a single file, so that it is never missing.
    is_single = len(moves.names) == 1 and bool(moves.arriving)
    with contextlib.ExitStack() as undo:
        for number, name in enumerate(() if is_single else moves.leaving):
            aside = work / f"old-{number}"
            _replace(folder / name, aside)
            undo.callback(_replace, aside, folder / name)
        for name, source in moves.arriving.items():
            is_new = not os.path.lexists(folder / name)
            _replace(source, folder / name)
            if is_new:
                undo.callback(os.unlink, folder / name)
            crash_point("outputs.arrived")
        undo.pop_all()
    for name, receipt in moves.last_receipts.items():
        if receipt is None:
            (folder / name).unlink(missing_ok=True)
        else:
            _replace(receipt, folder / name)
    for subfolder in sorted(_subfolders(moves), reverse=True):
        with contextlib.suppress(OSError):
            (folder / subfolder).rmdir()


def _exchanged(folder: Path, moves: Moves, work: Path) -> bool:
    """Change a folder in one step. Return False if its content, place, lock or file system does not allow that."""
    with contextlib.ExitStack() as stack:
        try:
            # After a kill, the user's shell would be in the hidden folder.
            if Path.cwd().is_relative_to(folder):
                return False
            own = list(_entries(folder, moves, work))
            if not _are_outputs(own, folder, moves):
                return False
            beside = stack.enter_context(work_folder(folder.parent))
            hidden, twins_work, originals_work = beside / "twin", beside / "first", beside / "second"
            twins_work.mkdir()
            originals_work.mkdir()
            # Try it early: Windows and NFS, which refuse it, could not delete the links to open files.
            exchange_folders(twins_work, originals_work)
            # The twin would lack the lock of a temporary folder, so another process could delete it as a leftover.
            if not stack.enter_context(locked_folder(folder)):
                return False
            _link_all([Path(), *own], folder, hidden)
            _apply(_linked(moves, twins_work), hidden, twins_work)
            for_original = _linked(moves, originals_work)
            exchange_folders(hidden, folder)
        except OSError:
            return False
        # If this fails, the twin stays, which is whole.
        with contextlib.suppress(OSError):
            _apply(for_original, hidden, originals_work)
            exchange_folders(hidden, folder)
        # Another program may have created a file in the folder that is about to be deleted.
        known = {*own, *moves.names, *moves.receipts, *moves.last_receipts, *_subfolders(moves)}
        for name in set(_entries(hidden, moves, hidden / work.name)) - known:
            with contextlib.suppress(FileNotFoundError):
                _replace(hidden / name, folder / name)
    return True


def _subfolders(moves: Moves) -> set[Path]:
    return {parent for name in moves.names for parent in name.parents} - {Path()}


def _entries(folder: Path, moves: Moves, work: Path) -> Iterator[Path]:
    """Yield the relative paths of all that is in a folder, and in those of its subfolders that change."""
    for subfolder in sorted({Path(), *_subfolders(moves)}):
        if (folder / subfolder).is_dir():
            yield from (path.relative_to(folder) for path in (folder / subfolder).iterdir() if path != work)


def _are_outputs(names: list[Path], folder: Path, moves: Moves) -> bool:
    """Return whether fedbus has written all these entries. Other programs may be using any other one."""
    subfolders = _subfolders(moves)
    listed = {place / entry.name for place in (Path(), *subfolders) for entry in read_receipt(folder / place)}
    files = listed | moves.names

    def is_output(name: Path) -> bool:
        if (folder / name).is_symlink():
            return False
        if (folder / name).is_dir():
            return name in subfolders
        return name in files or name.name == RECEIPT or name.name.startswith(LOCK_PREFIX)

    return all(map(is_output, names))


def _link_all(names: list[Path], folder: Path, twin: Path) -> None:
    for name in names:
        if (folder / name).is_dir():
            (twin / name).mkdir()
            shutil.copystat(folder / name, twin / name)
        else:
            (twin / name).hardlink_to(folder / name)


def _linked(moves: Moves, folder: Path) -> Moves:
    """Return the same moves with further names for the arriving files, in this folder."""

    def link(source: Path) -> Path:
        path = folder / os.urandom(8).hex()
        path.hardlink_to(source)
        return path

    return replace(
        moves,
        receipts={name: link(source) for name, source in moves.receipts.items()},
        arriving={name: link(source) for name, source in moves.arriving.items()},
        last_receipts={name: source and link(source) for name, source in moves.last_receipts.items()},
    )


def _replace(source: Path, path: Path) -> None:
    when_free(lambda: os.replace(source, path))


@contextlib.contextmanager
def _stops_delayed() -> Iterator[None]:
    """Let SIGINT and SIGTERM take effect after the block, unless the program handles them. Only its main thread can."""
    caught: list[int] = []
    is_main = threading.current_thread() is threading.main_thread()
    try:
        with contextlib.ExitStack() as stack:
            for number in (signal.SIGINT, signal.SIGTERM):
                if is_main and signal.getsignal(number) in (signal.SIG_DFL, signal.default_int_handler):
                    earlier = signal.signal(number, lambda arrived, _: caught.append(arrived))
                    stack.callback(signal.signal, number, earlier)
            yield
    finally:
        if caught:
            signal.raise_signal(caught[0])
