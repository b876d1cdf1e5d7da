"""Read tables from texts in which commas, semicolons, tabs, bars or blanks separate the cells.

`dialects.py` finds the separator, and `layout.py` the header. pandas then parses the rows, because it is fast. Python's
csv module reads them again only to check quotes, or to find the row of a mistake.

A `Dialect` is the separator, and whether quotes enclose cells. The separator `BLANKS` stands for any run of whitespace.
`rows_in` returns a `csv.reader` for a dialect, and `LINE` matches one line with its line break. Callers first pass the
text through `without_comments`, which removes the comment lines above the table.
"""

from __future__ import annotations

import csv
import io
import re
import warnings
from collections.abc import Iterator
from dataclasses import replace
from itertools import islice
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.data.errors import TableError, incomplete_table_error
from fedbus.data.formats.data_rows import tidy_table
from fedbus.data.formats.dialects import (
    BLANKS,
    LINE,
    Dialect,
    find_dialect,
    first_rows,
    rows_in,
)
from fedbus.data.formats.layout import find_layout
from fedbus.data.tables.table import Table
from fedbus.data.wording import quoted

_SEPARATOR_LINE = re.compile(r'"?sep=(.)"?[;,\t]*\n')
"""First line that names the separator for Excel."""
_JOINED_SEPARATORS = 6
"""Fewest separators in lines that count as joined rows. A short text can have one comma in each line by chance."""


def read_delimited(source: str, text: str) -> Table:
    """Return the columns of the table in a text. All cells are strings.

    `source` is the path of the file, for messages. Raises TableError if the text has no rows, a row with more cells
    than the others, or a quote that is not closed.
    """
    separator_line = _SEPARATOR_LINE.match(text)
    if separator_line:
        # Leave an empty line in its place, so that row numbers in messages still match the file.
        text = f"\n{text[separator_line.end() :]}"
    dialect = Dialect(separator_line[1]) if separator_line else find_dialect(text)
    doubts: tuple[str, ...] = ()
    if '"' in text:
        dialect, doubts = _check_quotes(source, text, dialect)
    layout = find_layout(first_rows(text, dialect))
    if layout is None:
        raise incomplete_table_error(source)
    layout = replace(layout, notes=(*layout.notes, *doubts))
    if separator_line:
        layout = replace(layout, notes=(f"row 1 names the separator {separator_line[1]!r}", *layout.notes))
    # `layout.first` is the index of the first row with data, below any titles and the header.
    body = _after_rows(text, dialect, layout.first)
    width = len(layout.names)
    columns = _parse(body, dialect, width)
    if columns is None:
        # Some rows have surplus cells. These are harmless if they are empty.
        widest = _check_widths(source, text, dialect, width)
        columns = _parse(body, dialect, widest)
    if columns is None:
        # pandas and the csv module divide the rows differently if a quote is stray.
        raise TableError(f"{source} has quotes that make its rows unclear", hint='delete each stray quote (")')
    return tidy_table(source, columns[:width], layout, commas=dialect.separator == ",")


def _parse(text: str, dialect: Dialect, width: int) -> list[NDArray[Any]] | None:
    """Return the first `width` columns of a text without a header, or None if a row has more cells."""
    import pandas

    with warnings.catch_warnings():
        # pandas drops surplus cells with no more than a warning.
        warnings.simplefilter("error", pandas.errors.ParserWarning)
        try:
            frame = pandas.read_csv(
                io.BytesIO(text.encode("utf-8", "surrogatepass")),
                sep=r"\s+" if dialect.separator == BLANKS else dialect.separator,
                quoting=dialect.quoting,
                header=None,
                names=range(width),
                index_col=False,
                dtype=str,
                na_filter=False,
                skip_blank_lines=False,
            )
        except pandas.errors.EmptyDataError:
            return [np.empty(0, object)] * width
        except (pandas.errors.ParserError, pandas.errors.ParserWarning):
            return None
    return [frame[column].to_numpy(object) for column in range(width)]


def _check_quotes(source: str, text: str, dialect: Dialect) -> tuple[Dialect, tuple[str, ...]]:
    """Return the dialect, and a warning on the first pair of quotes that seems to join rows.

    A quote that is not closed would join all rows up to the next quote, and raises TableError. Tab-separated files
    often use quotes as ordinary characters, so they get a dialect without quoting instead.
    """
    reader = rows_in(text, dialect, strict=True)
    doubts: tuple[str, ...] = ()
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
        if reader.line_num > first_line and not doubts and _joins_rows(row, dialect.separator):
            doubts = (
                f"warning: lines {first_line} to {reader.line_num} look like rows, but two quotes join them into "
                'one; if they are rows, delete the quote (") in the first and in the last line',
            )

    # A quote is not closed.
    if dialect.separator == "\t":
        return Dialect("\t", quoted=False), ()
    raise TableError(
        f"{source}, row {row_number}: a cell begins with a quote that is not closed",
        hint='delete the quote ("), or add one at the end of the cell',
    )


def _joins_rows(row: list[str], separator: str) -> bool:
    """Return whether each line of a row has as many separators as a whole row."""
    counts = [line.count(separator) for line in separator.join(row).split("\n") if line]
    return sum(counts) >= _JOINED_SEPARATORS and {*counts} == {len(row) - 1}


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


def _after_rows(text: str, dialect: Dialect, count: int) -> str:
    """Return the text after its first `count` rows. A row may have several lines."""
    position = 0

    def lines() -> Iterator[str]:
        nonlocal position
        for line in LINE.finditer(text):
            position = line.end()
            yield line[0]

    # The reader takes only the lines that it needs, so `position` ends up behind the last of these rows.
    for _ in islice(csv.reader(lines(), delimiter=dialect.separator, quoting=dialect.quoting), count):
        pass
    return text[position:]
