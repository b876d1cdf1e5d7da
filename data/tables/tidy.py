"""Make a table of the rows below a header, without empty rows, totals and repeated headers."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.data.errors import TableError
from fedbus.data.tables.layout import Layout
from fedbus.data.tables.marks import count_of, quoted
from fedbus.data.tables.table import Table

_TOTAL = re.compile(
    r"(grand |sub)?totals?|sum|summe|(gesamt|end)summe|gesamt|insgesamt|totale|total général|somme|suma", re.I
)
_LAST_ROWS = 3
"""Number of rows at the end of a table in which totals are looked for. Averages may follow the sum."""


def tidy_table(
    source: str, columns: Sequence[NDArray[Any]], layout: Layout, *, row: int, commas: bool = False
) -> Table:
    """Return a table of columns of cells below a header.

    Args:
        source: path of the file, for messages.
        columns: the cells of each column, with "" or None for empty ones.
        layout: names of the columns.
        row: number of the first row in the file.
        commas: whether commas separate the cells.

    Raises TableError if no row is left.
    """
    notes = [*layout.notes]
    empty = np.arange(len(columns[0]))
    for column in columns:
        # Only rows that are empty so far need to be looked at in the next column.
        empty = empty[np.array([_is_empty(cell) for cell in column[empty].tolist()], bool)]
    kept = np.ones(len(columns[0]), bool)
    kept[empty] = False
    if repeated := _repeated_headers(columns, layout):
        kept[repeated] = False
        notes.append(f"skipped {count_of(len(repeated), 'repeated header')}")
    if not kept.any():
        raise TableError(f"{source} has no rows below its header", hint="check that the file was saved completely")
    table = Table(
        source,
        dict(zip(layout.names, columns, strict=True)),
        numbers=np.arange(row, row + len(kept)),
        nameless=layout.nameless,
        numbered=not layout.header,
        commas=commas,
        notes=tuple(notes),
    ).at(kept)
    return _without_totals(table)


def _is_empty(cell: Any) -> bool:
    return cell is None or (isinstance(cell, str) and (not cell or cell.isspace()))


def _repeated_headers(columns: Sequence[NDArray[Any]], layout: Layout) -> list[int]:
    named = [(column, name) for column, name in zip(columns, layout.header, strict=False) if name]
    if len(named) < 2:
        return []
    first, name = named[0]
    candidates = np.flatnonzero(first == name).tolist() if first.dtype == object else []
    return [row for row in candidates if all(str(column[row]).strip() == name for column, name in named)]


def _without_totals(table: Table) -> Table:
    """Return the table without rows at its end that sum up the others, such as `Total;4531,84;`."""
    kept = np.ones(len(table), bool)
    notes = []
    for row in range(len(table) - 1, max(1, len(table) - 1 - _LAST_ROWS), -1):
        cells = [(column, column[row]) for column in table.columns.values() if column.dtype == object]
        for column, cell in cells:
            if isinstance(cell, str) and _TOTAL.fullmatch(cell.strip(" :")) and np.count_nonzero(column == cell) == 1:
                kept[row] = False
                notes.append(f"{table.row(row)} sums up the others and was skipped: {quoted(cell)}")
                break
    if kept.all():
        return table
    return table.at(kept).noting(*notes)
