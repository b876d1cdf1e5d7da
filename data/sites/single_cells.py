"""Read each cell of a table by itself, for a site with a privacy budget.

Differential privacy adds noise that hides the contribution of one row. That only works if a row cannot affect the
others. But the usual readers judge a column as a whole, so one row can change how all others are read, or cause an
error. Here a cell that does not fit counts as missing (a gap, NaN). Only the `Notation` of the file, such as its
decimal sign, follows from all rows.

`Cells` has the distinct cells of a column in `values`. Its `spread` turns a number for each into a number for each row.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Sequence

import numpy as np
from numpy.typing import NDArray

from fedbus.data.class_names import lookup_key
from fedbus.data.sites.column_kinds import has_id_name
from fedbus.data.tables.content import CellKind, read_as
from fedbus.data.tables.notation import Notation, days_in, is_date, numbers_in, without_unit
from fedbus.data.tables.schema import CategoryColumn, ClassLabel, Column, DateColumn, NumberColumn, QuantityLabel
from fedbus.data.tables.spellings import plain_label
from fedbus.data.tables.table import Cells, Table, as_text, distinct_cells

Floats = NDArray[np.float64]


def is_named_id(table: Table, name: str) -> bool:
    """Return whether the header alone shows that a column has ids. Its values must not decide that."""
    return name in table.nameless or has_id_name(name)


def cells_of(table: Table, name: str) -> Cells:
    """Return the distinct cells of a column, whichever type the reader of the file has given the column."""
    column = table.cells(name)
    if not isinstance(column, Cells) and column.dtype.kind == "M":
        # Typed dates become text, so that they are read like the dates of a CSV file.
        column = np.where(np.isnat(column), "", column.astype("datetime64[s]").astype(str)).astype(object)
    return column if isinstance(column, Cells) else distinct_cells(column)


def words_of(cells: Cells) -> list[str]:
    """Return each distinct cell as a word."""
    return [plain_label(as_text(value) or "") for value in cells.values]


def numbers_of(kind: CellKind, cells: Cells, notation: Notation, unit: str = "") -> Floats:
    """Return a number for each row: the number itself, the days since 1970, or 1 for yes. Other cells are NaN."""
    if kind == "date":
        return cells.spread(_days(words_of(cells), notation))
    if kind == "yes-no":
        return read_as(kind, cells, notation).numbers.astype(np.float64)
    # One cell such as "1.5-" makes `numbers_in` read every "2-" as negative. Always adding such a cell keeps the
    # result independent of the other rows. The added cell's number is dropped again.
    values = [*without_unit(cells, unit).values, f"1{notation.decimal}5-"]
    return cells.spread(numbers_in(values, notation.decimal)[:-1])


def _days(words: Sequence[str], notation: Notation) -> Floats:
    """Return each word as days since 1970, or NaN.

    `days_in` takes the format from its first dates, so dates of each shape, such as 00.00.0000, are read separately.
    """
    by_shape = defaultdict[str, list[int]](list)
    for index, word in enumerate(words):
        if is_date(word):
            by_shape[re.sub(r"\d", "0", word)].append(index)
    days = np.full(len(words), np.nan)
    for indices in by_shape.values():
        days[indices] = days_in([words[index] for index in indices], day_first=notation.day_first)
    return days


def values_of(column: Column | ClassLabel | QuantityLabel, cells: Cells, notation: Notation) -> Floats:
    """Return a number for each row, by the schema's description of the column.

    Categories and classes give their index. An unlisted category gets the index after the last one, and an unlisted
    class is a gap. Dates are days since the column's `first` date. `gap_codes`, such as -9, stand for gaps.
    """
    match column:
        case CategoryColumn():
            return _indices(cells, column.categories, len(column.categories))
        case ClassLabel():
            return _indices(cells, column.classes, np.nan)
        case DateColumn():
            return numbers_of("date", cells, notation) - float(np.datetime64(column.first, "D").astype(np.int64))
        case QuantityLabel():
            return numbers_of("number", cells, notation, column.unit)
        case NumberColumn():
            numbers = numbers_of("number", cells, notation, column.unit)
            return np.where(np.isin(numbers, column.gap_codes), np.nan, numbers)
    return numbers_of("yes-no", cells, notation)


def _indices(cells: Cells, names: Sequence[str], of_others: float) -> Floats:
    """Return the index of each row's word in `names`, also if it is spelt a little differently, or else `of_others`."""
    exact = {name: index for index, name in enumerate(names)}
    similar = {lookup_key(name): index for name, index in exact.items()}
    indices = [exact.get(word, similar.get(lookup_key(word), of_others)) for word in words_of(cells)]
    return cells.spread(np.array(indices, np.float64))
