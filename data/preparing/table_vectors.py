"""Convert a table into input vectors, for a dataset or a prediction, and report the cells that do not fit."""

from __future__ import annotations

import math
import re
from collections.abc import Sequence
from itertools import chain
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.data.errors import TableError
from fedbus.data.questions import dates, numbers
from fedbus.data.questions.column import AskedColumn
from fedbus.data.questions.networks import matters_to_networks
from fedbus.data.tables.bounds import with_bounds
from fedbus.data.tables.columns import width_of
from fedbus.data.tables.content import READABLE_SHARE
from fedbus.data.tables.days import have_short_year
from fedbus.data.tables.encode import positions_of, put_values
from fedbus.data.tables.notation import Notation
from fedbus.data.tables.schema import CategoryColumn, Column, DateColumn, NumberColumn
from fedbus.data.tables.single_cells import ReadColumn, read_column
from fedbus.data.tables.table import Cells, Table
from fedbus.data.wording import number_of, quoted, some_of, summarised

_USUAL_CENTURY = "which count as 1969 to 2068; if that is wrong, write four digits"
_FEW_OUTSIDE = 5
_REMEDIES = {"mixed": "write all its cells in one notation", "placeholders": "empty these cells"}
"""The questions that only a corrected file can answer."""


class Encoded(NamedTuple):
    """The rows of a table as examples.

    Attributes:
        values: float32 [n, values], with NaN for missing ones.
        notes: sentences on cells that do not fit.
        has_fitting_cell: whether each row has a number, a date, an answer or a listed word.
        has_other_cell: whether each row has an unreadable cell or an unlisted word.
        bounded: the columns in which cells such as `<5` have become numbers.
    """

    values: NDArray[np.float32]
    notes: tuple[str, ...]
    has_fitting_cell: NDArray[np.bool]
    has_other_cell: NDArray[np.bool]
    bounded: tuple[str, ...]


def encode(table: Table, columns: Sequence[Column], notation: Notation, *, known: bool) -> Encoded:
    """Convert the rows of a table into values.

    Args:
        table: the table. It may have its columns in another order than the schema, and further ones.
        columns: the columns of the schema.
        notation: how the table writes numbers and dates.
        known: whether the schema was inferred from this very table. If not, unknown words and numbers outside the
            schema's range are reported in the notes.

    Raises TableError if a column is missing, if many of its cells cannot be read as its type, or if it mixes
    notations.
    """
    missing = [column.name for column in columns if column.name not in table.columns]
    if missing:
        raise TableError(
            f"{table.source} has no column {some_of(missing)}; its columns are {table.names}",
            hint="use the same column names in both tables, or choose columns with --column, once for each",
        )
    values = np.empty((len(table), width_of(columns)), np.float32)
    has_fitting_cell = np.zeros(len(table), bool)
    has_other_cell = np.zeros(len(table), bool)
    bounded = []
    unknown = []
    unreadable = []
    outside = []
    without_century = []
    for column, positions in positions_of(columns):
        # This is a view, so writing to it fills `values`.
        target = values[:, positions]
        _check_width(table, column)
        if _has_plain_numbers(table, column):
            numbers_of_rows = table.columns[column.name].reshape(target.shape)
            target[:] = numbers_of_rows
        else:
            exact = read_column(column, table, notation)
            read = with_bounds(column, exact, notation)
            if read.fitting > exact.fitting:
                bounded.append(column.name)
            read = _without_open_ranges(column, read)
            put_values(column, read.values, target)
            if isinstance(column, CategoryColumn):
                has_fitting_cell |= read.values < len(column.categories)
                has_other_cell |= read.values == len(column.categories)
                unknown += [] if known else _unknown_words(column, read)
                continue
            numbers_of_rows = read.values.reshape(target.shape)
            has_other_cell |= read.is_invalid
            unreadable += _check_readable(table, column, read)
            _refuse_doubts(AskedColumn(column, table, notation, read, read.values), known=known)
            if isinstance(column, DateColumn) and not column.last and have_short_year(read.source).any():
                without_century.append(f"{column.name} has two-digit years, {_USUAL_CENTURY}")
        has_fitting_cell |= ~np.isnan(numbers_of_rows).all(axis=1)
        if isinstance(column, NumberColumn) and not known:
            outside += _range_notes(column, numbers_of_rows)
    notes = (
        *summarised(unknown, "columns have words that are not in the schema"),
        *summarised(unreadable, "columns have cells that cannot be read"),
        *summarised(outside, "columns have values outside the range in the schema"),
        *summarised(without_century, "columns have two-digit years"),
    )
    return Encoded(values, notes, has_fitting_cell, has_other_cell, tuple(bounded))


def _check_width(table: Table, column: Column) -> None:
    """Raise TableError if the cells, which can be arrays, have another length than the schema declares."""
    declared = column.width if isinstance(column, NumberColumn) else 1
    found = math.prod(table.columns[column.name].shape[1:])
    if found != declared:
        raise TableError(f"{table.source}: {column.name} has {found} values in each row, not {declared}")


def _has_plain_numbers(table: Table, column: Column) -> bool:
    """Return whether a column needs no reading. For a large array, that would take much time and memory."""
    if not isinstance(column, NumberColumn) or column.gap_codes or column.name in table.value_labels:
        return False
    cells = table.cells(column.name)
    if isinstance(cells, Cells) or cells.dtype.kind not in "iuf":
        return False
    return cells.dtype.kind != "f" or not (np.abs(cells) > np.finfo(np.float32).max).any()


def _without_open_ranges(column: Column, read: ReadColumn) -> ReadColumn:
    """Reject cells such as `65-` in a column that has had no negative numbers."""
    cells = read.source
    if not isinstance(column, NumberColumn) or column.low < 0 or not isinstance(cells, Cells):
        return read
    negative = np.unique(cells.codes[read.values < 0]).tolist()
    open_ranges = [code for code in negative if re.fullmatch(r"\d+-", str(cells.values[code]))]
    return read.rejecting(np.isin(cells.codes, open_ranges)) if open_ranges else read


def _unknown_words(column: CategoryColumn, read: ReadColumn) -> list[str]:
    rows = np.flatnonzero(read.values == len(column.categories))
    if not len(rows):
        return []
    (word,) = read.texts(rows[:1])
    return [f"{column.name}: {number_of(len(rows), 'words')} not in the schema, such as {quoted(word)}"]


def _check_readable(table: Table, column: Column, read: ReadColumn) -> list[str]:
    """Return a note on cells that count as empty because they cannot be read. Raise TableError if there are many."""
    rows = np.flatnonzero(read.is_invalid)
    if not len(rows):
        return []
    name = column.name
    (cell,) = read.texts(rows[:1])
    row = table.row(int(rows[0]))
    kind = {"number": "finite number", "date": "date"}.get(column.type, "yes or no")
    if isinstance(column, NumberColumn) and column.unit:
        kind += f" in {column.unit}"
    if read.fitting < READABLE_SHARE * (read.fitting + len(rows)):
        raise TableError(
            f"{table.source}, {row}, column {name}: {quoted(cell)} is not a {kind}",
            hint=f"correct it, or leave the column out: --without {name!r}",
        )
    others = f", like {number_of(len(rows) - 1, 'other cells')}" if len(rows) > 1 else ""
    return [f"{name}: {quoted(cell)} in {row} is not a {kind} and counts as empty{others}"]


def _refuse_doubts(column: AskedColumn, *, known: bool) -> None:
    """Raise TableError for cells that would be misread. A model may have been trained with placeholders."""
    if column.values.ndim > 1:
        return
    name = column.declared.name
    for asked in chain(numbers.questions(column), dates.questions(column)):
        is_open = asked.question == "mixed" or (asked.question == "placeholders" and known)
        if is_open and matters_to_networks(asked, column):
            hint = f"{_REMEDIES[asked.question]}, or leave the column out: --without {name!r}"
            raise TableError(f"{column.table.source}: {asked.in_words(name)}", hint=hint)


def is_far_outside(column: NumberColumn, values: NDArray[Any], *, ranges: int) -> NDArray[np.bool]:
    """Return which values lie outside the schema's range by more than this many of its widths, if it has a width."""
    margin = ranges * (column.high - column.low) or math.inf
    return (values < column.low - margin) | (values > column.high + margin)


def _range_notes(column: NumberColumn, values: NDArray[Any]) -> list[str]:
    count = int(np.count_nonzero((values < column.low) | (values > column.high)))
    # Some honest values always lie outside the range of sites.
    are_most = count > max(_FEW_OUTSIDE, values.size / 2)
    if not count or (column.is_around_mean and not are_most and not is_far_outside(column, values, ranges=1).any()):
        return []
    return [f"{column.name}: {number_of(count, 'values')} outside {column.low:g} to {column.high:g}"]
