"""Collect the rows of a file with typed cells, and give each cell one of a few plain types, whatever its neighbours."""

from __future__ import annotations

import math
import re
import sys
from collections.abc import Iterable, Sequence
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.data.formats.fixed.table_format import TableFormat, header_cells, missing_header
from fedbus.data.tables.column_arrays import object_column
from fedbus.data.tables.marks import is_index

_SURROGATE = re.compile("[\ud800-\udfff]")
_SEVERAL_VALUES = "(several values)"


class FileRows(NamedTuple):
    """The rows of a file.

    Attributes:
        columns: arrays of objects by name.
        numbers: the number of each row in the file.
        broken: the numbers of the lines that are not whole rows, and were left out.
    """

    columns: dict[str, NDArray[Any]]
    nameless: frozenset[str]
    numbers: Sequence[int]
    broken: Sequence[int] = ()


def safe_text(text: str) -> str:
    """Remove NUL, at which pandas would end the text, and replace halves of surrogate pairs, which it cannot write."""
    text = text.replace("\0", "")
    return text if text.isascii() else _SURROGATE.sub("\ufffd", text)


def plain_cell(cell: Any) -> str | float | bool:
    """Return a cell as a text, a float or a truth value. A missing value is the empty text."""
    match cell:
        case str():
            return safe_text(cell)
        case float():
            return "" if math.isnan(cell) else cell
        case bool():
            return cell
        case int():
            return float(cell) if abs(cell) <= sys.float_info.max else math.inf
        case None:
            return ""
        case bytes():
            return safe_text(cell.decode("utf-8", "replace"))
        case list() | dict() | tuple():
            return _SEVERAL_VALUES
    # Dates and times are written as in a CSV file.
    return safe_text(str(cell)).removesuffix(" 00:00:00")


def named_rows(names: Sequence[str], rows: Iterable[tuple[int, Sequence[Any] | None]]) -> FileRows:
    """Return numbered rows without the empty ones. Absent cells are missing values, and surplus ones are ignored.

    None stands for a line that is not a row.
    """
    kept = {}
    broken = []
    for number, row in rows:
        if row is None:
            broken.append(number)
            continue
        cells = [*map(plain_cell, row[: len(names)])]
        if any(not isinstance(cell, str) or cell.strip() for cell in cells):
            kept[number] = cells + [""] * (len(names) - len(cells))
    columns = {name: object_column([cells[index] for cells in kept.values()]) for index, name in enumerate(names)}
    return FileRows(columns, frozenset(filter(is_index, names)), [*kept], broken)


def rows_below_header(source: str, rows: Sequence[Any], table_format: TableFormat) -> FileRows:
    """Return the table in a grid of cells, such as a sheet. Only items that are lists count as rows."""
    numbered = [(number, row if isinstance(row, list) else None) for number, row in enumerate(rows, 1)]
    if not table_format.header:
        return named_rows(table_format.names, numbered[table_format.skipped :])
    for number, row in numbered:
        if row and table_format.is_header([*map(plain_cell, row)]):
            header = [*map(plain_cell, row)]
            names, nameless = table_format.names_in(header)
            found = named_rows(names, numbered[number:])._replace(nameless=nameless)
            return without_repeated_header(found, header_cells(header), table_format)
    raise missing_header(source, table_format)


def without_repeated_header(rows: FileRows, header: Sequence[str], table_format: TableFormat) -> FileRows:
    """Remove the rows that equal the header, as they do where files were joined."""
    if table_format.has_row_names:
        return rows
    is_header = np.ones(len(rows.numbers), bool)
    for column, name in zip(rows.columns.values(), header, strict=False):
        is_header[is_header] = [cell == name for cell in header_cells(column[is_header].tolist())]
    if not is_header.any():
        return rows
    columns = {name: column[~is_header] for name, column in rows.columns.items()}
    return rows._replace(columns=columns, numbers=np.array(rows.numbers)[~is_header].tolist())
