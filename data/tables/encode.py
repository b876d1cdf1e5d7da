"""Place the columns of a table in the input vectors of a model, as the table's schema describes them.

Numbers stay as they are, yes and no become 1 and 0, and a date becomes the days since its column's `first` day.
Categories are one-hot encoded, with one more position for all words that the schema does not list.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

import numpy as np
from numpy.typing import NDArray

from fedbus.data.tables.columns import width_of
from fedbus.data.tables.schema import CategoryColumn, Column, TableSchema, names_of


def positions_of(columns: Sequence[Column]) -> Iterator[tuple[Column, slice]]:
    """Yield each column with the positions of its values in an example."""
    first = 0
    for column in columns:
        width = len(names_of(column))
        yield column, slice(first, first + width)
        first += width


def fillings_of(schema: TableSchema) -> NDArray[np.float32]:
    """Return the number that replaces each missing value of an example, or NaN if the schema has none."""
    fillings = np.full(width_of(schema.columns), np.nan, np.float32)
    for column, positions in positions_of(schema.columns):
        if not isinstance(column, CategoryColumn) and column.gap is not None:
            fillings[positions] = column.gap
    return fillings


def put_values(column: Column, values: NDArray[np.float64], target: NDArray[np.float32]) -> None:
    """Write a column's `ReadColumn.values` into its positions [n, width]. A missing category has only zeros."""
    if isinstance(column, CategoryColumn):
        filled = np.flatnonzero(~np.isnan(values))
        target[:] = 0
        target[filled, values[filled].astype(np.intp)] = 1
    else:
        target[:] = values.reshape(target.shape)
