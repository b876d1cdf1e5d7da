"""Recognise a table in a text file, which may be compressed, and read it with the reader for its format."""

from __future__ import annotations

import bz2
import gzip
import lzma
import re
import zlib
from collections.abc import Callable
from pathlib import Path
from typing import Any

from fedbus.data.chats import is_chat
from fedbus.data.encodings import decode
from fedbus.data.errors import TableError
from fedbus.data.tables.arff import is_arff, read_arff
from fedbus.data.tables.csv_files import read_delimited
from fedbus.data.tables.dialect import LABELLED, Verdict, begins_with_labels, judge, without_comments
from fedbus.data.tables.json_tables import read_json
from fedbus.data.tables.names_files import with_names
from fedbus.data.tables.sparse import is_libsvm, read_libsvm
from fedbus.data.tables.table import Table, as_column

_JSON = (".json", ".jsonl", ".ndjson")
TEXT_ENDINGS = (".csv", ".tsv", ".tab", ".arff", *_JSON)
"""Endings of text files that always are tables."""
MAX_BYTES = 1 << 30
"""Maximum bytes of a text file with a table. Preparing a CSV file takes about 20 times as much memory, and a
JSON file about 10 times."""
_PEEK_BYTES = 1 << 17
"""Bytes that show whether a text file has a table. Later rows rarely differ."""
_COMPRESSED: dict[str, Callable[[Path, str], Any]] = {".gz": gzip.open, ".bz2": bz2.open, ".xz": lzma.open}
_UNREADABLE = (OSError, EOFError, zlib.error, lzma.LZMAError)
_RECORDS = re.compile(r'\s*(?:\[\s*)?\{\s*"')
_FASTTEXT = re.compile(r"__label__(?P<label>\S+)\s+(?!\s|__label__)(?P<text>.*)")


def verdict_on(path: Path) -> Verdict:
    """Return whether a text file has a table, has none, or may have one. A file that cannot be read has none."""
    if _unpacked(path).suffix.lower() in TEXT_ENDINGS:
        return "table"
    try:
        start = _read(path, _PEEK_BYTES)
        # The last line may be incomplete. Characters of UTF-16 have two bytes.
        end = start.rfind(b"\n") & ~1 if len(start) == _PEEK_BYTES else len(start)
        text = decode(start[:end]).text
    except (*_UNREADABLE, UnicodeError):
        return "text"
    if is_arff(text) or _RECORDS.match(text) or _FASTTEXT.match(text):
        return "table"
    text, _ = without_comments(text)
    return "table" if is_libsvm(text) else "text" if is_chat(text) else judge(text)


def read_text_table(path: Path, *, encoding: str | None = None) -> Table:
    """Read the table of a text file. Raise TableError if the file cannot be read, is too large or has no table."""
    try:
        content = _read(path, MAX_BYTES + 1) if path.stat().st_size <= MAX_BYTES else None
    except _UNREADABLE as error:
        raise TableError(f"cannot read {path}: {getattr(error, 'strerror', None) or error}") from error
    if content is None or len(content) > MAX_BYTES:
        raise TableError(
            f"{path} has more than {MAX_BYTES >> 30} GiB", hint="save it as Parquet, or as several files in a folder"
        )
    try:
        text, note = decode(content, encoding)
    except (UnicodeError, LookupError) as error:
        raise TableError(f"cannot read {path}: {error}", hint="name its encoding, such as --encoding cp1250") from error
    table = _table(path, text)
    return table.noting(f"{path.name} {note}") if note else table


def _table(path: Path, text: str) -> Table:
    source, name = str(path), _unpacked(path)
    if re.match(r"\s*<[!?]?[A-Za-z-]+[\s>]", text) and (name.suffix.lower() in TEXT_ENDINGS or "</" in text):
        raise TableError(f"{path} is a web page", hint="open it in a spreadsheet program, and save it as .xlsx or .csv")
    if name.suffix.lower() in _JSON or _RECORDS.match(text):
        return read_json(source, text)
    if is_arff(text):
        return read_arff(source, text)
    if _FASTTEXT.match(text):
        return _read_labelled(source, text, _FASTTEXT)
    text, notes = without_comments(text)
    if name.suffix.lower() not in TEXT_ENDINGS and not is_libsvm(text) and begins_with_labels(text):
        return _read_labelled(source, text, LABELLED).noting(*notes)
    table = read_libsvm(source, text) if is_libsvm(text) else with_names(read_delimited(source, text), name)
    return table.noting(*notes)


def _read_labelled(source: str, text: str, pattern: re.Pattern[str]) -> Table:
    """Return the columns `label` and `text` of lines such as `__label__spam Win a prize`."""
    rows = {}
    for number, line in enumerate(text.split("\n"), 1):
        if match := pattern.fullmatch(line):
            rows[number] = match
        elif line.strip():
            raise TableError(f"{source}, row {number} is not one label followed by a text", hint="keep one label a row")
    columns = {name: as_column([row[name] for row in rows.values()]) for name in ("label", "text")}
    return Table(source, columns, numbers=[*rows])


def _unpacked(path: Path) -> Path:
    """Return the name that a file has when it is not compressed."""
    return path.with_suffix("") if path.suffix.lower() in _COMPRESSED else path


def _read(path: Path, size: int) -> bytes:
    """Return at most `size` bytes of a file, after decompressing them."""
    blocks: list[bytes] = []
    with _COMPRESSED.get(path.suffix.lower(), open)(path, "rb") as stream:
        # A single call would reserve memory for `size` bytes.
        while size and (block := stream.read(min(size, 1 << 24))):
            blocks.append(block)
            size -= len(block)
    return b"".join(blocks)
