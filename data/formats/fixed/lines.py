"""Read delimited text with one row in each line.

CSV lets a quoted cell span lines. But then a stray quote in one row swallows the next rows, and no reader can tell that
from a note with line breaks. So here a quote ends with its line, and an incomplete row is left out.
"""

from __future__ import annotations

import csv
from collections.abc import Iterator

from fedbus.data.formats.delimited_cells import Body, parse_texts
from fedbus.data.formats.dialects import BLANKS, Dialect, rows_in
from fedbus.data.formats.fixed.rows import FileRows, without_repeated_header
from fedbus.data.formats.fixed.table_format import TableFormat, header_cells, missing_header

_COMMENT_SIGNS = ("#", "%")
"""numpy writes the header of a table with blanks as a comment."""


def read_lines(source: str, text: str, table_format: TableFormat) -> FileRows:
    """Return the rows below the header. Raise OtherFormatError if the text lacks it."""
    dialect = Dialect(table_format.separator or ",")
    # ``rows_in`` also lets the csv module accept cells as long as this text.
    reader = rows_in(text, dialect)
    names = table_format.names
    nameless = frozenset[str]()
    above = table_format.skipped
    header: list[str] = []
    if table_format.header:
        header = _header(source, reader, table_format)
        names, nameless = table_format.names_in(header)
        above = reader.line_num
    width = len(names)

    # Write each row in a form that pandas cannot mistake.
    tidy_dialect = Dialect("\t") if dialect.separator == BLANKS else dialect
    tidy_lines = {}
    broken = []
    for number, line in enumerate(text.split("\n")[above:], above + 1):
        # pandas removes this mark from the first line only.
        line = line.lstrip("\ufeff")
        if not line.replace(dialect.separator, "").replace('"', "").strip():
            continue
        if dialect == tidy_dialect and '"' not in line and line.count(dialect.separator) == width - 1:
            tidy_lines[number] = line
        elif cells := _cells(line, dialect, width):
            tidy_lines[number] = tidy_dialect.separator.join(map(_quoted, cells))
        else:
            broken.append(number)
    columns = parse_texts(Body("\n".join(tidy_lines.values()), 0, tidy_dialect, width))
    rows = FileRows(dict(zip(names, columns, strict=True)), nameless, [*tidy_lines], broken)
    return without_repeated_header(rows, header_cells(header), table_format) if header else rows


def _header(source: str, rows: Iterator[list[str]], table_format: TableFormat) -> list[str]:
    for row in rows:
        if table_format.is_header(row):
            is_comment = table_format.separator == BLANKS and row[0] in _COMMENT_SIGNS
            return row[1:] if is_comment and row[0] not in table_format.header else row
    raise missing_header(source, table_format)


def _cells(line: str, dialect: Dialect, width: int) -> list[str] | None:
    """Return the `width` cells of a line, or None if it is not a whole row."""
    if dialect.separator == BLANKS:
        line = " ".join(line.split())
    cells = next(csv.reader([line], delimiter=dialect.separator))
    has_open_quote = line.count('"') % 2 == 1
    if len(cells) < width and has_open_quote:
        # The quote is an ordinary character, or else the line is a piece of a row.
        cells = line.split(dialect.separator)
    if len(cells) >= width:
        return None if any(map(str.strip, cells[width:])) else cells[:width]
    # Some programs omit the empty cells at the end of a row.
    is_shortened = 2 * len(cells) > width and not has_open_quote
    return cells + [""] * (width - len(cells)) if is_shortened else None


def _quoted(cell: str) -> str:
    return '"' + cell.replace('"', '""') + '"'
