"""Find the header of a table, the titles above it and a row of units below it.

Indices of rows count from 0, and the row numbers in notes from 1.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from statistics import median
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.data.tables.days import is_date
from fedbus.data.tables.marks import is_index, is_missing, is_value
from fedbus.data.tables.notation import has_unit, numbers_in
from fedbus.data.tables.spellings import plain
from fedbus.data.tables.table import Doubt, as_text
from fedbus.data.wording import quoted

_MONOTONIC_STEPS = 9
"""Fewest steps in one direction from which a sequence of numbers counts as ordered on purpose, as wavelengths are."""
_YEARS = range(1800, 2101)
"""Whole numbers that are taken for years if they head columns."""
SAMPLE_ROWS = 200
"""Rows that are read to find separator and header. They are enough to see what recurs, and take milliseconds."""


@dataclass(frozen=True)
class TableLayout:
    """Where the rows begin, and what the columns are called.

    Attributes:
        first: index of the first row with data.
        names: unique names of the columns.
        nameless: those of `names` that are invented, because the header lacks them.
        header: the cells of the header. Such a row recurs where files were joined.
        notes: sentences on skipped rows and on guesses.
        doubts: the guesses that would ruin the table if they were wrong.
    """

    first: int
    names: tuple[str, ...]
    nameless: frozenset[str] = frozenset()
    header: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()
    doubts: tuple[Doubt, ...] = ()


def find_layout(rows: Sequence[Sequence[str]]) -> TableLayout | None:
    """Find the header in the first rows of a table. Return `None` if all are empty.

    Titles above the header and a row of units below it are skipped. If the first row has the same kind of cells as the
    others, the table has no header.
    """
    cells = [[cell.strip() for cell in row] for row in rows]
    filled_rows = [index for index, row in enumerate(cells) if any(row)]
    if not filled_rows:
        return None
    notes = []
    doubts = []
    while _is_title([cells[index] for index in filled_rows]):
        index = filled_rows.pop(0)
        title = " ".join(filter(None, cells[index]))
        notes.append(f"row {index + 1} is a title and was skipped: {quoted(title)}")
        if len(cells[index]) > 1 and sum(map(bool, cells[index])) >= len(cells[filled_rows[0]]):
            message = f"the header may be row {index + 1} or row {filled_rows[0] + 1}"
            doubts.append(Doubt(message, "delete the row that is not a header, or move it to the end if it has data"))
    header = cells[filled_rows[0]]
    below = [cells[index] for index in filled_rows[1:]]
    widths = Counter(map(len, below or [header]))
    width, _ = widths.most_common(1)[0]
    if not _is_header(header, below):
        names = tuple(f"column {number}" for number in range(1, max(width, len(header)) + 1))
        notes.append(f"the table has no header, so its columns are called {names[0]} to {names[-1]}")
        return TableLayout(filled_rows[0], names, notes=tuple(notes))
    # The index of the first row with data is also the number of the row above it, which the notes name.
    first = filled_rows[0] + 1
    if all(map(is_value, filter(None, header))):
        notes.append(
            f"row {first} has only numbers, which look like column names; if it is data, add a row of names above it"
        )
    if _is_unit_row(below):
        first = filled_rows[1] + 1
        units = " ".join(filter(None, below[0]))
        notes.append(f"row {first} has the units of the columns and was skipped: {quoted(units)}")
    names, nameless = _names(header, below, width)
    expected_names = nameless.union(map(_plain_name, header))
    repeated = [name for name in names if name not in expected_names]
    if repeated:
        notes.append(f"several columns have the same name, so they were numbered: {quoted(repeated[0])}")
    return TableLayout(first, names, nameless, tuple(header), tuple(notes), tuple(doubts))


def layout_of_cells(rows: Sequence[Sequence[Any]]) -> TableLayout | None:
    """Find the header in rows whose cells have types, as in JSON and spreadsheets. Return `None` if all are empty."""
    texts = []
    for row in rows[:SAMPLE_ROWS]:
        texts.append([as_text(cell) or "" for cell in row])
    return find_layout(texts)


def _is_title(rows: Sequence[Sequence[str]]) -> bool:
    """Return whether the first row is above the header: it has few cells, or values while the next row has none."""
    if len(rows) < 2:
        return False
    first, second = rows[:2]
    count = sum(map(bool, first))
    usual_count = median(sum(map(bool, row)) for row in rows)
    if count <= usual_count / 2:
        # The name of the first column may be missing, but a title begins there.
        # So a short row is still a header if its first cell is the only empty one.
        return bool(first[0]) or count < len(first) - 1
    # A wide title, such as one with a date, is followed by a complete header of words, and then by values. A complete
    # row with a number such as 2023 is the header itself.
    is_complete = count >= len(second)
    return (
        any(map(is_date if is_complete else is_value, first))
        and all(second)
        and not any(map(is_value, second))
        and any(_has_values(rows[2:], column) for column in range(len(second)))
        and _is_header(second, rows[2:])
    )


def _is_header(row: Sequence[str], below: Sequence[Sequence[str]]) -> bool:
    """Return whether the first row has names, and not the same kind of cells as the rows below it."""
    below = [other for other in below if other != row]
    if not below:
        return True
    named = [(name, _column(below, column)) for column, name in enumerate(row) if not is_missing(name)]
    value_columns = []
    for name, cells in named:
        shape = _usual_shape(cells)
        if not shape:
            continue
        # A cell of another shape above values, such as a word above numbers, is a name.
        if _shape(name) != shape and name not in cells:
            return True
        value_columns.append((name, cells))
    # A word that recurs in its own column is data.
    if any(name in cells for name, cells in named if not _shape(name)):
        return False
    # A table that has only words gives no evidence, and most tables have a header.
    return not value_columns or _are_numbered(value_columns)


def _shape(cell: str) -> str:
    """Return the shape of a cell: "date", "number", "amount" for a number with a unit, or "" for words."""
    if is_date(cell):
        return "date"
    if is_value(cell):
        return "number"
    return "amount" if has_unit(cell) else ""


def _usual_shape(cells: Sequence[str]) -> str:
    """Return the shape of most cells, or "" if there is none."""
    return next((shape for shape, count in Counter(map(_shape, cells)).items() if 2 * count > len(cells)), "")


def _are_numbered(columns: Sequence[tuple[str, Sequence[str]]]) -> bool:
    """Return whether the numbers at the top of columns are names: column numbers, years, or steps of a measurement.

    They are if they follow a pattern that the next row lacks. Each column is its top cell and the cells below that.
    """
    names = numbers_in([name for name, _ in columns], decimal=".")
    below = numbers_in([cells[0] for _, cells in columns], decimal=".")
    steps = np.diff(names)
    next_steps = np.diff(below)
    # Three patterns count: ascending years, consecutive numbers such as 0, 1, 2, and a long monotonic series such as
    # wavelengths. A long row of consecutive numbers is a header even if the next row is consecutive too.
    if _are_years(names):
        return bool(np.all(steps > 0)) and not _are_years(below)
    are_consecutive = len(steps) > 0 and np.all(steps == 1) and np.all(names % 1 == 0)
    if are_consecutive:
        return not np.all(next_steps == 1) or len(steps) >= _MONOTONIC_STEPS
    return len(steps) >= _MONOTONIC_STEPS and _is_monotonic(steps) and not _is_monotonic(next_steps)


def _are_years(numbers: NDArray[np.float64]) -> bool:
    return bool(np.all((numbers % 1 == 0) & (numbers >= _YEARS.start) & (numbers < _YEARS.stop)))


def _is_monotonic(steps: NDArray[np.float64]) -> bool:
    return bool(np.all(steps > 0) or np.all(steps < 0))


def _is_unit_row(rows: Sequence[Sequence[str]]) -> bool:
    """Return whether the first row has words such as `EUR` above values, and nothing else."""
    if len(rows) < 3 or any(map(is_value, rows[0])):
        return False
    others = rows[1:]
    has_units = False
    for column, cell in enumerate(rows[0]):
        if not cell:
            continue
        if not is_missing(cell) and _has_values(others, column):
            has_units = True
        elif cell in _column(others, column):
            # A word that recurs in its own column is data.
            return False
    return has_units


def _column(rows: Sequence[Sequence[str]], column: int) -> list[str]:
    """Return the cells of a column without its missing values. Some rows may be too short to have one."""
    cells = [row[column] for row in rows if len(row) > column]
    return [cell for cell in cells if not is_missing(cell)]


def _has_values(rows: Sequence[Sequence[str]], column: int) -> bool:
    """Return whether most cells of a column look like numbers or dates."""
    cells = _column(rows, column)
    return 2 * sum(map(is_value, cells)) > len(cells)


def _names(header: Sequence[str], below: Sequence[Sequence[str]], width: int) -> tuple[tuple[str, ...], frozenset[str]]:
    """Return a unique name for each column, and which names are invented."""
    names = [*header]
    if len(names) == width - 1 and _has_row_names(below, width):
        # R writes the names of the rows into a first column without a header.
        names.insert(0, "")
    if not any(any(row[len(names) :]) for row in below):
        # Surplus cells that are all empty come from separators at the end of each row, and become nameless columns.
        # Surplus cells with content are mistakes, which the reader reports.
        names += [""] * (width - len(names))
    return unique_names(names)


def unique_names(header: Sequence[str]) -> tuple[tuple[str, ...], frozenset[str]]:
    """Return a unique name for each cell of a header, and which names are invented."""
    is_invented: dict[str, bool] = {}
    for number, name in enumerate(map(_plain_name, header), 1):
        stem = name or f"column {number}"
        unique = stem
        copy = 1
        while unique in is_invented:
            copy += 1
            unique = f"{stem} ({copy})"
        is_invented[unique] = not name or is_index(name)
    return tuple(is_invented), frozenset(name for name in is_invented if is_invented[name])


def _has_row_names(rows: Sequence[Sequence[str]], width: int) -> bool:
    """Return whether the first of `width` columns has the names or the numbers of the rows."""
    complete = [row for row in rows if len(row) == width]
    if not any(row[-1] for row in complete):
        # The surplus column only comes from a separator at the end of each row.
        return False
    names = [row[0] for row in complete]
    # Only a long run of numbers may begin with another one than 1.
    first = 1
    if len(names) > _MONOTONIC_STEPS and re.fullmatch("[0-9]{1,9}", names[0]):
        first = int(names[0])
    if names == [str(number) for number in range(first, first + len(names))]:
        return True
    are_distinct = len(names) > 1 and len(set(names)) == len(names)
    return are_distinct and not any(map(is_value, names))


def _plain_name(name: str) -> str:
    return " ".join(plain(name).split())
