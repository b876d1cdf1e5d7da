"""Find the rows of a label cache in the pages of its file, when SQLite cannot read it.

A truncated file has often lost the page that leads to all others, although these are intact. The format is in
https://sqlite.org/fileformat2.html#b_tree_pages. A table without row ids has the pages of an index.
"""

from __future__ import annotations

import re
import struct
from collections.abc import Iterator
from contextlib import suppress

type Value = str | int | None

PAGE_BYTES = 4096
_LONGEST_ROW = 1002
"""A longer row continues on another page."""
_LOG_HEADER_BYTES = 32
_FRAME_HEADER_BYTES = 24
_LAYOUTS = {0x02: (12, 4), 0x0A: (8, 0)}
"""For inner pages and leaves: the bytes of the page's header, and those before the size of each row."""
_DIGEST = re.compile(r"[0-9a-f]{64}")
_CONSTANTS = {0: None, 8: 0, 9: 1}
_INTEGER_TYPES = (1, 2, 3, 4)
"""Each is also the number of its bytes."""
_EMPTY_TEXT = 13


def rows_of_images(database: bytes, log: bytes) -> Iterator[tuple[Value, ...]]:
    """Yield the rows that begin with the digest of an image, from a database and its write-ahead log."""
    in_database = range(0, len(database), PAGE_BYTES)
    in_log = range(_LOG_HEADER_BYTES + _FRAME_HEADER_BYTES, len(log), _FRAME_HEADER_BYTES + PAGE_BYTES)
    for content, starts in ((database, in_database), (log, in_log)):
        for start in starts:
            yield from _rows_in(content[start : start + PAGE_BYTES])


def _rows_in(page: bytes) -> Iterator[tuple[Value, ...]]:
    if page[0] not in _LAYOUTS:
        return
    header_bytes, skipped = _LAYOUTS[page[0]]
    with suppress(struct.error):
        (count,) = struct.unpack_from(">H", page, 3)
        for start in struct.unpack_from(f">{count}H", page, header_bytes):
            with suppress(ValueError, IndexError):
                size, position = _number_at(page, start + skipped)
                if size <= _LONGEST_ROW and position + size <= len(page):
                    row = tuple(_values(page[position : position + size]))
                    if _DIGEST.fullmatch(str(row[0])):
                        yield row


def _values(row: bytes) -> Iterator[Value]:
    """Yield the texts and small integers of a row. Raise ValueError or IndexError if it is anything else."""
    header_end, position = _number_at(row, 0)
    start = header_end
    while position < header_end:
        kind, position = _number_at(row, position)
        if kind in _CONSTANTS:
            yield _CONSTANTS[kind]
        elif kind in _INTEGER_TYPES:
            yield int.from_bytes(row[start : start + kind], signed=True)
            start += kind
        elif kind >= _EMPTY_TEXT and kind % 2:
            size = (kind - _EMPTY_TEXT) // 2
            yield row[start : start + size].decode()
            start += size
        else:
            raise ValueError("a cache has no such value")
    if start != len(row):
        raise ValueError("the values do not fill the row")


def _number_at(content: bytes, position: int) -> tuple[int, int]:
    """Return a number of one or two bytes, and the position after it."""
    first = content[position]
    if first < 0x80:
        return first, position + 1
    if content[position + 1] >= 0x80:
        raise ValueError("the number is too large for a row within a page")
    return (first & 0x7F) << 7 | content[position + 1], position + 2
