"""List the files below a folder in a fixed order, and read files as people save them.

Files may be compressed. Text may be Unicode with or without a mark at the beginning, or in the code page of western
Windows.
"""

from __future__ import annotations

import bz2
import codecs
import gzip
import lzma
import os
import re
import zlib
from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import islice
from pathlib import Path
from typing import Any, NamedTuple

_MARKS = (
    # The mark of UTF-32 begins with that of UTF-16.
    (codecs.BOM_UTF32_LE, "utf-32"),
    (codecs.BOM_UTF32_BE, "utf-32"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
)
_PEEK_BYTES = 4096
"""Bytes that are enough to recognise a format, UTF-16 without a mark, and binary files."""
_CONTROL = re.compile(r"[\x00-\x08\x0e-\x1a\x1c-\x1f]")
"""Control characters except those for line ends, tabs and colours."""
_PEEKED = 100
"""Words with other letters than ASCII among which examples for a note are chosen."""
_SHOWN = 40
"""Maximum characters of examples in a note."""
_SYSTEM = {
    *("__macosx", "@eadir", "@recycle", "#recycle", "$recycle.bin", "system volume information", "lost+found"),
    *("thumbs.db", "ehthumbs.db", "desktop.ini", "icon\r"),
}
"""Lower-case names of files and folders that macOS, Windows, Linux and network drives add to people's folders."""
AS_UTF8 = "name its encoding, such as --encoding cp1250, or save it as UTF-8 in an editor"
"""Hint for a text in an unknown encoding."""
MAX_RATIO = 250
"""Most unpacked bytes for each packed one. Tables shrink to about a tenth and blank images to a hundredth. An archive
that was made to fill disks reaches a thousand."""
_COMPRESSED: dict[str, Callable[[Path, str], Any]] = {".gz": gzip.open, ".bz2": bz2.open, ".xz": lzma.open}
UNREADABLE = (OSError, EOFError, zlib.error, lzma.LZMAError)
"""Exceptions of `read_unpacked` for a file that is missing or damaged."""


class Decoded(NamedTuple):
    """A decoded text with line feeds as line ends. If the encoding is a guess, `note` explains it."""

    text: str
    note: str = ""


def decode(content: bytes, encoding: str | None = None) -> Decoded:
    """Decode a text: with `encoding` if it is given, else by its mark, as UTF-8, or as CP1252, which Windows writes.

    Raises UnicodeError if the bytes are no such text, and LookupError if there is no such encoding.
    """
    encoding = encoding or next((name for mark, name in _MARKS if content.startswith(mark)), None) or _utf_16(content)
    decoded = Decoded(content.decode(encoding)) if encoding else _unicode_or_windows(content)
    text = decoded.text.removeprefix("\ufeff")
    if "\0" in text[:_PEEK_BYTES]:
        raise UnicodeError("it has NUL characters, as binary files do")
    if "\r" in text:
        text = text.replace("\r\n", "\n").replace("\r", "\n")
    return Decoded(text, decoded.note)


def read_text(path: Path) -> str:
    """Return the text of a file that a person may have written or edited, as `decode` reads it.

    Raises OSError if the file cannot be read, and UnicodeError if it does not contain text.
    """
    return decode(path.read_bytes()).text


def short_text(path: Path, most_bytes: int) -> str:
    """Return the text of a file that may describe another one. It is empty if the file is larger or unreadable."""
    with suppress(OSError, ValueError):
        if path.is_file() and path.stat().st_size <= most_bytes:
            return read_text(path)
    return ""


def _unicode_or_windows(content: bytes) -> Decoded:
    try:
        return Decoded(content.decode("utf-8"))
    except UnicodeDecodeError:
        repaired = content.decode("utf-8", "replace")
    damaged = repaired.count("\ufffd")
    if len(re.findall(r"[^\x00-\x7f\ufffd]", repaired)) > damaged:
        return Decoded(repaired, f"is UTF-8 with {damaged} damaged characters, which were replaced by '\ufffd'")
    text = content.decode("cp1252")
    if _CONTROL.search(text, 0, _PEEK_BYTES):
        raise UnicodeError("it has control characters, as binary files do")
    found = islice(re.finditer(r"\w*[^\W\x00-\x7f]\w*|[^\w\x00-\x7f]", text), _PEEKED)
    # Letters show best whether the code page is right.
    words = sorted(dict.fromkeys(word[0] for word in found), key=lambda word: not word.isalnum())
    examples = " ".join(words[:3])[:_SHOWN]
    return Decoded(
        text, f"is not UTF-8, so it was read as CP1252, for example {examples!r}; for another code page, use --encoding"
    )


def _utf_16(content: bytes) -> str | None:
    """Return the byte order of UTF-16 without a mark. Every second byte of western text in UTF-16 is 0."""
    start = content[:_PEEK_BYTES]
    even, odd = start[::2].count(0), start[1::2].count(0)
    if not start or max(even, odd) * 4 < len(start) or min(even, odd) * 4 > max(even, odd):
        return None
    return "utf-16-le" if odd > even else "utf-16-be"


class ListedPath(NamedTuple):
    """A file, or a folder whose files are not listed, with the reason in `problem`."""

    path: Path
    problem: str = ""


def is_hidden(name: str) -> bool:
    """Return whether a file or folder name begins with a dot, or is one that an operating system adds."""
    return name.startswith(".") or name.lower() in _SYSTEM


def files_below(
    folder: Path, *, leave_out: Path | None = None, hidden: Callable[[Path], None] = lambda path: None
) -> Iterator[ListedPath]:
    """Yield the files below a folder, sorted by name. The files of a folder come before those of its subfolders.

    Links to folders are followed. A link to one of its own parent folders is yielded with a problem instead. The folder
    `leave_out` is skipped.

    Hidden and system files and folders are skipped as well. `hidden` is called with the path of each, but not with the
    content of such a folder. The name of `folder` itself does not matter.
    """
    yield from _below(folder, leave_out.resolve() if leave_out else None, (), hidden)


def _below(
    folder: Path, leave_out: Path | None, parents: tuple[Path, ...], hidden: Callable[[Path], None]
) -> Iterator[ListedPath]:
    real = folder.resolve()
    if real == leave_out:
        return
    if real in parents:
        yield ListedPath(folder, "a link to one of its parent folders")
        return
    try:
        with os.scandir(folder) as scan:
            entries = sorted(scan, key=lambda entry: entry.name)
    except OSError as error:
        yield ListedPath(folder, f"a folder that cannot be read: {error.strerror}")
        return
    folders = []
    for entry in entries:
        path = Path(entry.path)
        if is_hidden(entry.name):
            hidden(path)
        elif _is_folder(entry):
            folders.append(path)
        else:
            yield ListedPath(path)
    for path in folders:
        yield from _below(path, leave_out, (*parents, real), hidden)


def _is_folder(entry: os.DirEntry[str]) -> bool:
    try:
        return entry.is_dir()
    except OSError:
        # Yield a link to itself, or to a target without access rights, as a file. Reading it reports the problem.
        return False


def beginning(path: Path) -> bytes:
    """Return the first bytes of a file, enough to detect its format."""
    with path.open("rb") as stream:
        return stream.read(_PEEK_BYTES)


def is_text(path: Path) -> bool:
    """Return whether a file is not empty and begins with text in an encoding that can be recognised."""
    if not path.is_file():
        # Reading a pipe could block forever.
        return False
    try:
        return bool(decode(beginning(path)).text)
    except (OSError, ValueError):
        return False


def unpacked_name(path: Path) -> Path:
    """Return the name that a file has when it is not compressed."""
    return path.with_suffix("") if path.suffix.lower() in _COMPRESSED else path


def read_unpacked(path: Path, size: int) -> bytes:
    """Return at most `size` bytes of a file, after decompressing them."""
    blocks: list[bytes] = []
    with _COMPRESSED.get(path.suffix.lower(), open)(path, "rb") as stream:
        # A single call would reserve memory for `size` bytes.
        while size and (block := stream.read(min(size, 1 << 24))):
            blocks.append(block)
            size -= len(block)
    return b"".join(blocks)
