"""Guess the format of a file, with the rules of the other readers. A person should check the result."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from fedbus.data.compression import unpacked_name
from fedbus.data.encodings import encoding_of
from fedbus.data.errors import NoPlainTableError, TableError, incomplete_table_error, reading
from fedbus.data.formats.delimited import SEPARATOR_LINE
from fedbus.data.formats.dialects import Dialect, find_dialect, first_rows
from fedbus.data.formats.fixed.reading import ending_of, read_fixed, read_fixed_text
from fedbus.data.formats.fixed.records import are_records, items_in, layout_of, usual_keys
from fedbus.data.formats.fixed.rows import plain_cell
from fedbus.data.formats.fixed.table_format import TableFormat
from fedbus.data.formats.fixed.typed_files import read_sheets
from fedbus.data.formats.layout import SAMPLE_ROWS, layout_of_cells
from fedbus.data.formats.leading_comments import without_comments
from fedbus.data.formats.names_files import with_names
from fedbus.data.formats.table_files import detect_format, has_table, read_content, text_format
from fedbus.data.tables.column_arrays import object_column
from fedbus.data.tables.notation import Notation, find_notation
from fedbus.data.tables.table import Table


def find_format(path: Path, without: Collection[str], usual: Notation | None = None) -> tuple[TableFormat, Table]:
    """Return the format of a file, and its table in that format.

    Args:
        without: columns that do not count for the decimal sign and the order of dates.
        usual: the notation of a similar file, which decides where the cells do not.

    Raises:
        NoPlainTableError: the path is a folder, or has prose, a sparse table, or data of SPSS, Stata or SAS.
        TableError: the file cannot be read, or its header or notation is unclear.
    """
    table_format = _find_structure(path)
    table = replace(read_fixed(path, table_format), decimal=None, day_first=None)
    if not len(table):
        raise incomplete_table_error(str(path), "rows below its header")
    notation = find_notation(table, [name for name in table.columns if name not in without], usual=usual)._asdict()
    return table_format.model_copy(update=notation), replace(table, **notation)


def _find_structure(path: Path) -> TableFormat:
    if not path.exists():
        raise TableError(f"{path} does not exist", hint="correct the path")
    if not path.is_file() or not has_table(path):
        raise _no_plain_table(path)
    ending = ending_of(path)
    with reading(path, TableError, OSError):
        file_format = detect_format(path)
    match file_format:
        case "parquet":
            return TableFormat(kind="Parquet", ending=ending)
        case "statistical":
            # One damaged character fails such a file, and programs derive its codes and types from all rows.
            hint = "export it as CSV, because in a file of SPSS, Stata or SAS, one row can change how others are read"
            raise NoPlainTableError(f"{path} has no fixed format", hint=hint)
        case "arrays":
            return TableFormat(kind="arrays", ending=ending)
        case "spreadsheet":
            sheets = read_sheets(path, None)
            sheet = max(sheets, key=lambda name: len(sheets[name]))
            return _with_header(TableFormat(kind="spreadsheet", ending=ending, sheet=sheet), path, sheets[sheet])
    with reading(path, TableError, UnicodeError, hint="save it as UTF-8"):
        encoding = encoding_of(read_content(path))
    text = read_fixed_text(path, encoding)
    match text_format(path, text):
        case "json":
            return _find_json(path, text, TableFormat(kind="JSON", ending=ending, encoding=encoding))
        case "arff":
            return TableFormat(kind="ARFF", ending=ending, encoding=encoding)
        case "delimited":
            return _find_delimited(path, text, TableFormat(kind="delimited", ending=ending, encoding=encoding))
    raise _no_plain_table(path)


def _no_plain_table(path: Path) -> NoPlainTableError:
    return NoPlainTableError(
        f"{path} is not a file with a plain table", hint="name a table, such as a CSV or an Excel file"
    )


def _find_json(path: Path, text: str, found: TableFormat) -> TableFormat:
    layout, key = layout_of(str(path), text)
    found = found.model_copy(update={"layout": layout, "sheet": key})
    items = items_in(str(path), text, layout, key)
    if are_records(items):
        return found.model_copy(update={"has_records": True, "names": usual_keys(items)})
    return _with_header(found, path, [item if isinstance(item, list) else [] for item in items])


def _find_delimited(path: Path, text: str, found: TableFormat) -> TableFormat:
    text, _ = without_comments(text)
    if separator_line := SEPARATOR_LINE.match(text):
        text = f"\n{text[separator_line.end() :]}"
    dialect = Dialect(separator_line[1]) if separator_line else find_dialect(text)
    found = _with_header(found.model_copy(update={"separator": dialect.separator}), path, first_rows(text, dialect))
    if found.header:
        return found
    numbered = Table(str(path), dict.fromkeys(found.names, object_column([])), numbered=True)
    return found.model_copy(update={"names": tuple(with_names(numbered, unpacked_name(path)).columns)})


def _with_header(found: TableFormat, path: Path, rows: Sequence[Sequence[Any]]) -> TableFormat:
    """Add the header to a format, or else the names of the columns and the number of rows above them."""
    layout = layout_of_cells([[*map(plain_cell, row)] for row in rows[:SAMPLE_ROWS]])
    if layout is None:
        raise incomplete_table_error(str(path))
    if layout.doubts:
        raise layout.doubts[0].as_error(str(path))
    if not layout.header:
        return found.model_copy(update={"names": layout.names, "skipped": layout.first})
    has_row_names = bool(layout.header[0]) and len(layout.names) > len(layout.header) and layout.names[0] == "column 1"
    return found.model_copy(update={"header": layout.header, "has_row_names": has_row_names})
