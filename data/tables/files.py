"""Find out whether a file has a table, and read it with the reader for its format."""

from __future__ import annotations

import zipfile
from pathlib import Path
from typing import Literal

from fedbus.data.array_files import array_format, read_arrays
from fedbus.data.errors import TableError
from fedbus.data.tables.arrays import read_parquet
from fedbus.data.tables.number_lists import unpack_lists
from fedbus.data.tables.spreadsheets import read_spreadsheet
from fedbus.data.tables.table import Table
from fedbus.data.tables.text_tables import MAX_BYTES, TEXT_ENDINGS, read_text_table, verdict_on

__all__ = ["ENDINGS", "MAX_BYTES", "has_table", "read_table"]

ENDINGS = (*TEXT_ENDINGS, ".npz", ".parquet", ".pq", ".xlsx", ".xlsm", ".xlsb", ".xls", ".ods")
"""Endings of files that always are tables. Others, such as `.txt` and `.data`, are if their text clearly is one."""

_Format = Literal["arrays", "parquet", "spreadsheet", "text"]


def has_table(path: Path) -> bool:
    """Return whether a file is a table, by its ending or else by its content."""
    if path.suffix.lower() in ENDINGS:
        return True
    if not path.is_file():
        # Reading a pipe could block forever.
        return False
    try:
        return _format(path) != "text" or verdict_on(path) == "table"
    except (TableError, OSError):
        return False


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
    except OSError as error:
        raise TableError(f"cannot read {path}: {error.strerror}") from error
    match format_:
        case "arrays":
            return Table(str(path), read_arrays(path))
        case "parquet":
            return unpack_lists(read_parquet(path))
        case "spreadsheet":
            return unpack_lists(read_spreadsheet(path, sheet=sheet))
    return unpack_lists(read_text_table(path, encoding=encoding))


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
