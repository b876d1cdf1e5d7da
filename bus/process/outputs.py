"""Write results whole or not at all, and replace or delete only files that fedbus has written and nobody has changed.

``receipts`` recognises these files, ``changes`` collects the new ones, and ``moving`` gives them their names.
"""

from __future__ import annotations

import contextlib
import gzip
import os
import re
import zlib
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import IO

from fedbus.bus.errors import FedbusError
from fedbus.bus.process.changes import Change, changing
from fedbus.bus.process.failed_writes import failed_write, naming_failed_write
from fedbus.bus.process.files import new_file
from fedbus.bus.process.receipts import RECEIPT, kinds_of, read_receipt

_HEAD_BYTES = 1 << 16
"""Bytes at the beginning of a file that are compared with a signature."""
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


@contextlib.contextmanager
def together(folder: Path) -> Iterator[Change]:
    """Let all outputs that the block writes or removes below a folder change at its end, or none after an error.

    Until then, the block still reads the old files. It includes the threads and tasks that asyncio starts for it.
    """
    if problem := _file_above(folder / RECEIPT):
        raise OutputTakenError(problem)
    with changing(folder) as change:
        yield change


def write_unlisted(path: Path, content: bytes) -> None:
    """Write a file as ``Output.write`` does, but without a check or a receipt."""
    with _writing(path, None, durable=True) as stream:
        stream.write(content)


@dataclass(frozen=True)
class Output:
    """A kind of output. One kind never replaces another, as after a mistyped path.

    All methods that change files raise OutputTakenError instead of losing one, and have changed nothing then.

    Attributes:
        kind: what users call it. Receipts store this name.
        signature: regular expression for the beginning of a stored format, such as a recording, which people copy
            without the receipt. It recognises a file that the receipt does not list. Documents that people edit have
            no signature.
        last: names of the files that tell readers of a whole result, such as a manifest. Where files have to move one
            by one, these leave first and arrive last.
        recognises: whether another record than the receipt, such as a manifest, shows that a file is unchanged.
    """

    kind: str
    signature: str = ""
    last: tuple[str, ...] = ()
    recognises: Callable[[Path], bool] | None = None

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
        names = {entry.name for entry in read_receipt(folder) if entry.kind == self.kind}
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

    def writing(
        self, path: Path, *, durable: bool = True, mode: int = 0o666, force: bool = False
    ) -> contextlib.AbstractContextManager[IO[bytes]]:
        """Open a file that appears whole at the end of the block, or not at all. Create its folder if it is missing.

        Args:
            durable: sync it to the disk, so that this also holds after a power failure.
            mode: its permissions, before the umask applies.
            force: replace any file, because the user has asked for that.
        """
        return _writing(path, self, durable=durable, mode=mode, force=force)

    @contextlib.contextmanager
    def staging(self, folder: Path, *, outdated: Iterable[Path] = ()) -> Iterator[Path]:
        """Yield an empty folder, whose files move into ``folder`` together if the block ends without an error.

        Args:
            outdated: earlier outputs that would not fit the new ones. They are deleted, unless they are replaced.
        """
        with together(folder) as change:
            staged = change.temporary()
            with _naming_staged_file(staged, folder):
                staged.mkdir()
                yield staged
            for file in _files_below(staged):
                change.add(folder, file.relative_to(staged), file, self)
            for path in outdated:
                change.remove(folder, path.relative_to(folder), self)

    def create(self, folder: Path, contents: Mapping[Path, bytes]) -> None:
        """Write those of these files below a folder that are missing. They never differ, so they need no receipt."""
        missing = [path for path, content in contents.items() if not _has_content(path, content)]
        self.check(*missing)
        with together(folder) as change:
            for path in missing:
                temporary = change.temporary()
                with naming_failed_write(path, always=True):
                    temporary.write_bytes(contents[path])
                change.add(folder, path.relative_to(folder), temporary, None)

    def update(self, path: Path, content: bytes) -> None:
        """Write back a file that was read and changed. If a person has edited it, it still counts as edited."""
        if self._problem(path):
            write_unlisted(path, content)
        else:
            self.write(path, content)

    def edit(self, path: Path, content: bytes) -> None:
        """Change a file on a person's behalf. It counts as edited then, so its command no longer replaces it."""
        if not self._problem(path):
            self.adopt(path)
        write_unlisted(path, content)

    def remove(self, *paths: Path) -> None:
        """Delete these files of one folder, if they exist."""
        existing = [path for path in paths if os.path.lexists(path)]
        if existing:
            with together(existing[0].parent) as change:
                for path in existing:
                    change.remove(path.parent, path.name, self)

    def adopt(self, path: Path) -> None:
        """Enter a file that fedbus has written in another way, such as a log, in its present state."""
        with together(path.parent) as change:
            change.enter(path, self)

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
        is_listed = any(entry.name == file.name for entry in read_receipt(file.parent))
        if not is_listed and self._has_signature(file):
            return ""
        kinds = kinds_of(file)
        if self.kind in kinds or (self.recognises and self.recognises(file)):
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


@contextlib.contextmanager
def _writing(
    path: Path, output: Output | None, *, durable: bool, mode: int = 0o666, force: bool = False
) -> Iterator[IO[bytes]]:
    if _is_stream(path):
        with naming_failed_write(path), path.open("wb") as stream:
            yield stream
        return
    path = _behind_link(path)
    with together(path.parent) as change:
        temporary = change.temporary()
        with naming_failed_write(path), new_file(temporary, durable=durable, mode=mode) as stream:
            yield stream
        change.add(path.parent, path.name, temporary, output, force=force)


@contextlib.contextmanager
def _naming_staged_file(staged: Path, folder: Path) -> Iterator[None]:
    """Turn a refused write into an OSError with the name that the file would have had in ``folder``."""
    try:
        yield
    except Exception as error:
        failure = failed_write(error)
        if failure is None:
            raise
        newest = max(_files_below(staged), key=lambda file: file.stat().st_mtime_ns, default=staged)
        file = Path(os.fsdecode(failure.filename or newest))
        named = folder / file.relative_to(staged) if file.is_relative_to(staged) else file
        raise OSError(failure.errno, failure.strerror, str(named)) from error


def _files_below(folder: Path) -> list[Path]:
    return sorted(filter(Path.is_file, folder.rglob("*")))


def _is_stream(path: Path) -> bool:
    """Return whether a path is a pipe or a device, such as ``/dev/stdout``. It has no content to lose."""
    return path.exists() and not path.is_file() and not path.is_dir()


def _behind_link(path: Path) -> Path:
    return path.resolve() if path.is_symlink() else path


def _has_content(path: Path, content: bytes) -> bool:
    return path.is_file() and path.read_bytes() == content


def _file_above(path: Path) -> str:
    """Return a sentence on a file that is where the path needs a folder, or an empty text."""
    file = next(filter(Path.is_file, path.parents), None)
    return f"{file} is not a folder" if file else ""
