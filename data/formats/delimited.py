"""Read tables from texts in which commas, semicolons, tabs, bars or blanks separate the cells.

The separator is detected. `judge` distinguishes such a text from prose.
"""

from __future__ import annotations

import csv
import io
import re
import warnings
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from itertools import islice
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal, NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.data.encodings import read_short_text
from fedbus.data.errors import TableError, incomplete_table_error
from fedbus.data.formats.layout import SAMPLE_ROWS, find_layout, tidy_table
from fedbus.data.tables.marks import is_gap, is_value
from fedbus.data.tables.table import Table
from fedbus.data.wording import count_of, quoted

_SEPARATOR_LINE = re.compile(r'"?sep=(.)"?[;,\t]*\n')
"""First line that names the separator for Excel."""
_BLANKS = " "
"""Separator of tables whose columns are aligned with any number of blanks and tabs."""
_SEPARATORS = "\t;|,"
"""Separators, the rarest in ordinary text first. Of two that fit equally, the first is chosen."""
_LINE = re.compile(r"[^\n]*\n|[^\n]+")
"""One line. `str.splitlines` would also split at other characters, which may be part of a cell."""
_COMMENT = re.compile(r"#|%|//|\||```")
LABELLED_LINE = re.compile(r"(?P<label>[A-Za-z][\w-]*[:_]\w+|[a-z]+|[-+]?\d+) +(?P<text>\S.*)")
"""A line such as `DESC:manner How …`, `spam Win …` or `1 Good …`. Speakers have a capital or end with a colon."""
_REGULAR_SHARE = 0.8
"""Smallest share of lines with the same number of cells in a text that may be a table."""
_JOINED_SEPARATORS = 6
"""Fewest separators in lines that count as joined rows. A short text can have one comma in each line by chance."""
_PEEKED_LENGTH = 50_000
"""Characters in which numbers and labels are looked for."""
Verdict = Literal["table", "unclear", "text"]
_NAMES_BYTES = 1 << 22
"""Maximum size of a file of names. Larger files are something else, and are ignored."""
_ENTRY = re.compile(r"(?P<name>[^:]+):(?P<values>.+)")


def read_delimited(source: str, text: str) -> Table:
    """Return the columns of the table in a text. All cells are strings.

    `source` is the path of the file, for messages. Raises TableError if the text has no rows, a row with more cells
    than the others, or a quote that is not closed.
    """
    named = _SEPARATOR_LINE.match(text)
    if named:
        # An empty line keeps the numbers of the rows.
        text = f"\n{text[named.end() :]}"
    dialect = _Dialect(named[1]) if named else _find_dialect(text)
    dialect, doubts = _check_quotes(source, text, dialect) if '"' in text else (dialect, ())
    layout = find_layout(_sample(text, dialect))
    if layout is None:
        raise incomplete_table_error(source)
    layout = replace(layout, notes=(*layout.notes, *doubts))
    if named:
        layout = replace(layout, notes=(f"row 1 names the separator {named[1]!r}", *layout.notes))
    body, width = _after_rows(text, dialect, layout.first), len(layout.names)
    columns = _parse(body, dialect, width)
    if columns is None:
        widest = _check_widths(source, text, dialect, width)
        columns = _parse(body, dialect, widest) or []
    return tidy_table(source, columns[:width], layout, commas=dialect.separator == ",")


def _parse(text: str, dialect: _Dialect, width: int) -> list[NDArray[Any]] | None:
    """Return the first `width` columns of a text without a header, or None if a row has more cells."""
    import pandas

    with warnings.catch_warnings():
        # pandas drops surplus cells with no more than a warning.
        warnings.simplefilter("error", pandas.errors.ParserWarning)
        try:
            frame = pandas.read_csv(
                io.BytesIO(text.encode("utf-8", "surrogatepass")),
                sep=r"\s+" if dialect.separator == _BLANKS else dialect.separator,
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


def _check_quotes(source: str, text: str, dialect: _Dialect) -> tuple[_Dialect, tuple[str, ...]]:
    """Return the dialect, and a warning on the first pair of quotes that seems to join rows.

    The dialect has no quotes if tabs separate the cells and quotes are ordinary characters.
    Raises TableError for a quote that is not closed, because it would join all rows up to the next quote.
    """
    reader = _rows_in(text, dialect, strict=True)
    number, line = 0, 0
    doubts: tuple[str, ...] = ()
    while True:
        number, line = number + 1, reader.line_num
        try:
            row = next(reader)
        except StopIteration:
            return dialect, doubts
        except csv.Error as error:
            # A quote that closes within its line is harmless: `"5" pipe"`.
            if reader.line_num == line + 1 and "unexpected end" not in str(error):
                continue
        else:
            if reader.line_num > line + 1 and not doubts and _joins_rows(row, dialect.separator):
                doubts = (
                    f"warning: lines {line + 1} to {reader.line_num} look like rows, but two quotes join them into "
                    'one; if they are rows, delete the quote (") in the first and in the last line',
                )
            continue
        if dialect.separator == "\t":
            return _Dialect("\t", quoted=False), ()
        raise TableError(
            f"{source}, row {number}: a cell begins with a quote that is not closed",
            hint='delete the quote ("), or add one at the end of the cell',
        )


def _joins_rows(row: list[str], separator: str) -> bool:
    """Return whether each line of a row has as many separators as a whole row."""
    counts = [line.count(separator) for line in separator.join(row).split("\n") if line]
    return sum(counts) >= _JOINED_SEPARATORS and {*counts} == {len(row) - 1}


def _check_widths(source: str, text: str, dialect: _Dialect, width: int) -> int:
    """Return the largest number of cells in a row. Raise TableError if a cell beyond `width` is not empty."""
    widest = width
    for number, row in enumerate(_rows_in(text, dialect), 1):
        widest = max(widest, len(row))
        if any(map(str.strip, row[width:])):
            raise TableError(
                f"{source}, row {number}: {len(row)} fields, the header has {width}; the last one is {quoted(row[-1])}",
                hint=f"correct the row; put fields that contain {dialect.separator!r} in double quotes",
            )
    return widest


if TYPE_CHECKING:
    from _csv import Reader


class _Dialect(NamedTuple):
    """The separator of the cells, and whether a cell in double quotes may contain it."""

    separator: str
    quoted: bool = True

    @property
    def quoting(self) -> Literal[0, 3]:
        """The setting of Python's csv module and of pandas."""
        return csv.QUOTE_MINIMAL if self.quoted else csv.QUOTE_NONE


def _rows_in(text: str, dialect: _Dialect, *, strict: bool = False) -> Reader:
    """Yield the rows of a text. Empty lines are empty rows.

    With `strict`, raise csv.Error for a quote that is not closed, or that closes within a cell.
    """
    # A cell may have the text of a whole book, which exceeds Python's default limit.
    csv.field_size_limit(max(len(text), csv.field_size_limit()))
    lines = (line[0] for line in _LINE.finditer(text))
    if dialect.separator == _BLANKS:
        lines = (" ".join(line.split()) for line in lines)
    return csv.reader(lines, delimiter=dialect.separator, quoting=dialect.quoting, strict=strict)


def _after_rows(text: str, dialect: _Dialect, count: int) -> str:
    """Return the text after its first `count` rows. A row may have several lines."""
    position = 0

    def lines() -> Iterator[str]:
        nonlocal position
        for line in _LINE.finditer(text):
            position = line.end()
            yield line[0]

    for _ in islice(csv.reader(lines(), delimiter=dialect.separator, quoting=dialect.quoting), count):
        pass
    return text[position:]


def _sample(text: str, dialect: _Dialect) -> list[list[str]]:
    """Return the first rows. Empty lines above them do not count."""
    empty = next((index for index, sign in enumerate(text) if sign != "\n"), 0)
    return list(islice(_rows_in(text, dialect), empty + SAMPLE_ROWS))


def without_comments(text: str) -> tuple[str, tuple[str, ...]]:
    """Return a text with empty lines instead of the comments above its rows, and a note if there are any.

    A last comment with a name for each column is the header, as numpy writes it.
    """
    lines: list[str] = []
    for line in _LINE.finditer(text):
        if line[0].strip() and not _COMMENT.match(line[0]):
            break
        lines.append(line[0])
    else:
        # A sign at the beginning of all lines belongs to the cells.
        return text, ()
    if not "".join(lines).strip():
        return text, ()
    below = text[sum(map(len, lines)) :]
    dialect = _find_dialect(below)
    rows = _filled_rows(below, dialect)
    width = _usual_width(rows)[0]

    def fits(line: str) -> bool:
        return width > 1 and len(next(_rows_in(line, dialect))) == width

    kept = ""
    # Cells such as the colour #ff0000 are no comments.
    while lines and dialect.separator != _BLANKS and re.match(r"[#%|]\S", lines[-1]) and fits(lines[-1]):
        kept = lines.pop() + kept
    if lines and not kept and rows and any(map(is_value, rows[0])):
        header = lines[-1].lstrip("#% ") if dialect.separator == _BLANKS else lines[-1]
        if fits(header) and not any(map(is_value, header.split())):
            kept, lines = header, lines[:-1]
    comments = [line.strip() for line in lines if line.strip()]
    notes = (f"skipped {count_of(len(comments), 'comment line')}: {quoted(comments[0])}",) if comments else ()
    return "\n" * len(lines) + kept + below, notes


def _find_dialect(text: str) -> _Dialect:
    """Return the dialect in which most rows have the same number of cells, and cells look like values or words."""
    scores = {separator: _score(text, _Dialect(separator)) for separator in _SEPARATORS}
    best = max(scores, key=lambda separator: scores[separator])
    # Some tables of numbers are aligned with blanks, and only their last column follows a tab.
    if scores[best] == 0 or (best == "\t" and re.match(r"\s*\S+  +\S+  +\S", text)):
        blanks = _Dialect(_BLANKS)
        # R writes no name above the names of the rows, so its header has one cell less.
        rows = _filled_rows(text.lstrip().partition("\n")[2], blanks)
        width, count = _usual_width(rows)
        if width > 1 and count > 0.9 * len(rows) and (_share_of_values(rows) > 0.5 or _has_columns(rows)):
            return blanks
    return _Dialect(best if scores[best] else ",")


def judge(text: str) -> Verdict:
    """Return whether a text without the ending of a table clearly has a table, clearly has prose, or is unclear.

    The rows of a table have the same number of cells, except for the first one and a few mistakes. Commas and blanks
    are common in prose, so the cells between them must also look like columns.
    """
    dialect = _find_dialect(text)
    rows = _filled_rows(text, dialect)
    width, count = _usual_width(rows)
    regular = [row for row in rows if len(row) == width]
    if width > 1 and count >= 3 and count >= 0.95 * (len(rows) - 1):
        # Programs end their lines with a semicolon, and indent them with a tab.
        is_rare = dialect.separator in "\t;|" and any(sum(bool(cell.strip()) for cell in row) > 1 for row in regular)
        if is_rare or _share_of_values(regular[1:]) > 0.4 or _has_columns(regular[1:]):
            return "table"
    if width > 1 and count >= _REGULAR_SHARE * len(rows) and len({*map(tuple, regular)}) >= 3:
        return "unclear"
    words = re.findall(r"[^\s,;:|]+", text[:_PEEKED_LENGTH])
    has_labels = _has_labels(text) or begins_with_labels(text)
    return "unclear" if 2 * sum(map(is_value, words)) > len(words) or has_labels else "text"


def begins_with_labels(text: str) -> bool:
    """Return whether each line has one of a few labels, a blank and words, and no separator makes columns of them."""
    lines = _first_lines(text)
    found = [match for line in lines if (match := LABELLED_LINE.fullmatch(line))]
    labels = [match["label"] for match in found if any(map(str.isalpha, match["text"]))]
    # The first words of prose in small letters recur too, but less often.
    repeats = 10 if any(map(str.isalpha, labels)) else 3
    if len(labels) <= 0.9 * len(lines) or not 2 <= len({*labels}) <= len(labels) / repeats:
        return False
    rows = _filled_rows(text, _find_dialect(text))
    width, count = _usual_width(rows)
    return width == 1 or count < _REGULAR_SHARE * len(rows)


def _first_lines(text: str) -> set[str]:
    """Return the distinct lines at the beginning of a text, without empty ones and the last, which may be cut."""
    return {line.strip() for line in text[:_PEEKED_LENGTH].split("\n")[:-1] if line.strip()}


def _filled_rows(text: str, dialect: _Dialect) -> list[list[str]]:
    """Return the first rows that are not empty."""
    return [row for row in _sample(text, dialect) if any(map(str.strip, row))]


def _usual_width(rows: list[list[str]]) -> tuple[int, int]:
    """Return the most frequent number of cells, and the number of rows that have it."""
    return Counter(map(len, rows)).most_common(1)[0] if rows else (1, 0)


def _has_columns(rows: list[list[str]]) -> bool:
    """Return whether rows have at least three columns, most of which have numbers or short words that recur."""
    width = _usual_width(rows)[0]
    columns = [
        [cell.strip() for cell in column if not is_gap(cell)]
        for column in zip(*(row for row in rows if len(row) == width), strict=True)
    ]
    numbers = [bool(cells) and all(map(is_value, cells)) for cells in columns]
    words = [len({*cells}) < 0.7 * len(cells) and all(cell.count(" ") < 3 for cell in cells) for cells in columns]
    # Lines that a program has filled in from one pattern differ in a single column.
    varying = sum(len({*cells}) > 1 for cells in columns)
    return varying >= 3 and 2 * sum(map(max, numbers, words)) > width


def _has_labels(text: str) -> bool:
    """Return whether one of a few words begins or ends each line, as in `spam,Win now, or lose`."""
    lines = _first_lines(text)
    for pattern in (r"^([\w+-]+)[,;|\t]", r"^([-+]?\d+) ", r"[,;|\t@]\s*([\w+-]+)$"):
        labels = [match[1] for line in lines if (match := re.search(pattern, line))]
        if len(labels) > 0.9 * len(lines) and 2 <= len({*labels}) <= len(labels) / 3:
            return True
    return False


def _share_of_values(rows: list[list[str]]) -> float:
    cells = [cell for row in rows for cell in row if cell.strip()]
    return sum(map(is_value, cells)) / max(1, len(cells))


def _score(text: str, dialect: _Dialect) -> float:
    """Return how well a separator fits: 0 if it splits no row, and 1 if all rows have the same number of clean cells.

    A cell is clean if it is a value, or has none of the other separators.
    """
    rows = _filled_rows(text, dialect)
    width, count = _usual_width(rows)
    if width < 2:
        return 0
    others = _SEPARATORS.replace(dialect.separator, "")
    cells = [cell for row in rows if len(row) == width for cell in row]
    clean = sum(is_value(cell) or not any(sign in cell for sign in others) for cell in cells)
    return count / len(rows) * clean / len(cells)


def with_names(table: Table, path: Path) -> Table:
    """Return a table without a header with the names from `NAME.names`, if this file describes exactly its columns.

    Such a file lists the classes, and then has a line `NAME: VALUES.` for each column except the last one, the class.
    """
    files = [path.with_suffix(ending) for ending in (".names", ".c45-names")] if table.numbered else []
    for file in files:
        _, *lines = _name_lines(file) or [""]
        entries = {match["name"].strip(): match["values"] for line in lines if (match := _ENTRY.fullmatch(line))}
        names = [*entries, "class"]
        if len(lines) == len(entries) and len(set(names)) == len(names) == len(table.columns):
            return replace(
                table.with_columns(dict(zip(names, table.columns.values(), strict=True))),
                nominal=frozenset(name for name, values in entries.items() if "," in values),
                label=names[-1],
            ).noting(f"the columns have the names in {file.name}")
    return table


def _name_lines(file: Path) -> list[str]:
    """Return the lines of a file without comments and empty lines, or none if it cannot be read."""
    # A list of values may continue on the next line.
    text = re.sub(r",[ \t]*\n", ",", re.sub(r"\|.*", "", read_short_text(file, _NAMES_BYTES)))
    return [line.strip() for line in text.split("\n") if line.strip()]
