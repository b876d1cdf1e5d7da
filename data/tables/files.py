"""Find out whether a file has a table, and read it with the reader for its format."""

from __future__ import annotations

import zipfile
from pathlib import Path
from typing import Literal

from fedbus.data.array_files import array_format, read_arrays
from fedbus.data.chats import is_chat
from fedbus.data.encodings import decode
from fedbus.data.errors import TableError
from fedbus.data.tables.arrays import read_parquet
from fedbus.data.tables.csv_files import read_delimited
from fedbus.data.tables.dialect import is_table
from fedbus.data.tables.json_tables import read_json
from fedbus.data.tables.number_lists import unpack_lists
from fedbus.data.tables.spreadsheets import read_spreadsheet
from fedbus.data.tables.table import Table

_JSON = (".json", ".jsonl", ".ndjson")
ENDINGS = (".csv", ".tsv", ".tab", ".npz", ".parquet", ".pq", ".xlsx", ".xlsm", ".xlsb", ".xls", ".ods", *_JSON)
"""Endings of files that always are tables. Others, such as `.txt` and `.data`, are if their text clearly is one."""
_PEEK_BYTES = 1 << 16
"""Bytes that show whether a text file has a table. Later rows rarely differ."""
MAX_BYTES = 1 << 30
"""Maximum bytes of a text file with a table. Preparing a CSV file takes about 20 times as much memory, and a
JSON file about 10 times."""

_Format = Literal["arrays", "parquet", "spreadsheet", "text"]


def has_table(path: Path) -> bool:
    """Return whether a file is a table, by its ending or else by its content."""
    if path.suffix.lower() in ENDINGS:
        return True
    if not path.is_file():
        # Reading a pipe could block forever.
        return False
    try:
        if _format(path) != "text":
            return True
        with path.open("rb") as stream:
            start = stream.read(_PEEK_BYTES)
        # The last line may be incomplete. Characters of UTF-16 have two bytes.
        text = decode(start if len(start) < _PEEK_BYTES else start[: start.rfind(b"\n") & ~1]).text
    except (TableError, OSError, UnicodeError):
        return False
    return is_table(text) and not is_chat(text)


def read_table(path: Path, *, encoding: str | None = None, sheet: str | None = None) -> Table:
    """Read the table of a file. The content decides on the format, because some programs choose a wrong ending.

    Args:
        path: the file.
        encoding: encoding of a text file. By default, it is found out.
        sheet: name of the sheet of a spreadsheet. By default, the longest one is read.

    Raises TableError if the file cannot be read or has no table, and SourceMissingError if that needs a package that is
    not installed.
    """
    try:
        format_ = _format(path)
        if format_ == "text" and path.stat().st_size > MAX_BYTES:
            raise TableError(
                f"{path} has more than {MAX_BYTES >> 30} GiB",
                hint="save it as Parquet, or as several files in a folder",
            )
        content = path.read_bytes() if format_ == "text" else b""
    except OSError as error:
        raise TableError(f"cannot read {path}: {error.strerror}") from error
    match format_:
        case "arrays":
            return Table(str(path), read_arrays(path))
        case "parquet":
            return unpack_lists(read_parquet(path))
        case "spreadsheet":
            return unpack_lists(read_spreadsheet(path, sheet=sheet))
    try:
        text, note = decode(content, encoding)
    except (UnicodeError, LookupError) as error:
        raise TableError(f"cannot read {path}: {error}", hint="name its encoding, such as --encoding cp1250") from error
    if text.lstrip()[:1] == "<" and path.suffix.lower() in ENDINGS:
        raise TableError(f"{path} is a web page", hint="open it in a spreadsheet program, and save it as .xlsx or .csv")
    read = read_json if path.suffix.lower() in _JSON else read_delimited
    table = unpack_lists(read(str(path), text))
    return table.noting(f"{path.name} {note}") if note else table


def _format(path: Path) -> _Format:
    """Return the format of a file by its first bytes. Raise TableError for an archive without a table."""
    with path.open("rb") as stream:
        start = stream.read(8)
    if start.startswith(b"PAR1"):
        return "parquet"
    if start == b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1":
        return "spreadsheet"
    if array_format(path):
        return "arrays"
    if start.startswith(b"PK\x03\x04"):
        try:
            with zipfile.ZipFile(path) as archive:
                names = archive.namelist()
        except zipfile.BadZipFile as error:
            raise TableError(f"cannot read {path}: {error}", hint="download or save it again") from error
        if any(name.startswith("xl/") or name == "content.xml" for name in names):
            return "spreadsheet"
        raise TableError(f"{path} is an archive", hint="unpack it, and prepare the file or folder in it")
    return "text"
