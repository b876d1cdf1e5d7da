"""Unpack ZIP and tar files that other people packed: within limits, and only into the given folder."""

from __future__ import annotations

import gzip
import lzma
import stat
import tarfile
import zipfile
import zlib
from collections.abc import Generator
from contextlib import closing, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path, PurePosixPath, PureWindowsPath
from typing import IO, NamedTuple

from fedbus.bus.process.folder_listing import MAX_DEPTH
from fedbus.bus.process.systems import is_valid_name
from fedbus.data.compression import MAX_RATIO
from fedbus.data.errors import ArchiveError
from fedbus.data.formats.child_process import read_in_child
from fedbus.data.wording import Progress, printable, quoted, short, size_text

MAX_FILES = 200_000
"""Most files in an archive. ImageNet's validation images are 50,000."""
MAX_BYTES = 20_000_000_000
"""Most bytes of an archive's files together, which have to fit on the disk beside the archive."""
HARMLESS_BYTES = 100_000_000
"""Unpacked bytes up to which any compression ratio is accepted. Beyond, one above `MAX_RATIO` suggests a ZIP bomb."""
_BLOCK_BYTES = 1 << 20
"""Bytes that are unpacked at a time."""
_IS_UTF8 = 0x800
_IS_ENCRYPTED = 0x1
"""Bits of an entry's flags (PKWARE's APPNOTE, section 4.4.4)."""
_READ_ERRORS = (
    zipfile.BadZipFile,
    tarfile.TarError,
    gzip.BadGzipFile,
    zlib.error,
    lzma.LZMAError,
    EOFError,
    ValueError,
)
_TAR_ENDINGS = (".tar", ".tar.gz", ".tgz", ".tar.bz2", ".tar.xz")
_UNPACK_HINT = "unpack it yourself, and use the folder"


class _Entry(NamedTuple):
    """An entry of an archive, other than a folder.

    Attributes:
        name: its path in the archive, which has not been checked yet.
        content: its unpacked bytes, or `None` for a link or a device.
        share_before: the share of the archive that precedes it, for the progress bar.
        share_per_byte: the share that each of its bytes adds, if that is known.
    """

    name: str
    content: IO[bytes] | None
    share_before: float = 0
    share_per_byte: float = 0


@dataclass(frozen=True)
class Unpacked:
    """The result of `unpack`.

    Attributes:
        content: the file or folder to read. Outer folders that contain nothing else are skipped.
        left_out: names of links and devices, which are not unpacked.
    """

    content: Path
    left_out: tuple[str, ...] = ()


def is_archive(path: Path) -> bool:
    """Return whether a path names a ZIP or tar file. Spreadsheets and NPZ files are ZIP files with other names."""
    return path.name.lower().endswith((".zip", *_TAR_ENDINGS)) and path.is_file()


def unpack(archive: Path, folder: Path, *, progress: Progress = lambda step, done, total: None) -> Unpacked:
    """Unpack a ZIP or tar file into an empty folder, which is created if necessary.

    If this fails, the folder may contain some of the files. `progress` receives the unpacked percentage of all bytes.

    Raises ArchiveError if the archive is damaged, encrypted or exceeds a limit, or if a file would be outside `folder`.
    """
    try:
        # Only headers are kept in memory, so the child's memory limit need not grow with the size of the file.
        return read_in_child(partial(_unpack, folder=folder), archive, growth=0, progress=progress)
    except OSError as error:
        raise ArchiveError(
            f"{printable(archive.name)} cannot be unpacked: {error.strerror or error}",
            hint=f"if you trust it, {_UNPACK_HINT}",
        ) from error


def _unpack(archive: Path, folder: Path, progress: Progress) -> Unpacked:
    name = printable(archive.name)
    read = _tar_entries if name.lower().endswith(_TAR_ENDINGS) else _zip_entries
    left_out = []
    has_files = False
    try:
        with closing(read(archive, name)) as entries:
            for entry in entries:
                if entry.content is None:
                    left_out.append(entry.name)
                    continue
                has_files = True
                target = folder / _path_of(entry.name, name)
                _make_parent(target, name)
                with target.open("wb") as unpacked:
                    while block := entry.content.read(_BLOCK_BYTES):
                        unpacked.write(block)
                        share = entry.share_before + entry.share_per_byte * entry.content.tell()
                        progress("unpacking", round(100 * min(1, share)), 100)
    except NotImplementedError as error:
        raise ArchiveError(
            f"{name} is packed in a way that fedbus cannot read: {error}",
            hint="pack it again with another program, or use the unpacked folder",
        ) from error
    except _READ_ERRORS as error:
        raise ArchiveError(
            f"{name} is damaged or incomplete: {error}", hint="copy or download it again, or pack it again"
        ) from error
    if not has_files:
        raise ArchiveError(f"{name} has no files")
    return Unpacked(content_of(folder), tuple(left_out))


def content_of(folder: Path) -> Path:
    """Return the file or folder to read, after descending through folders that contain only one entry.

    Hidden files and the folder that macOS adds to archives are ignored. The descent stops above a folder that contains
    only files, and several of them, because its name may be their class, as in cats/1.png and cats/2.png.
    """
    while True:
        inside = _visible(folder)
        if len(inside) != 1:
            return folder
        only = inside[0]
        if only.is_file():
            return only
        below = _visible(only)
        if len(below) != 1 and not any(path.is_dir() for path in below):
            return folder
        folder = only


def _visible(folder: Path) -> list[Path]:
    paths = (path for path in folder.iterdir() if not path.name.startswith("."))
    return [path for path in paths if path.name != "__MACOSX"]


def _zip_entries(archive: Path, name: str) -> Generator[_Entry]:
    """Yield the entries of a ZIP file, after checking all of them. `zipfile` unpacks no more than they declare."""
    with zipfile.ZipFile(archive) as opened:
        entries = [entry for entry in opened.infolist() if not _is_folder(entry)]
        files = list(filter(_is_file, entries))
        for entry in files:
            if entry.flag_bits & _IS_ENCRYPTED:
                raise ArchiveError(f"{name} is protected by a password", hint=_UNPACK_HINT)
            # Refuse a path outside the folder before any file is written.
            _path_of(_name_of(entry), name)
        total = sum(entry.file_size for entry in files)
        _check_size(name, len(files), total, sum(entry.compress_size for entry in files))
        yield from (_Entry(_name_of(entry), content=None) for entry in entries if not _is_file(entry))
        done = 0
        for entry in files:
            with opened.open(entry) as packed:
                yield _Entry(_name_of(entry), packed, done / max(1, total), 1 / max(1, total))
            done += entry.file_size


def _tar_entries(archive: Path, name: str) -> Generator[_Entry]:
    """Yield the entries of a tar file. It has no directory, so the limits are checked before each entry."""
    size = archive.stat().st_size
    total = 0
    with archive.open("rb") as stream, tarfile.open(fileobj=stream) as opened:
        for count, entry in enumerate(opened, 1):
            total += max(0, entry.size)
            _check_size(name, count, total, size, "at least ")
            if entry.islnk():
                raise ArchiveError(f"{name} has hard links, such as {quoted(printable(entry.name))}", hint=_UNPACK_HINT)
            if not entry.isdir():
                content = opened.extractfile(entry) if entry.isfile() else None
                yield _Entry(entry.name, content, share_before=stream.tell() / size)
        # `tarfile` stops silently at a damaged header, so check that only the padding of zeros follows. Reading on also
        # verifies the checksum at the end of a compressed file.
        if opened.fileobj is not None and any(opened.fileobj.read(_BLOCK_BYTES)):
            raise tarfile.ReadError("an entry cannot be read")


def _check_size(name: str, count: int, total: int, packed: int, qualifier: str = "") -> None:
    """Raise ArchiveError if `count` files with `total` bytes exceed a limit. `qualifier` precedes these numbers."""
    if count > MAX_FILES:
        raise ArchiveError(f"{name} has {qualifier}{count:,} files; at most {MAX_FILES:,} are allowed")
    if total > MAX_BYTES:
        raise ArchiveError(
            f"{name} has {qualifier}{size_text(total)} when unpacked; at most {size_text(MAX_BYTES)} are allowed"
        )
    if total > HARMLESS_BYTES and total > MAX_RATIO * packed:
        raise ArchiveError(
            f"{name} would grow from {size_text(packed)} to {size_text(total)}, as archives do that are made to "
            "fill disks",
            hint="unpack it yourself if you trust it, and use the folder",
        )


def _is_folder(entry: zipfile.ZipInfo) -> bool:
    return entry.filename.endswith(("/", "\\"))


def _is_file(entry: zipfile.ZipInfo) -> bool:
    """Return whether an entry is neither a link nor a device. Archives from Windows have no file types."""
    # The upper 16 bits are the Unix file mode.
    kind = stat.S_IFMT(entry.external_attr >> 16)
    return kind in (0, stat.S_IFREG)


def _path_of(name: str, archive: str) -> PurePosixPath:
    """Return the path of an entry below the folder. Raise ArchiveError if it is outside the folder."""
    path = PurePosixPath(name)
    if path.is_absolute() or PureWindowsPath(name).drive or ".." in path.parts or not path.parts:
        raise ArchiveError(
            f"{archive} has a file that would be written outside its folder: {quoted(printable(name))}",
            hint="pack the folder again, with paths relative to it",
        )
    if len(path.parents) - 1 > MAX_DEPTH:
        raise ArchiveError(
            f"{archive} has a file more than {MAX_DEPTH} folders deep: {quoted(printable(name))}",
            hint="move it up, and pack the folder again",
        )
    # On Windows, this also refuses a backslash or a drive within the path, which would lead out of the folder.
    if not all(map(is_valid_name, path.parts)):
        raise ArchiveError(
            f"{archive} has a file whose name this system does not allow: {quoted(printable(name))}",
            hint="rename it, and pack the folder again",
        )
    return path


def _name_of(entry: zipfile.ZipInfo) -> str:
    """Return an entry's path with slashes, and with the characters that the packing program meant.

    Some programs write UTF-8 without marking it, which `zipfile` then decodes as the code page of MS-DOS. Others write
    backslashes between folders.
    """
    name = entry.filename
    if not entry.flag_bits & _IS_UTF8:
        with suppress(UnicodeError):
            name = name.encode("cp437").decode()
    return name.replace("\\", "/")


def _make_parent(target: Path, archive: str) -> None:
    try:
        target.parent.mkdir(parents=True, exist_ok=True)
    except (FileExistsError, NotADirectoryError) as error:
        raise ArchiveError(
            f"{archive} has a file and a folder of the same name: {short(printable(target.parent.name))}"
        ) from error
