"""Find a row of units below the header of a table."""

from __future__ import annotations

import numpy as np

from fedbus.data.preparing.table_use import likely_notation
from fedbus.data.tables.content import Contents
from fedbus.data.tables.marks import is_bound
from fedbus.data.tables.table import Cells, Table
from fedbus.data.wording import Note

_FEWEST_UNITS = 2
"""A word in the first row of a single column may be a cell such as `<5`."""
_FEWEST_ROWS = 5
"""A site holds out one row in five, so a table must not shrink below that."""


def without_unit_row(table: Table, note: Note) -> Table:
    """Remove a first row that has words where the others have numbers, such as `1,years,mg/dl,0/1`.

    The readers skip such a row of units only if it has no number at all. Imputation would make an example of it.

    Evidence: in at least two numeric columns, and at least half of them, only the first cell is unreadable.
    Limits: it misses the units of a single column, and of columns with further unreadable cells.
    """
    if len(table) <= _FEWEST_ROWS:
        return table
    # This spares most tables the parsing of all their columns.
    if sum(_begins_with_lone_word(table, name) for name in table.columns) < _FEWEST_UNITS:
        return table
    # Count the numeric columns that have a word only in the first row, and those that have a number there.
    with_word = with_number = 0
    contents = Contents(table, likely_notation(table, [*table.columns]))
    for name, cells in table.columns.items():
        if len(cells) != len(table):
            # An NPZ file can contain shorter arrays, which do not belong to the rows.
            continue
        content = contents[name]
        if content.kind not in ("number", "date"):
            if content.cells and content.cells.codes[0] >= 0 and not _begins_with_lone_word(table, name):
                # A word that recurs in its own column is data.
                return table
            continue
        first_unreadable_row, cell = content.example
        if content.unreadable == 1 and first_unreadable_row == 0 and not is_bound(str(cell)):
            with_word += 1
        elif not np.isnan(content.numbers[0]).all():
            with_number += 1
    # Some numbers are allowed, because even a row of units may have a running number and a label.
    if with_word < max(_FEWEST_UNITS, with_number):
        return table
    note(f"{table.row(0)} has the units of the columns and was skipped")
    return table.at(np.arange(1, len(table)))


def _begins_with_lone_word(table: Table, name: str) -> bool:
    """Return whether the first cell of a column of text is filled, and in no other row."""
    cells = table.cells(name)
    return (
        isinstance(cells, Cells) and len(cells.codes) > 0 and cells.codes[0] >= 0 and cells.counts[cells.codes[0]] == 1
    )
