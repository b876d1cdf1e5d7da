"""Read tables from texts in which commas, semicolons, tabs, bars or blanks separate the cells.

`delimited_cells.py` parses the rows. Python's csv module reads them again only if a quote spans lines, or to find the
row of a mistake.

Callers first pass the text through `without_comments`.
"""

from __future__ import annotations

import csv
import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from itertools import islice

from fedbus.data.errors import QuestionError, TableError, incomplete_table_error
from fedbus.data.formats.data_rows import tidy_table
from fedbus.data.formats.delimited_cells import (
    Body,
    Columns,
    NumberColumns,
    UnevenRowsError,
    has_plain_numbers,
    parse_texts,
    parse_typed,
)
from fedbus.data.formats.dialects import LINE, Dialect, find_dialect, first_rows, rows_in
from fedbus.data.formats.layout import TableLayout, find_layout
from fedbus.data.tables.notation import Decimal, find_notation
from fedbus.data.tables.table import Doubt, Table, distinct_cells
from fedbus.data.wording import quoted

SEPARATOR_LINE = re.compile(r'"?sep=(.)"?[;,\t]*\n')
"""First line that names the separator for Excel."""
_JOINED_SEPARATORS = 6
"""Fewest separators in lines that count as joined rows. A short text can have one comma in each line by chance."""
_UNEVEN_SHARE = 0.1
"""Share of joined rows that may lack cells, or have too many."""
_FIRST_ROWS = 2_000
"""Rows that show which columns of a longer table have numbers."""


def read_delimited(source: str, text: str, *, typed: bool = False) -> Table:
    """Return the columns of the table in a text.

    Cells are strings. With `typed`, a long table's columns of plain numbers are float64, which settles `Table.decimal`.

    Raises TableError if the text has no rows, a row with more cells than the others, or a quote that is not closed.
    """
    separator_line = SEPARATOR_LINE.match(text)
    if separator_line:
        # Leave an empty line in its place, so that row numbers in messages still match the file.
        text = f"\n{text[separator_line.end() :]}"
    dialect = Dialect(separator_line[1]) if separator_line else find_dialect(text)
    table = (typed and _read_long_table(source, text, dialect)) or _read_any_table(source, text, dialect)
    if separator_line:
        return replace(table, notes=(f"row 1 names the separator {separator_line[1]!r}", *table.notes))
    return table


def _read_any_table(source: str, text: str, dialect: Dialect) -> Table:
    doubts: tuple[Doubt, ...] = ()
    if '"' in text:
        dialect, doubts = _check_quotes(source, text, dialect)
    layout = find_layout(first_rows(text, dialect))
    if layout is None:
        raise incomplete_table_error(source)
    layout = replace(layout, doubts=(*layout.doubts, *doubts))
    body = _body(text, dialect, layout)
    try:
        columns = _parse_evenly(source, body)
    except UnevenRowsError:
        # pandas and the csv module divide the rows differently if a quote is stray.
        hint = 'delete each stray quote (")'
        raise TableError(f"{source} has quotes that make its rows unclear", hint=hint) from None
    return tidy_table(source, columns, layout, commas=dialect.separator == ",")


def _parse_evenly(source: str, body: Body) -> Columns:
    with suppress(UnevenRowsError):
        return parse_texts(body)
    # Some rows have surplus cells. These are harmless if they are empty.
    widest = _check_widths(source, body.text, body.dialect, body.width)
    return parse_texts(body._replace(width=widest))[: body.width]


def _read_long_table(source: str, text: str, dialect: Dialect) -> Table | None:
    """Return a table with typed numbers, or None if it is short or irregular, or if its decimal sign is in doubt."""
    lines = text.count("\n") + (not text.endswith("\n"))
    layout = find_layout(first_rows(text, dialect)) if lines > _FIRST_ROWS else None
    if layout is None:
        return None
    body = _body(text, dialect, layout)
    commas = dialect.separator == ","
    try:
        first = Table(source, dict(zip(layout.names, parse_texts(body, _FIRST_ROWS), strict=True)), commas=commas)
        decimal = _decimal_of(first)
        are_numbers = [has_plain_numbers(distinct_cells(cells), decimal) for cells in first.columns.values()]
        indices = tuple(index for index, is_number in enumerate(are_numbers) if is_number)
        columns = parse_typed(body, NumberColumns(indices, decimal))
        if layout.first + len(columns[0]) != lines:
            # Some quotes span lines.
            checked, doubts = _check_quotes(source, text, dialect)
            if checked != dialect:
                return None
            layout = replace(layout, doubts=(*layout.doubts, *doubts))
        table = tidy_table(source, columns, layout, commas=commas)
        return _with_decimal(table, first, decimal)
    except UnevenRowsError, QuestionError:
        return None


def _with_decimal(table: Table, first: Table, decimal: Decimal) -> Table | None:
    """Return the table with the decimal sign of its `first` rows, or None if later text shows another one."""
    typed = {name: first.columns[name] for name, cells in table.columns.items() if cells.dtype != object}
    as_texts = table.with_columns({**table.columns, **typed})
    if _decimal_of(as_texts) != decimal:
        return None
    # This keeps the distinct cells that were just found.
    return replace(as_texts.with_columns(table.columns), decimal=decimal)


def _decimal_of(table: Table) -> Decimal:
    return find_notation(table, table.columns, day_first=False).decimal


def _check_quotes(source: str, text: str, dialect: Dialect) -> tuple[Dialect, tuple[Doubt, ...]]:
    """Return the dialect, and a doubt about the first pair of quotes that seems to join rows.

    A quote that is not closed would join all rows up to the next quote, and raises TableError. Tab-separated files
    often use quotes as ordinary characters, so they get a dialect without quoting instead.
    """
    reader = rows_in(text, dialect, strict=True)
    doubts: tuple[Doubt, ...] = ()
    width = 0
    row_number = 0
    while True:
        row_number += 1
        first_line = reader.line_num + 1
        try:
            row = next(reader)
        except StopIteration:
            return dialect, doubts
        except csv.Error as error:
            # A quote that closes within its line is harmless: `"5" pipe"`.
            if reader.line_num == first_line and "unexpected end" not in str(error):
                continue
            break
        if reader.line_num == first_line:
            width = len(row) or width
        elif not doubts and _joins_rows(row, dialect.separator, width or len(row)):
            message = f"lines {first_line} to {reader.line_num} look like rows, but two quotes join them into one"
            doubts = (Doubt(message, 'if they are rows, delete the quote (") in the first and in the last line'),)

    # A quote is not closed.
    if dialect.separator == "\t":
        return Dialect("\t", quoted=False), ()
    raise TableError(
        f"{source}, row {row_number}: a cell begins with a quote that is not closed",
        hint='delete the quote ("), or add one at the end of the cell',
    )


def _joins_rows(row: list[str], separator: str, width: int) -> bool:
    """Return whether the lines of a row have as many separators as whole rows of `width` cells."""
    counts = [line.count(separator) for line in separator.join(row).split("\n") if line]
    if len(counts) < 2 or len(counts) * (width - 1) < _JOINED_SEPARATORS:
        return False
    if width <= 2:
        # Most lines of a poem have one comma too.
        return {*counts} == {width - 1}
    # The first and the last line may have further separators, in the text beside the quote.
    first, *inner, last = counts
    uneven = sum(count != width - 1 for count in inner)
    return min(first, last) >= width - 1 and width - 1 in counts and uneven <= _UNEVEN_SHARE * len(inner)


def _check_widths(source: str, text: str, dialect: Dialect, width: int) -> int:
    """Return the largest number of cells in a row. Raise TableError if a cell beyond `width` is not empty."""
    widest = width
    for number, row in enumerate(rows_in(text, dialect), 1):
        widest = max(widest, len(row))
        if any(map(str.strip, row[width:])):
            raise TableError(
                f"{source}, row {number}: {len(row)} fields, the header has {width}; the last one is {quoted(row[-1])}",
                hint=f"correct the row; put fields that contain {dialect.separator!r} in double quotes",
            )
    return widest


def _body(text: str, dialect: Dialect, layout: TableLayout) -> Body:
    """Return the rows below any titles and the header. Each of those may have several lines."""
    position = 0

    def lines() -> Iterator[str]:
        nonlocal position
        for line in LINE.finditer(text):
            position = line.end()
            yield line[0]

    # The reader takes only the lines that it needs, so `position` ends up behind the last of these rows.
    for _ in islice(csv.reader(lines(), delimiter=dialect.separator, quoting=dialect.quoting), layout.first):
        pass
    return Body(text, position, dialect, len(layout.names))
