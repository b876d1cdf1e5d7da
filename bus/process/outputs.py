"""Replace or delete only files that fedbus has written, and that are unchanged since.

Each folder with outputs has a hidden *receipt* with their digests, which moves with the folder. An output is entered
there before it gets its name, so a killed command can be repeated. Losing the receipt can only cause a refusal.
"""

from __future__ import annotations

import contextlib
import gzip
import os
import re
import shutil
import time
import zlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import IO, NamedTuple

from fedbus.bus.errors import FedbusError
from fedbus.bus.process.digests import cached_sha256_of, sha256_of
from fedbus.bus.process.files import new_file, temporary_beside, write_atomically
from fedbus.bus.process.systems import locked_file, when_free

RECEIPT = ".fedbus-outputs"
_LINE = re.compile(rb"^([0-9a-f]{64})\t([^\t\n]+)\t([^\n]+)$", re.MULTILINE)
_HEAD_BYTES = 1 << 16
"""Bytes at the beginning of a file that are compared with a signature."""
_LARGE_BYTES = 16 << 20
"""A larger file is hashed only once. A smaller one can change within one tick of the file system's clock."""
_LOCK_WAIT_S = 60
"""Longest wait for another process that is moving its outputs into the same folder."""
_LOCK_POLL_S = 0.005
_NAMED_FILES = 10
"""Most files that a refusal names."""


class OutputTakenError(FedbusError):
    """A command would replace or delete a file that it did not write, or that has been changed since.

    The file stays as it is. Move it away or delete it, or choose another place for the output. fedbus recognises its
    files by the hidden file `.fedbus-outputs` beside them, so copy that too.
    """

    code = "output_taken"

    def __init__(self, problem: str, *, hint: str = "move it away or delete it, or write to another place") -> None:
        super().__init__(problem, hint=hint)


class _Entry(NamedTuple):
    """A line of a receipt."""

    sha256: str
    kind: str
    name: str


@dataclass(frozen=True)
class Output:
    """A kind of output. One kind never replaces another, as after a mistyped path.

    All methods that change files raise OutputTakenError instead of losing one, and have changed nothing then.

    Attributes:
        kind: what users call it. Receipts store this name.
        signature: regular expression for the beginning of a stored format, such as a recording, which people copy
            without the receipt. It recognises a file that the receipt does not list. Documents that people edit have
            no signature.
    """

    kind: str
    signature: str = ""

    def check(self, *paths: Path) -> None:
        """Raise OutputTakenError unless all these files may be replaced. Call it before long work."""
        taken = [*filter(self._problem, dict.fromkeys(paths))]
        if not taken:
            return
        first, *others = taken
        if not others:
            raise OutputTakenError(self._problem(first))
        named = ", ".join(map(str, others[:_NAMED_FILES]))
        raise OutputTakenError(
            f"{self._problem(first)}; further files in the way: {named}",
            hint="move them away or delete them, or write to another place",
        )

    def written_in(self, folder: Path) -> list[Path]:
        """Return the files of this kind that fedbus has written into a folder, even if they have been changed."""
        names = {entry.name for entry in _read_receipt(folder) if entry.kind == self.kind}
        return sorted(path for path in folder.glob("*") if path.name in names)

    def write(self, path: Path, content: bytes, *, durable: bool = True) -> None:
        """Write a file as ``writing`` does."""
        with self.writing(path, durable=durable) as stream:
            stream.write(content)

    def write_all(self, folder: Path, contents: Mapping[str, bytes], *, outdated: Iterable[Path] = ()) -> list[Path]:
        """Write files by their names below a folder as ``staging`` does, and return their paths."""
        with self.staging(folder, outdated=outdated) as staged:
            for name, content in contents.items():
                (staged / name).parent.mkdir(parents=True, exist_ok=True)
                (staged / name).write_bytes(content)
        return [folder / name for name in contents]

    @contextlib.contextmanager
    def writing(
        self, path: Path, *, durable: bool = True, mode: int = 0o666, force: bool = False
    ) -> Iterator[IO[bytes]]:
        """Open a file that appears whole at the end of the block, or not at all. Create its folder if it is missing.

        Args:
            durable: sync it to the disk, so that this also holds after a power failure.
            mode: its permissions, before the umask applies.
            force: replace any file, because the user has asked for that.
        """
        if _is_stream(path):
            with path.open("wb") as stream:
                yield stream
            return
        path = _behind_link(path)
        if problem := _file_above(path):
            raise OutputTakenError(problem)
        path.parent.mkdir(parents=True, exist_ok=True)
        temporary = temporary_beside(path)
        try:
            with new_file(temporary, durable=durable, mode=mode) as stream:
                yield stream
            self._move_in({path: temporary}, force=force)
        finally:
            temporary.unlink(missing_ok=True)

    @contextlib.contextmanager
    def staging(self, folder: Path, *, outdated: Iterable[Path] = ()) -> Iterator[Path]:
        """Yield an empty folder, whose files move into ``folder`` if the block ends without an error.

        Args:
            outdated: earlier outputs that would not fit the new ones. They are deleted, unless they are replaced.
        """
        is_new = not folder.exists()
        if problem := _file_above(folder / RECEIPT):
            raise OutputTakenError(problem)
        staged = temporary_beside(folder / "staged")
        staged.mkdir(parents=True)
        try:
            yield staged
            files = filter(Path.is_file, sorted(staged.rglob("*")))
            sources = {folder / file.relative_to(staged): file for file in files}
            unwanted = [path for path in outdated if path not in sources]
            self._move_in(sources, unwanted)
        finally:
            shutil.rmtree(staged, ignore_errors=True)
            if is_new:
                with contextlib.suppress(OSError):
                    folder.rmdir()

    def create(self, contents: Mapping[Path, bytes]) -> None:
        """Write those of these files that are missing. Their content is always the same, so they need no receipt."""
        missing = [path for path, content in contents.items() if not _has_content(path, content)]
        self.check(*missing)
        for path in missing:
            path.parent.mkdir(parents=True, exist_ok=True)
            write_atomically(path, contents[path], durable=False)

    def update(self, path: Path, content: bytes) -> None:
        """Write back a file that was read and changed. If a person has edited it, it still counts as edited."""
        if self._problem(path):
            write_atomically(path, content)
        else:
            self.write(path, content)

    def edit(self, path: Path, content: bytes) -> None:
        """Change a file on a person's behalf. It counts as edited then, so its command no longer replaces it."""
        if not self._problem(path):
            self.adopt(path)
        write_atomically(path, content)

    def remove(self, *paths: Path) -> None:
        """Delete these files, if they exist."""
        self._move_in({}, [path for path in paths if os.path.lexists(path)])

    def adopt(self, path: Path) -> None:
        """Enter a file that fedbus has written in another way, such as a log, in its present state."""
        with _locked(path.parent):
            self._enter(path, {sha256_of(path)})

    def _move_in(self, sources: Mapping[Path, Path], unwanted: Sequence[Path] = (), *, force: bool = False) -> None:
        """Give new files the paths that are their keys, and delete the unwanted ones. Check all before any change."""
        digests = {path: sha256_of(source) for path, source in sources.items()}
        folders = {path.parent for path in (*sources, *unwanted)}
        with contextlib.ExitStack() as locks:
            for folder in sorted(filter(Path.is_dir, folders)):
                locks.enter_context(_locked(folder))
            changing = [path for path in sources if _digest_of(path) != digests[path]]
            # A report and a model can have the same table of coefficients. It stays until neither needs it.
            deleted = [path for path in unwanted if _kinds_of(path) <= {self.kind}]
            if not force:
                self.check(*changing, *deleted)
            for path in deleted:
                path.unlink(missing_ok=True)
            for path in unwanted:
                self._enter(path, set())
            for path, source in sources.items():
                path.parent.mkdir(parents=True, exist_ok=True)
                # Both contents count, in case this process is killed before the next line.
                self._enter(path, {digests[path], _digest_of(path) or digests[path]})
                _replace(source, path)

    def _problem(self, path: Path) -> str:
        """Return why a file may not be replaced, or an empty text."""
        if _is_stream(path):
            return ""
        if path.is_dir():
            return f"{path} is a folder"
        if not path.exists():
            return _file_above(path)
        if not path.stat().st_size:
            return ""
        file = _behind_link(path)
        is_listed = any(entry.name == file.name for entry in _read_receipt(file.parent))
        if not is_listed and self._has_signature(file):
            return ""
        kinds = _kinds_of(file)
        if self.kind in kinds:
            return ""
        if kinds:
            return f"{path} belongs to another output of fedbus ({min(kinds)})"
        if is_listed:
            return f"{path} has been changed since fedbus wrote it"
        return f"{path} exists, and fedbus has no record of writing it"

    def _has_signature(self, path: Path) -> bool:
        if not self.signature:
            return False
        try:
            with gzip.open(path) as packed:
                head = packed.read(_HEAD_BYTES)
        except OSError, EOFError, zlib.error:
            with path.open("rb") as plain:
                head = plain.read(_HEAD_BYTES)
        return re.match(self.signature.encode(), head, re.DOTALL) is not None

    def _enter(self, path: Path, digests: set[str]) -> None:
        """Replace a file's lines in the receipt. Another kind keeps the line of the file's present content."""
        entries = {_Entry(digest, self.kind, path.name) for digest in digests}
        present = _digest_of(path)
        for entry in _read_receipt(path.parent):
            is_shared = entry.kind != self.kind and entry.sha256 == present
            if entry.name != path.name or is_shared:
                entries.add(entry)
        _write_receipt(path.parent, entries)


def _is_stream(path: Path) -> bool:
    """Return whether a path is a pipe or a device, such as ``/dev/stdout``. It has no content to lose."""
    return path.exists() and not path.is_file() and not path.is_dir()


def _behind_link(path: Path) -> Path:
    return path.resolve() if path.is_symlink() else path


def _has_content(path: Path, content: bytes) -> bool:
    return path.is_file() and path.read_bytes() == content


def _digest_of(path: Path) -> str:
    if not path.is_file():
        return ""
    return cached_sha256_of(path) if path.stat().st_size > _LARGE_BYTES else sha256_of(path)


def _kinds_of(path: Path) -> set[str]:
    """Return the kinds that have written a file's content. Any name counts, because people rename outputs."""
    # The digest comes first, because another process may replace the file meanwhile.
    digest = _digest_of(path)
    return {entry.kind for entry in _read_receipt(path.parent) if entry.sha256 == digest}


def _file_above(path: Path) -> str:
    """Return a sentence on a file that is where the path needs a folder, or an empty text."""
    file = next(filter(Path.is_file, path.parents), None)
    return f"{file} is not a folder" if file else ""


def _replace(source: Path, path: Path) -> None:
    when_free(lambda: os.replace(source, path))


def _read_receipt(folder: Path) -> list[_Entry]:
    try:
        content = (folder / RECEIPT).read_bytes()
    except OSError:
        return []
    return [_Entry(*map(os.fsdecode, fields)) for fields in _LINE.findall(content)]


def _write_receipt(folder: Path, entries: Iterable[_Entry]) -> None:
    """Rewrite a receipt in place, because its lock belongs to the file."""
    path = folder / RECEIPT
    if not _may_write(path):
        return
    text = "".join("\t".join(entry) + "\n" for entry in sorted(entries))
    path.touch()
    with path.open("r+b") as file:
        file.write(os.fsencode(text))
        file.truncate()


def _remove_empty_receipt(folder: Path) -> None:
    with contextlib.suppress(OSError):
        if not (folder / RECEIPT).stat().st_size:
            (folder / RECEIPT).unlink()


def _may_write(receipt: Path) -> bool:
    """Return whether to keep this receipt. In a shared folder such as ``/tmp``, it may be another account's."""
    return not os.path.lexists(receipt) or (not receipt.is_symlink() and os.access(receipt, os.W_OK))


@contextlib.contextmanager
def _locked(folder: Path) -> Iterator[None]:
    """Let only one process at a time change a folder's outputs and its receipt."""
    if not _may_write(folder / RECEIPT):
        yield
        return
    deadline = time.monotonic() + _LOCK_WAIT_S
    while time.monotonic() < deadline:
        with locked_file(folder / RECEIPT) as is_locked:
            if is_locked:
                try:
                    yield
                finally:
                    _remove_empty_receipt(folder)
                return
        time.sleep(_LOCK_POLL_S)
    raise OutputTakenError(f"another process has been writing into {folder} for {_LOCK_WAIT_S} s", hint="end it first")
