"""Recognise the format of a table's file, which may be compressed, and pass it to the reader for this format."""

from __future__ import annotations

import re
import zipfile
from pathlib import Path
from typing import Literal

from fedbus.data.compression import READ_ERRORS, read_unpacked, unpacked_name
from fedbus.data.encodings import ENCODING_HINT, decode, preview, read_beginning
from fedbus.data.errors import TableError, reading
from fedbus.data.formats.arff import is_arff, read_arff
from fedbus.data.formats.arrays import array_format, read_arrays
from fedbus.data.formats.chats import is_chat
from fedbus.data.formats.delimited import read_delimited
from fedbus.data.formats.json_tables import read_json
from fedbus.data.formats.leading_comments import without_comments
from fedbus.data.formats.libsvm import is_libsvm, read_libsvm
from fedbus.data.formats.names_files import with_names
from fedbus.data.formats.number_lists import unpack_lists
from fedbus.data.formats.statistical.kinds import statistical_kind
from fedbus.data.formats.statistical.reading import read_statistical
from fedbus.data.formats.typed_tables import read_parquet, read_spreadsheet
from fedbus.data.formats.verdicts import LABELLED_LINE, Verdict, begins_with_labels, judge
from fedbus.data.tables.column_arrays import as_column
from fedbus.data.tables.table import Table

_FileFormat = Literal["arrays", "parquet", "spreadsheet", "statistical", "text"]
_TextFormat = Literal["json", "arff", "fasttext", "libsvm", "labelled", "delimited"]
_JSON_ENDINGS = (".json", ".jsonl", ".ndjson")
_TEXT_ENDINGS = (".csv", ".tsv", ".tab", ".arff", *_JSON_ENDINGS)
"""Endings of text files that always are tables."""
TABLE_ENDINGS = (*_TEXT_ENDINGS, ".npz", ".parquet", ".pq", ".xlsx", ".xlsm", ".xlsb", ".xls", ".ods")
"""Endings of files that always are tables. For other endings, such as `.txt` and `.data`, the content decides."""
MAX_BYTES = 1 << 30
"""Maximum bytes of a text file with a table. Preparing a CSV file takes about 20 times as much memory, and a
JSON file about 10 times."""
_PEEK_BYTES = 1 << 17
"""Bytes that show whether a text file has a table. Later rows rarely differ."""
_RECORDS = re.compile(r'\s*(?:\[\s*)?\{\s*"')
"""The beginning of a JSON object, or of a list of objects."""
_FASTTEXT = re.compile(r"__label__(?P<label>\S+)\s+(?!\s|__label__)(?P<text>.*)")
"""A line in the format of fastText with exactly one label, such as `__label__spam Win a prize`."""
_HTML_START = re.compile(r"\s*<[!?]?[A-Za-z-]+[\s>]")
_XLS_START = b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1"
_ZIP_START = b"PK\x03\x04"


def has_table(path: Path) -> bool:
    """Return whether a file is a table, by its ending or else by its content."""
    if path.suffix.lower() in TABLE_ENDINGS:
        return True
    if not path.is_file():
        # Reading a pipe could block forever.
        return False
    try:
        return detect_format(path) != "text" or verdict_on(path) == "table"
    except TableError, OSError:
        return False


def read_table(path: Path, *, encoding: str | None = None, sheet: str | None = None, typed: bool = False) -> Table:
    """Read the table of a file. The content decides on the format, because some programs choose a wrong ending.

    Args:
        path: the file.
        encoding: encoding of the file's texts. By default, it is found out.
        sheet: name of the sheet of a spreadsheet. By default, the longest one is read.
        typed: whether the plain numbers of a long CSV file are parsed at once, with the decimal sign that it shows.

    Raises TableError if the file cannot be read or has no table, and SourceMissingError if that needs a package that is
    not installed.
    """
    try:
        format_ = detect_format(path)
    except OSError as error:
        raise TableError(f"cannot read {path}: {error.strerror}") from error
    match format_:
        case "arrays":
            return Table(str(path), read_arrays(path))
        case "parquet":
            return unpack_lists(read_parquet(path))
        case "spreadsheet":
            return unpack_lists(read_spreadsheet(path, sheet=sheet))
        case "statistical":
            return read_statistical(path, encoding=encoding)
    return unpack_lists(_read_text_table(path, encoding, typed=typed))


def detect_format(path: Path) -> _FileFormat:
    """Return the format of a file by its first bytes. Raise TableError for an archive without a table."""
    start = read_beginning(path)
    if start.startswith(b"PAR1"):
        return "parquet"
    if start.startswith(_XLS_START):
        return "spreadsheet"
    if statistical_kind(path):
        return "statistical"
    if array_format(path):
        return "arrays"
    if start.startswith(_ZIP_START):
        hint = "download or save it again"
        with reading(path, TableError, zipfile.BadZipFile, hint=hint), zipfile.ZipFile(path) as archive:
            names = archive.namelist()
        # Excel has the first of these entries, and OpenDocument the second.
        if any(name.startswith("xl/") or name == "content.xml" for name in names):
            return "spreadsheet"
        raise TableError(f"{path} is an archive", hint="unpack it, and prepare the file or folder in it")
    return "text"


def verdict_on(path: Path) -> Verdict:
    """Judge a text file by its ending or its beginning: "table", "text" for prose or unreadable files, or "unclear"."""
    if unpacked_name(path).suffix.lower() in _TEXT_ENDINGS:
        return "table"
    try:
        start = read_unpacked(path, _PEEK_BYTES)
    except READ_ERRORS:
        return "text"
    text = preview(start)
    if len(start) == _PEEK_BYTES:
        # The last line may be incomplete.
        text = text.rsplit("\n", 1)[0]
    if is_arff(text) or _RECORDS.match(text) or _FASTTEXT.match(text):
        return "table"
    text, _ = without_comments(text)
    if is_libsvm(text):
        return "table"
    # The dated lines of an exported chat could pass for the rows of a table.
    return "text" if is_chat(text) else judge(text)


def read_content(path: Path) -> bytes:
    """Return the unpacked bytes of a text file. Raise TableError if it cannot be read, or is too large."""
    try:
        content = read_unpacked(path, MAX_BYTES + 1) if path.stat().st_size <= MAX_BYTES else None
    except READ_ERRORS as error:
        raise TableError(f"cannot read {path}: {getattr(error, 'strerror', None) or error}") from error
    if content is None or len(content) > MAX_BYTES:
        raise TableError(
            f"{path} has more than {MAX_BYTES >> 30} GiB", hint="save it as Parquet, or as several files in a folder"
        )
    return content


def _read_text_table(path: Path, encoding: str | None, *, typed: bool) -> Table:
    """Read the table of a text file. Raise TableError if the file cannot be read, is too large or has no table."""
    with reading(path, TableError, UnicodeError, LookupError, hint=ENCODING_HINT):
        text, note = decode(read_content(path), encoding)
    table = _table_of_text(path, text, typed=typed)
    return table.noting(f"{path.name} {note}") if note else table


def text_format(path: Path, text: str) -> _TextFormat:
    """Return the format of a file's text. Those with a clear mark are tried first. Raise TableError for a web page."""
    ending = unpacked_name(path).suffix.lower()
    has_table_ending = ending in _TEXT_ENDINGS
    if _HTML_START.match(text) and (has_table_ending or "</" in text):
        raise TableError(f"{path} is a web page", hint="open it in a spreadsheet program, and save it as .xlsx or .csv")
    if ending in _JSON_ENDINGS or _RECORDS.match(text):
        return "json"
    if is_arff(text):
        return "arff"
    if _FASTTEXT.match(text):
        return "fasttext"
    text, _ = without_comments(text)
    if is_libsvm(text):
        return "libsvm"
    return "labelled" if not has_table_ending and begins_with_labels(text) else "delimited"


def _table_of_text(path: Path, text: str, *, typed: bool) -> Table:
    source = str(path)
    format_ = text_format(path, text)
    match format_:
        case "json":
            return read_json(source, text)
        case "arff":
            return read_arff(source, text)
        case "fasttext":
            return _read_labelled(source, text, _FASTTEXT)
    text, notes = without_comments(text)
    if format_ == "libsvm":
        table = read_libsvm(source, text)
    elif format_ == "labelled":
        table = _read_labelled(source, text, LABELLED_LINE)
    else:
        table = with_names(read_delimited(source, text, typed=typed), unpacked_name(path))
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
