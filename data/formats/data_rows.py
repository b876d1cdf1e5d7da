"""Build a table from parsed columns, without empty rows, repeated headers and totals."""

from __future__ import annotations

import re
from collections.abc import Sequence
from functools import reduce
from typing import Any, get_args

import numpy as np
from numpy.typing import NDArray

from fedbus.data.errors import incomplete_table_error
from fedbus.data.formats.layout import TableLayout
from fedbus.data.tables.marks import is_value
from fedbus.data.tables.notation import Decimal, numbers_in
from fedbus.data.tables.table import Cells, Doubt, Table, distinct_cells
from fedbus.data.wording import number_of, quoted

_TOTAL = re.compile(
    r"(grand |sub)?totals?|sum|summe|(gesamt|end)(summe|ergebnis)|gesamt|insgesamt|totale|total général|somme|suma",
    re.I,
)
_STATISTIC = re.compile(r"mean|average|median|sd|std\.? ?(dev\.?)?|mittelwert|durchschnitt|moyenne", re.I)
_FEWEST_SUMMED = 20
"""Fewest rows in which one is not the sum of the others by chance."""
_MOST_COLUMNS = 500
"""Wider tables come from programs, and have sparse columns in which a number is the sum of the others by chance."""
_PEEKED_ROWS = 50
_FAR = 2
"""Times the largest number that a sum must exceed. In a column of mostly zeros, 2 can follow 1 and 1."""
_LAST_ROWS = 3
"""Number of rows at the end of a table in which totals are looked for. Averages may follow the sum."""
_ROUNDING = 1e-4
"""Relative error of a sum of rounded numbers."""


def tidy_table(source: str, columns: Sequence[NDArray[Any]], layout: TableLayout, *, commas: bool = False) -> Table:
    """Return a table of the columns below a header, in which empty cells are "", None or NaN.

    `commas` is true if commas separate the file's cells.

    Raises TableError if no row is left.
    """
    notes = [*layout.notes, *(doubt.warning for doubt in layout.doubts)]
    empty = np.arange(len(columns[0]))
    # Only rows that are empty so far need to be looked at in the next column. Typed columns are the fastest.
    for column in sorted(columns, key=lambda column: column.dtype == object):
        empty = empty[_are_empty(column[empty])]
    kept = np.ones(len(columns[0]), bool)
    kept[empty] = False
    if repeated := _repeated_headers(columns, layout):
        kept[repeated] = False
        notes.append(f"skipped {number_of(len(repeated), 'repeated headers')}")
    if not kept.any():
        raise incomplete_table_error(source, "rows below its header")
    table = Table(
        source,
        dict(zip(layout.names, columns, strict=True)),
        numbers=np.arange(len(kept)) + layout.first + 1,
        nameless=layout.nameless,
        numbered=not layout.header,
        commas=commas,
        notes=tuple(notes),
        doubts=layout.doubts,
    ).at(kept)
    return _with_unclear_end(_without_totals(table))


def _are_empty(cells: NDArray[Any]) -> NDArray[np.bool]:
    if cells.dtype != object:
        return np.asarray(np.isnan(cells))
    return np.array([_is_empty(cell) for cell in cells.tolist()], bool)


def _is_empty(cell: Any) -> bool:
    if isinstance(cell, str):
        return not cell or cell.isspace()
    return cell is None


def _repeated_headers(columns: Sequence[NDArray[Any]], layout: TableLayout) -> list[int]:
    """Return the rows that repeat the header, as they do where files were joined. A single name could be data."""
    named = [(column, name) for column, name in zip(columns, layout.header, strict=False) if name]
    if len(named) < 2:
        return []
    first_column, first_name = named[0]
    if first_column.dtype != object:
        return []

    def is_header(row: int) -> bool:
        return all(str(column[row]).strip() == name for column, name in named)

    candidates = np.flatnonzero(first_column == first_name).tolist()
    return list(filter(is_header, candidates))


def _without_totals(table: Table) -> Table:
    """Return the table without rows at its end that sum up the others, such as `Total;4531,84;`."""
    kept = np.ones(len(table), bool)
    notes = []
    doubts = []
    # A total has at least two rows above it.
    last_rows = range(max(2, len(table) - _LAST_ROWS), len(table))
    for row in reversed(last_rows):
        cells = [(column, column[row]) for column in table.columns.values() if column.dtype == object]
        for column, cell in cells:
            # A word that recurs in its column is a category.
            if isinstance(cell, str) and _TOTAL.fullmatch(cell.strip(" :")) and np.count_nonzero(column == cell) == 1:
                kept[row] = False
                notes.append(f"{table.row(row)} sums up the others and was skipped: {quoted(cell)}")
                if _has_categories(column) and not _has_sum(table, row):
                    message = f"{table.row(row)} may sum up the others, or have the category {quoted(cell)}"
                    doubts.append(Doubt(message, "delete it if it is a total, and otherwise move it to the top"))
                break
    if kept.all():
        return table
    return reduce(Table.doubting, doubts, table.at(kept).noting(*notes))


def _has_categories(column: NDArray[Any]) -> bool:
    """Return whether a column has recurring words, among which "total" may be a kind of surgery."""
    cells = distinct_cells(column)
    words = sum(not is_value(str(cell)) for cell in cells.values)
    return len(cells.values) < 2 * words and 2 * len(cells.values) <= cells.filled


def _has_sum(table: Table, row: int) -> bool:
    """Return whether a number of a row is the sum of those above it, and far larger than each."""
    for name, column in table.columns.items():
        for decimal in get_args(Decimal):
            # A few rows spare most columns the parsing of all their cells.
            own, *first = numbers_in([column[row], *column[: min(row, _PEEKED_ROWS)].tolist()], decimal)
            if not own > max(1, np.nansum(first) * (1 - _ROUNDING)):
                continue
            above = _numbers(table.cells(name), decimal)[:row]
            is_far = own > _FAR * np.nanmax(above, initial=1)
            if is_far and np.isclose(own, np.nansum(above), rtol=_ROUNDING):
                return True
    return False


def _numbers(cells: Cells | NDArray[Any], decimal: Decimal) -> NDArray[np.float64]:
    return cells.spread(numbers_in(cells.values, decimal)) if isinstance(cells, Cells) else cells


def _with_unclear_end(table: Table) -> Table:
    """Doubt last rows that sum up the others without a word for a total. They may also be data, so they stay."""
    if len(table) < _FEWEST_SUMMED or len(table.columns) > _MOST_COLUMNS:
        return table
    for row in range(len(table) - _LAST_ROWS, len(table)):
        texts = [(column, column[row]) for column in table.columns.values() if isinstance(column[row], str)]
        has_word = any(_STATISTIC.fullmatch(cell.strip(" :")) and not _has_categories(column) for column, cell in texts)
        if has_word or _has_sum(table, row):
            message = f"{table.row(row)} seems to sum up the rows above it"
            return table.doubting(Doubt(message, "delete it if so, and otherwise move it to the top"))
    return table
