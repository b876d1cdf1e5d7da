"""Collect the files that one result adds to a folder and removes from it, and turn them into ``Moves``."""

from __future__ import annotations

import contextlib
import itertools
import os
import shutil
from collections import defaultdict
from collections.abc import Iterable, Iterator
from contextvars import ContextVar
from pathlib import Path
from typing import Protocol

from fedbus.bus.process.failed_writes import naming_failed_write
from fedbus.bus.process.folder_locks import moving_into, remove_abandoned_lock, with_parents
from fedbus.bus.process.moving import Moves, move_in
from fedbus.bus.process.receipts import RECEIPT, Entry, as_receipt, digest_of, kinds_of, may_write_receipt, read_receipt
from fedbus.bus.process.temporary_folders import remove_abandoned_work, work_folder

_open_changes: ContextVar[tuple[Change, ...]] = ContextVar("open_changes", default=())


class Writer(Protocol):
    """The part of an ``Output`` that a change needs."""

    @property
    def kind(self) -> str:
        """The name in receipts."""

    @property
    def last(self) -> tuple[str, ...]:
        """The names of the files that arrive last."""

    def check(self, *paths: Path) -> None:
        """Raise an error unless all these files may be replaced."""


class Change:
    """All that is to change in a folder. A file without a writer is neither checked nor entered in a receipt."""

    def __init__(self, folder: Path, work: Path) -> None:
        self._folder = folder
        self._real = folder.resolve()
        self._work = work
        self._numbers = itertools.count()
        self._sources: dict[Path, Path] = {}
        self._writers: dict[Path, list[Writer]] = defaultdict(list)
        self._removers: dict[Path, list[Writer]] = defaultdict(list)
        self._forced: set[Path] = set()
        self._private: set[Path] = set()

    def covers(self, folder: Path) -> bool:
        """Return whether files can still reach this folder by a rename from those of the change."""
        real = folder.resolve()
        between = [path for path in (real, *real.parents) if self._real in path.parents]
        return real.is_relative_to(self._real) and not any(map(os.path.ismount, between)) and self._work.exists()

    def temporary(self) -> Path:
        """Return an unused path for a file or folder, which is deleted when the change ends."""
        return self._work / str(next(self._numbers))

    def add(self, folder: Path, name: str | Path, source: Path, writer: Writer | None, *, force: bool = False) -> None:
        """Give a temporary file this name below a folder. With ``force``, it replaces any file."""
        key = self._key(folder) / name
        self._sources[key] = source
        if writer:
            self._writers[key].append(writer)
        if force:
            self._forced.add(key)

    def enter(self, path: Path, writer: Writer) -> None:
        """Enter an existing file in its receipt."""
        self._writers[self._key(path.parent) / path.name].append(writer)

    def remove(self, folder: Path, name: str | Path, writer: Writer, *, force: bool = False) -> None:
        """Delete a file, unless the change also adds it, or another kind still needs it."""
        key = self._key(folder) / name
        self._removers[key].append(writer)
        if force:
            self._forced.add(key)

    def removes(self, path: Path) -> bool:
        """Return whether ``remove`` was called for a file."""
        return self._key(path.parent) / path.name in self._removers

    def keep_private(self, folder: Path) -> None:
        """Restrict a folder to this account, before its files arrive."""
        self._private.add(self._key(folder))

    def carry_out(self) -> None:
        """Check all files, and only then change them."""
        digests = {key: digest_of(source) for key, source in self._sources.items() if key in self._writers}
        with contextlib.ExitStack() as locks:
            # Another process may create the folder until its parent is locked.
            if not self._real.exists():
                locks.enter_context(moving_into(self._real.parent))
            if self._real.exists():
                locks.enter_context(moving_into(self._folder))
            moves = self._moves(digests)
            if moves.names or moves.receipts or moves.last_receipts:
                move_in(self._real, moves, self._work)

    def _key(self, folder: Path) -> Path:
        return folder.resolve().relative_to(self._real)

    def _moves(self, digests: dict[Path, str]) -> Moves:
        unwanted = self._removers.keys() - self._sources.keys()
        with_kind = self._writers.keys() | self._removers.keys()
        present = {key: digest_of(self._folder / key) for key in with_kind}
        existing = {key for key in (*self._sources, *unwanted) if os.path.lexists(self._folder / key)}
        equal = {key for key, digest in digests.items() if present[key] == digest}
        shared = set(filter(self._is_shared, existing & unwanted))
        leaving = existing - equal - shared
        self._check((leaving | self._sources.keys()) - equal - self._forced)
        moves = Moves(
            private=self._private,
            leaving=self._in_order(leaving)[::-1],
            arriving={key: self._sources[key] for key in self._in_order(self._sources)},
        )
        for subfolder, keys in itertools.groupby(sorted(with_kind, key=_parent), _parent):
            if may_write_receipt(self._folder / subfolder):
                self._add_receipts(moves, subfolder, {key: present[key] for key in keys}, digests)
        return moves

    def _is_shared(self, key: Path) -> bool:
        """A report and a model can have the same table of coefficients. It stays until neither needs it."""
        return not kinds_of(self._folder / key) <= {writer.kind for writer in self._removers[key]}

    def _check(self, keys: set[Path]) -> None:
        paths: dict[Writer, list[Path]] = defaultdict(list)
        for key in sorted(keys):
            # A kind that removes its file lets another kind take the name.
            for writer in (self._removers.get(key) or self._writers.get(key, []))[:1]:
                paths[writer].append(self._folder / key)
        for writer, own_paths in paths.items():
            writer.check(*own_paths)

    def _in_order(self, keys: Iterable[Path]) -> list[Path]:
        def is_last(key: Path) -> bool:
            writers = (*self._writers.get(key, ()), *self._removers.get(key, ()))
            return any(key.name in writer.last for writer in writers)

        return sorted(keys, key=lambda key: (is_last(key), key))

    def _add_receipts(self, moves: Moves, subfolder: Path, present: dict[Path, str], digests: dict[Path, str]) -> None:
        """Add a folder's receipts to the moves. The arguments have the digests of its files, before and after them."""
        earlier = read_receipt(self._folder / subfolder)
        kept = set()
        for entry in earlier:
            key = subfolder / entry.name
            kinds = {writer.kind for writer in (*self._writers.get(key, ()), *self._removers.get(key, ()))}
            if not kinds or (entry.kind not in kinds and entry.sha256 == present[key]):
                kept.add(entry)
        passing = set()
        for key, digest in present.items():
            for writer in self._writers.get(key, ()):
                # Both contents count, in case this process is killed before the file is replaced.
                kept |= {Entry(either, writer.kind, key.name) for either in (digests.get(key), digest) if either}
            if digest:
                passing |= {Entry(digest, writer.kind, key.name) for writer in self._removers.get(key, ())}
        name = subfolder / RECEIPT
        if kept | passing and kept | passing != earlier:
            moves.receipts[name] = self._receipt(name, kept | passing)
        if passing - kept or (earlier and not kept):
            moves.last_receipts[name] = self._receipt(name, kept) if kept else None

    def _receipt(self, name: Path, entries: set[Entry]) -> Path:
        path = self.temporary()
        path.write_bytes(as_receipt(entries))
        # The other accounts of a shared folder may write it too.
        with contextlib.suppress(OSError):
            shutil.copymode(self._folder / name, path)
        return path


def _parent(path: Path) -> Path:
    return path.parent


@contextlib.contextmanager
def changing(folder: Path) -> Iterator[Change]:
    """Yield the open change that covers a folder, or else a new one, which is carried out if the block succeeds."""
    for change in _open_changes.get():
        if change.covers(folder):
            yield change
            return
    real = folder.resolve()
    with contextlib.ExitStack() as stack:
        with naming_failed_write(folder, always=True):
            stack.enter_context(with_parents(real))
            remove_abandoned_work(real.parent)
            remove_abandoned_lock(real.parent)
            home = folder if real.exists() else real.parent
            # With the lock, the work folder is not created in a twin.
            with moving_into(home):
                work = stack.enter_context(work_folder(home.resolve()))
        change = Change(folder, work)
        with _open_changes.set((*_open_changes.get(), change)):
            yield change
        with naming_failed_write(folder, always=True):
            change.carry_out()
