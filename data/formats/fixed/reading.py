"""Read a file in its fixed format."""

from __future__ import annotations

from pathlib import Path

from fedbus.data.compression import unpacked_name
from fedbus.data.errors import OtherFormatError, TableError, reading
from fedbus.data.formats.arff import arff_rows
from fedbus.data.formats.fixed.lines import read_lines
from fedbus.data.formats.fixed.records import items_in, read_items
from fedbus.data.formats.fixed.rows import FileRows, named_rows, rows_below_header, safe_text
from fedbus.data.formats.fixed.table_format import TableFormat
from fedbus.data.formats.fixed.typed_files import read_array_rows, read_parquet_rows, read_sheets
from fedbus.data.formats.table_files import read_content
from fedbus.data.tables.table import Table
from fedbus.data.wording import number_of


def read_fixed(path: Path, table_format: TableFormat) -> Table:
    """Return a table whose cells are texts, floats and truth values. It may have no rows.

    Its only note counts the lines that were left out.

    Raises:
        OtherFormatError: the file has another ending, header or layout.
        TableError: the file cannot be read at all.
    """
    if ending_of(path) != table_format.ending:
        raise OtherFormatError(f"{path} no longer has the ending {table_format.ending!r}")
    rows = _read_rows(path, table_format)
    table = Table(
        str(path),
        rows.columns,
        numbers=rows.numbers,
        nameless=rows.nameless,
        commas=table_format.separator == "," or table_format.kind == "ARFF",
        decimal=table_format.decimal,
        day_first=table_format.day_first,
    )
    if not rows.broken:
        return table
    line_count = number_of(len(rows.broken), "lines")
    return table.noting(
        f"{path.name}: left out {line_count} with no whole row, such as line {rows.broken[0]}; "
        "look for a line break within a cell, or a separator too many"
    )


def ending_of(path: Path) -> str:
    """Return the ending of a file's name, apart from that of its compression."""
    return unpacked_name(path).suffix.lower()


def read_fixed_text(path: Path, encoding: str) -> str:
    """Return the text of a file with line feeds as line ends. A damaged character becomes U+FFFD."""
    with reading(path, TableError, LookupError, UnicodeError, hint="save it as UTF-8"):
        text = read_content(path).decode(encoding, "replace")
    return safe_text(text.removeprefix("\ufeff").replace("\r\n", "\n").replace("\r", "\n"))


def _read_rows(path: Path, table_format: TableFormat) -> FileRows:
    source = str(path)
    match table_format.kind:
        case "Parquet":
            return read_parquet_rows(path)
        case "arrays":
            return read_array_rows(path)
        case "spreadsheet":
            sheet = table_format.sheet
            return rows_below_header(source, read_sheets(path, sheet)[sheet], table_format)
    text = read_fixed_text(path, table_format.encoding)
    if table_format.kind == "ARFF":
        return named_rows(*arff_rows(source, text))
    if table_format.layout:
        return read_items(source, items_in(source, text, table_format.layout, table_format.sheet), table_format)
    return read_lines(source, text, table_format)
