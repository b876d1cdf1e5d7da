"""Choose the questions that matter to a network.

Unlike an exact regression, a network loses nothing if a mark becomes a missing value, because it gets a flag for that.
It also outlives a few wrong cells.
"""

from __future__ import annotations

from collections.abc import Collection

import numpy as np

from fedbus.data.questions.column import AskedColumn, OpenQuestion
from fedbus.data.tables.days import have_short_year
from fedbus.data.tables.schema import CategoryColumn, ClassLabel, ContinuousLabel, DateColumn
from fedbus.data.tables.single_cells import cells_of
from fedbus.data.tables.spellings import differ_clearly, is_genotype
from fedbus.data.tables.table import Cells

_STRAY_SHARE = 0.05
"""Share of the rows up to which unreadable dates count as typing errors, and not as a second notation."""
_FAR_DAYS = 3_650
"""Distance from all later dates that shows a placeholder. A long series passes through 1900-01-01."""


def matters_to_networks(asked: OpenQuestion, column: AskedColumn) -> bool:
    """Return whether the usual reading would make a network learn from wrong values, if it is wrong."""
    cells = [*asked.cells]
    match asked.question:
        case "zones" | "damaged":
            return False
        case "dashes" | "none" | "NA":
            # A row without a label is left out.
            is_label = isinstance(column.declared, ClassLabel | ContinuousLabel)
            return is_label or _hides_category(cells, column)
        case "spellings":
            rows = _rows_of(cells, column)
            return any(map(is_genotype, cells)) or differ_clearly(rows, column.texts)
        case "years":
            return column.persons.count(have_short_year(column.read.source)) >= column.fewest
        case "placeholders":
            return _lie_apart(cells, column)
        case "mixed":
            invalid = column.read.texts(np.flatnonzero(column.read.is_invalid))
            are_unreadable = any(text.startswith(cells[0]) for text in invalid)
            return not are_unreadable or invalid.total() > _STRAY_SHARE * len(column.values)
    return True


def _rows_of(words: Collection[str], column: AskedColumn) -> dict[str, int]:
    cells = column.read.source
    assert isinstance(cells, Cells)
    return {word: int(rows) for word, rows in zip(cells.values, cells.counts, strict=True) if word in words}


def _hides_category(marks: Collection[str], column: AskedColumn) -> bool:
    """Return whether these marks and other missing values each have enough rows to be categories, but become one."""
    if not isinstance(column.declared, CategoryColumn):
        return False
    with_marks = cells_of(column.table, column.declared.name, frozenset(map(str.lower, marks)))
    is_missing = with_marks.codes < 0
    is_marked = np.isnan(column.values) & ~is_missing
    return min(map(column.persons.count, (is_marked, is_missing))) >= column.fewest


def _lie_apart(placeholders: Collection[str], column: AskedColumn) -> bool:
    assert isinstance(column.declared, DateColumn)
    latest = np.array([*placeholders], "datetime64[D]").max() - np.datetime64(column.declared.first, "D")
    distances = np.floor(column.values) - latest.astype(np.int64)
    later = distances[distances > 0]
    return len(later) > 0 and bool(later.min() > _FAR_DAYS)
