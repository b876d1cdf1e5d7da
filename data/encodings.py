"""Recognise and decode text files as people save them.

Text may be Unicode with or without a byte order mark, or in the code page of western Windows.
"""

from __future__ import annotations

import codecs
import re
from contextlib import suppress
from itertools import islice
from pathlib import Path
from typing import NamedTuple

_MARKS = (
    # The mark of UTF-32 begins with that of UTF-16.
    (codecs.BOM_UTF32_LE, "utf-32"),
    (codecs.BOM_UTF32_BE, "utf-32"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
)
_PEEK_BYTES = 4096
"""Bytes that are enough to recognise a format, UTF-16 without a mark, and binary files."""
_CONTROL_CHARACTER = re.compile(r"[\x00-\x08\x0e-\x1a\x1c-\x1f]")
"""Control characters except those for line ends, tabs and colours."""
_PEEKED_WORDS = 100
"""Words with other letters than ASCII among which examples for a note are chosen."""
_SHOWN_LENGTH = 40
"""Maximum characters of examples in a note."""
MAX_DESCRIPTION_BYTES = 64 << 20
"""Largest schema, and largest list of class names. A schema with 100,000 columns has about 25 MB."""
ENCODING_HINT = "name its encoding, such as --encoding cp1250, or save it as UTF-8 in an editor"
"""Hint for a text in an unknown encoding."""


class Decoded(NamedTuple):
    """A decoded text with line feeds as line ends.

    If the encoding is a guess, `note` explains it to the user. Callers put the file's name in front of it.
    """

    text: str
    note: str = ""


def decode(content: bytes, encoding: str | None = None) -> Decoded:
    """Decode a text: with `encoding` if it is given, else by its mark, as UTF-8, or as CP1252, which Windows writes.

    Raises UnicodeError if the bytes are no such text, and LookupError if there is no such encoding.
    """
    if not encoding:
        encoding = _marked_encoding(content) or _utf_16(content)
    decoded = Decoded(content.decode(encoding)) if encoding else _unicode_or_windows(content)
    text = decoded.text.removeprefix("\ufeff")
    if "\0" in text[:_PEEK_BYTES]:
        raise UnicodeError("it has NUL characters, as binary files do")
    if "\r" in text:
        text = text.replace("\r\n", "\n").replace("\r", "\n")
    return Decoded(text, decoded.note)


def encoding_of(content: bytes) -> str:
    """Return the name of the encoding in which `decode` reads a text."""
    return _marked_encoding(content) or _utf_16(content) or ("utf-8" if _is_mostly_utf_8(content) else "cp1252")


def _is_mostly_utf_8(content: bytes) -> bool:
    """Return whether the characters beyond ASCII, if there are any, are mostly undamaged in UTF-8."""
    with suppress(UnicodeDecodeError):
        return content.isascii() or bool(content.decode("utf-8"))
    repaired = content.decode("utf-8", "replace")
    return len(re.findall(r"[^\x00-\x7f\ufffd]", repaired)) > repaired.count("\ufffd")


def read_text(path: Path) -> str:
    """Return the text of a file that a person may have written or edited, as `decode` reads it.

    Raises OSError if the file cannot be read, and UnicodeError if it does not contain text.
    """
    return decode(path.read_bytes()).text


def read_limited_text(path: Path) -> str:
    """Return the text of a schema or a list of names. Raise as `read_text` does, and ValueError if it is too large."""
    with path.open("rb") as stream:
        content = stream.read(MAX_DESCRIPTION_BYTES + 1)
    if len(content) > MAX_DESCRIPTION_BYTES:
        raise ValueError(f"it has more than {MAX_DESCRIPTION_BYTES >> 20} MiB, the maximum for such a file")
    return decode(content).text


def read_short_text(path: Path, most_bytes: int) -> str:
    """Return the text of an optional file, such as a list of column names, or "" if it is too large or unreadable."""
    with suppress(OSError, ValueError):
        if path.is_file() and path.stat().st_size <= most_bytes:
            return read_text(path)
    return ""


def _marked_encoding(content: bytes) -> str | None:
    return next((name for mark, name in _MARKS if content.startswith(mark)), None)


def _unicode_or_windows(content: bytes) -> Decoded:
    """Decode as UTF-8, also if a minority of the characters beyond ASCII are damaged, and otherwise as CP1252."""
    with suppress(UnicodeDecodeError):
        return Decoded(content.decode("utf-8"))
    if _is_mostly_utf_8(content):
        repaired = content.decode("utf-8", "replace")
        damaged = repaired.count("\ufffd")
        return Decoded(repaired, f"is UTF-8 with {damaged} damaged characters, which were replaced by '\ufffd'")
    text = content.decode("cp1252")
    if _CONTROL_CHARACTER.search(text, 0, _PEEK_BYTES):
        raise UnicodeError("it has control characters, as binary files do")
    # The note quotes words and signs beyond ASCII, so that the user can see whether they were decoded correctly.
    found = islice(re.finditer(r"\w*[^\W\x00-\x7f]\w*|[^\w\x00-\x7f]", text), _PEEKED_WORDS)
    # Letters show best whether the code page is right.
    words = sorted(dict.fromkeys(word[0] for word in found), key=lambda word: not word.isalnum())
    examples = " ".join(words[:3])[:_SHOWN_LENGTH]
    return Decoded(
        text, f"is not UTF-8, so it was read as CP1252, for example {examples!r}; for another code page, use --encoding"
    )


def _utf_16(content: bytes) -> str | None:
    """Return the name of the codec if the bytes look like UTF-16 without a mark, or else None."""
    start = content[:_PEEK_BYTES]
    even = start[::2].count(0)
    odd = start[1::2].count(0)
    # In UTF-16, one of the two bytes of a western character is 0. At least half of the characters must be western,
    # which makes a quarter of the bytes 0. Binary files have many zeros too, but at both even and odd positions.
    has_many_zeros = max(even, odd) * 4 >= len(start)
    is_one_sided = min(even, odd) * 4 <= max(even, odd)
    if not (start and has_many_zeros and is_one_sided):
        return None
    return "utf-16-le" if odd > even else "utf-16-be"


def read_beginning(path: Path) -> bytes:
    """Return the first bytes of a file, enough to detect its format."""
    with path.open("rb") as stream:
        return stream.read(_PEEK_BYTES)


def is_text(path: Path) -> bool:
    """Return whether a file is not empty and begins with text in an encoding that can be recognised."""
    if not path.is_file():
        # Reading a pipe could block forever.
        return False
    try:
        return bool(decode(read_beginning(path)).text)
    except UnicodeDecodeError as error:
        # The beginning may end between the two halves of a surrogate pair.
        is_cut = error.encoding.startswith("utf-16") and error.start == _PEEK_BYTES - 2
        return is_cut and "\0" not in error.object[: error.start].decode(error.encoding)
    except OSError, ValueError:
        return False
