"""Turn bytes into text. The files of fedbus are UTF-8, and chardet finds the encoding of a person's table or text."""

from __future__ import annotations

import codecs
import re
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

ENCODINGS = ("ascii", "utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32", "cp1252")
"""The encodings among which chardet chooses. With a second code page, it would misread short western files, and a new
row could change how the others are read, and so a site's split. charset-normalizer cannot replace this, because it
misreads short files with one accent."""
_PEEK_BYTES = 4096
"""Bytes that are enough to recognise a format, and binary files."""
_SHOWN_LENGTH = 20
"""Most characters that a note quotes on each side of the first one beyond ASCII."""
MAX_DESCRIPTION_BYTES = 64 << 20
"""Largest schema, and largest list of class names. A schema with 100,000 columns has about 25 MB."""
ENCODING_HINT = "name its encoding, such as --encoding cp1250, or save it as UTF-8 in an editor"
"""Hint for a text in an unknown encoding."""
_SAVE_AS_UTF_8 = "save the file as UTF-8 (in PowerShell, use `| Out-File -Encoding utf8`, because `>` writes UTF-16)"


class NotTextError(UnicodeError):
    """Bytes look like a binary file."""


class Decoded(NamedTuple):
    """A decoded text with line feeds as line ends.

    If the encoding is a guess, `note` explains it to the user. Callers put the file's name in front of it.
    """

    text: str
    note: str = ""


def decode_utf_8(content: bytes) -> str:
    """Decode a token, TOML or another file in a format of fedbus. Raise UnicodeError, which never quotes the file."""
    try:
        return _plain(content.decode("utf-8"))
    except UnicodeError as error:
        raise UnicodeError(f"line {_line_of(error)} is not UTF-8; {_SAVE_AS_UTF_8}") from None


def decode(content: bytes, encoding: str | None = None, *, choices: tuple[str, ...] = ENCODINGS) -> Decoded:
    """Decode a person's table or text, in `encoding` if it is given, and else in the one of `choices` that fits.

    Raises UnicodeError if the bytes are no such text, and LookupError if there is no such encoding.
    """
    found = encoding or encoding_of(content, choices)
    try:
        text = _plain(content.decode(found))
    except UnicodeDecodeError as error:
        tried = "UTF-8 or CP1252" if found == "cp1252" and not encoding else found.upper()
        raise UnicodeError(f"line {_line_of(error)} is not in the encoding {tried}") from None
    if encoding or found.startswith("utf"):
        return Decoded(text)
    read_as = f"read as {found.upper()}, for example {_example(text)!r}"
    return Decoded(text, f"is not UTF-8, so it was {read_as}; for another code page, use --encoding")


def encoding_of(content: bytes, choices: tuple[str, ...] = ENCODINGS) -> str:
    """Return the name of a text's encoding. Raise UnicodeError for damaged UTF-8, and NotTextError for binary files."""
    encoding = _detect(content, choices)
    if not encoding.startswith("utf"):
        _refuse_damaged_utf_8(content)
    return encoding


def _detect(content: bytes, choices: tuple[str, ...] = ENCODINGS) -> str:
    # Plain ASCII has no encoding to find. Without this shortcut, decoding a short text takes 30 times as long.
    if content.isascii() and b"\0" not in content[:_PEEK_BYTES]:
        return "utf-8"
    # Imported here, because it takes a tenth of a second to load.
    import chardet

    found = chardet.detect(
        content,
        max_bytes=len(content),
        include_encodings=choices,
        # Latin-1 is then chosen only for bytes that CP1252 lacks.
        prefer_superset="latin-1" in choices,
        compat_names=False,
    )["encoding"]
    if found is None:
        raise NotTextError("it looks like a binary file")
    return "utf-8" if found in ("ascii", "utf-8-sig") else found


def _refuse_damaged_utf_8(content: bytes) -> None:
    """Raise UnicodeError if most letters beyond ASCII are UTF-8, because a code page would garble all of them."""
    whole = content.decode("utf-8", "ignore")
    whole_letters = len(whole) - len(whole.encode("ascii", "ignore"))
    damaged_letters = len(content.decode("utf-8", "replace")) - len(whole)
    if whole_letters > damaged_letters or content.startswith(codecs.BOM_UTF8):
        try:
            content.decode("utf-8")
        except UnicodeDecodeError as error:
            place = f"line {_line_of(error)}"
            raise UnicodeError(f"it is UTF-8, but {place} has a damaged character or another encoding") from None


def _plain(text: str) -> str:
    """Return a text without a byte order mark, and with line feeds as line ends. Raise NotTextError if it has NUL."""
    if "\0" in text[:_PEEK_BYTES]:
        raise NotTextError("it has NUL characters, as binary files do")
    text = text.removeprefix("\ufeff")
    return text.replace("\r\n", "\n").replace("\r", "\n") if "\r" in text else text


def _line_of(error: UnicodeError) -> int:
    """Return the number of the first line that could not be decoded."""
    return error.object.count(b"\n", 0, error.start) + 1 if isinstance(error, UnicodeDecodeError) else 1


def _example(text: str) -> str:
    """Return the word with the first character beyond ASCII, which shows the user whether the code page is right."""
    first = re.search(r"[^\x00-\x7f]", text)
    at = first.start() if first else 0
    before = re.split(r"\W", text[max(0, at - _SHOWN_LENGTH) : at])[-1]
    after = re.split(r"\W", text[at + 1 : at + _SHOWN_LENGTH])[0]
    return before + text[at : at + 1] + after


def read_utf_8(path: Path) -> str:
    """Return the text of a file in a format of fedbus. Raise OSError, or UnicodeError if it is not UTF-8."""
    return decode_utf_8(path.read_bytes())


def read_text(path: Path) -> str:
    """Return the text of a person's file, as `decode` reads it. Raise OSError, or UnicodeError if it has no text."""
    return decode(path.read_bytes()).text


def read_limited(path: Path) -> bytes:
    """Return the bytes of a schema or a list of names. Raise OSError, or ValueError if it is too large."""
    with path.open("rb") as stream:
        content = stream.read(MAX_DESCRIPTION_BYTES + 1)
    if len(content) > MAX_DESCRIPTION_BYTES:
        raise ValueError(f"it has more than {MAX_DESCRIPTION_BYTES >> 20} MiB, the maximum for such a file")
    return content


def read_short_text(path: Path, most_bytes: int) -> str:
    """Return the text of an optional file, such as a list of column names, or "" if it is too large or unreadable."""
    with suppress(OSError, ValueError):
        if path.is_file() and path.stat().st_size <= most_bytes:
            return read_text(path)
    return ""


def read_beginning(path: Path) -> bytes:
    """Return the first bytes of a file, enough to detect its format."""
    with path.open("rb") as stream:
        return stream.read(_PEEK_BYTES)


def preview(start: bytes) -> str:
    """Return the beginning of a text, which may end within a character, to judge its format. A binary file gives ""."""
    with suppress(NotTextError):
        return _plain(start.decode(_detect(start), "replace"))
    return ""


def is_text(path: Path) -> bool:
    """Return whether a file is not empty and begins with text."""
    with suppress(OSError, ValueError):
        # Reading a pipe could block forever.
        return path.is_file() and bool(preview(read_beginning(path)))
    return False
