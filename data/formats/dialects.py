"""Find out which character separates the cells of a text: a comma, a semicolon, a tab, a bar or blanks.

Each separator is tried on the first rows. The right one gives most rows the same width. The limits in this module are
judgements, not measurements.
"""

from __future__ import annotations

import csv
import re
from collections import Counter
from itertools import islice
from typing import TYPE_CHECKING, Literal, NamedTuple

from fedbus.data.formats.layout import SAMPLE_ROWS
from fedbus.data.tables.marks import is_missing, is_value

if TYPE_CHECKING:
    from _csv import Reader

BLANKS = " "
"""Separator of tables whose columns are aligned with any number of blanks and tabs."""
_SEPARATORS = "\t;|,"
"""Separators, the rarest in ordinary text first. Of two that fit equally, the first is chosen."""
LINE = re.compile(r"[^\n]*\n|[^\n]+")
"""One line. `str.splitlines` would also split at other characters, which may be part of a cell."""
_ALIGNED_START = re.compile(r"\s*\S+  +\S+  +\S")
"""The beginning of a text whose first three cells are aligned with several blanks."""
_ALIGNED_SHARE = 0.9
"""Share of rows with the same number of words above which blanks may separate cells. Lines of prose vary more."""
_DISTINCT_SHARE = 0.7
"""Share of distinct cells below which the words of a column recur, as categories do and pieces of sentences do not."""
_CATEGORY_WORDS = 3
"""Most words in the name of a category."""
_VARYING_COLUMNS = 3
"""Fewest columns whose cells differ. Lines that a program has filled in from one pattern differ in fewer."""


class Dialect(NamedTuple):
    """The separator of the cells, and whether a cell in double quotes may contain it."""

    separator: str
    quoted: bool = True

    @property
    def quoting(self) -> Literal[0, 3]:
        """The setting of Python's csv module and of pandas."""
        return csv.QUOTE_MINIMAL if self.quoted else csv.QUOTE_NONE


def find_dialect(text: str) -> Dialect:
    """Return the dialect in which most rows have the same number of cells, and cells look like values or words."""
    scores = {separator: _score(text, Dialect(separator)) for separator in _SEPARATORS}
    best = max(scores, key=lambda separator: scores[separator])
    nothing_fits = scores[best] == 0
    # Some tables of numbers are aligned with blanks, and only their last column follows a tab.
    may_be_aligned = nothing_fits or (best == "\t" and _ALIGNED_START.match(text))
    if may_be_aligned and _blanks_make_columns(text):
        return Dialect(BLANKS)
    return Dialect("," if nothing_fits else best)


def _score(text: str, dialect: Dialect) -> float:
    """Return how well a separator fits: 0 if it splits no row, and 1 if all rows have the same number of clean cells.

    A cell is clean if it is a value, or has none of the other separators.
    """
    rows = filled_rows(text, dialect)
    width, count = usual_width(rows)
    if width < 2:
        return 0
    others = _SEPARATORS.replace(dialect.separator, "")
    regular = [row for row in rows if len(row) == width]
    cells = [cell for row in regular for cell in row]
    other_cells = [cell for cell in cells if not is_value(cell)]
    clean = len(cells) - sum(any(sign in cell for sign in others) for cell in other_cells)
    return count / len(rows) * clean / len(cells)


def _blanks_make_columns(text: str) -> bool:
    """Return whether splitting at blanks gives nearly all rows one width, and cells that do not look like prose."""
    # Skip the header. R writes no name above the names of the rows, so its header has one cell less.
    below_header = text.lstrip().partition("\n")[2]
    rows = filled_rows(below_header, Dialect(BLANKS))
    width, count = usual_width(rows)
    if width < 2 or count <= _ALIGNED_SHARE * len(rows):
        return False
    has_mostly_values = share_of_values(rows) > 0.5
    return has_mostly_values or has_columns(rows)


def rows_in(text: str, dialect: Dialect, *, strict: bool = False) -> Reader:
    """Yield the rows of a text. Empty lines are empty rows.

    With `strict`, raise csv.Error for a quote that is not closed, or that closes within a cell.
    """
    # A cell may have the text of a whole book, which exceeds Python's default limit.
    csv.field_size_limit(max(len(text), csv.field_size_limit()))
    lines = (line[0] for line in LINE.finditer(text))
    if dialect.separator == BLANKS:
        lines = (" ".join(line.split()) for line in lines)
    return csv.reader(lines, delimiter=dialect.separator, quoting=dialect.quoting, strict=strict)


def first_rows(text: str, dialect: Dialect) -> list[list[str]]:
    """Return the empty lines at the top of a text, followed by up to `SAMPLE_ROWS` rows."""
    empty_lines = next((index for index, sign in enumerate(text) if sign != "\n"), 0)
    return list(islice(rows_in(text, dialect), empty_lines + SAMPLE_ROWS))


def filled_rows(text: str, dialect: Dialect) -> list[list[str]]:
    """Return the first rows that are not empty."""
    return [row for row in first_rows(text, dialect) if any(map(str.strip, row))]


def usual_width(rows: list[list[str]]) -> tuple[int, int]:
    """Return the most frequent number of cells, and the number of rows that have it."""
    return Counter(map(len, rows)).most_common(1)[0] if rows else (1, 0)


def share_of_values(rows: list[list[str]]) -> float:
    """Return the share of numbers and dates among the cells that are not empty."""
    cells = [cell for row in rows for cell in filter(str.strip, row)]
    return sum(map(is_value, cells)) / max(1, len(cells))


def has_columns(rows: list[list[str]]) -> bool:
    """Return whether rows have at least three columns, most of which have numbers or short words that recur."""
    width, _ = usual_width(rows)
    regular = [row for row in rows if len(row) == width]
    columns = []
    for column in zip(*regular, strict=True):
        columns.append([cell.strip() for cell in column if not is_missing(cell)])
    varying = sum(len(set(cells)) > 1 for cells in columns)
    typical = sum(map(_are_values_or_categories, columns))
    return varying >= _VARYING_COLUMNS and 2 * typical > width


def _are_values_or_categories(cells: list[str]) -> bool:
    """Return whether a column's filled cells are all numbers or dates, or are short names that recur."""
    if cells and all(map(is_value, cells)):
        return True
    recur = len(set(cells)) < _DISTINCT_SHARE * len(cells)
    return recur and all(cell.count(" ") < _CATEGORY_WORDS for cell in cells)
