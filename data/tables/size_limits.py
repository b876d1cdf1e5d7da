"""Refuse small files that declare huge tables, before a reader spends time and memory on them."""

from __future__ import annotations

import math
from collections.abc import Sequence
from pathlib import Path

from fedbus.data.errors import TableError

HARMLESS_LENGTH = 1_000_000
"""Number of rows, or of values in a row, that a file of any size may declare."""
LENGTH_PER_BYTE = 10
"""Further rows or values that each byte of the file allows. Even compressed, real data need about a bit for each."""
MAX_SPARSE_COLUMNS = 100_000
"""Maximum number of columns of a sparse table. Each one is described in the schema."""
MAX_SPARSE_CELLS = 200_000_000
"""Maximum number of cells of a sparse table. Its zeros are written out, so a small file can need gigabytes."""


def check_shape(path: Path, name: str, shape: Sequence[int]) -> None:
    """Raise TableError if an array has more rows, or more values in a row, than a file of this size can describe.

    Preparing takes time and memory for each of them, even if the array takes none, as with the shape [10**10, 0].
    """
    most = HARMLESS_LENGTH + LENGTH_PER_BYTE * path.stat().st_size
    rows = shape[0] if len(shape) else 0
    # Skip axes of length 0, which would hide a huge axis in the product.
    values_per_row = math.prod(filter(None, shape[1:]))
    if max(rows, values_per_row, 0) > most:
        raise TableError(
            f"{path}: {name} has the shape {list(shape)}, but a file of this size may have at most {most:,} rows, and "
            "as many values in a row",
            hint="if the shape is right, save the data without compression",
        )


def check_sparse_size(source: str, rows: int, columns: int) -> None:
    """Raise TableError if a table is too large with its zeros written out."""
    if columns > MAX_SPARSE_COLUMNS or rows * columns > MAX_SPARSE_CELLS:
        raise TableError(
            f"{source} has {rows:,} rows of {columns:,} columns; the maximum is {MAX_SPARSE_COLUMNS:,} columns and "
            f"{MAX_SPARSE_CELLS:,} cells, including zeros",
            hint="keep the most useful columns, or fewer rows",
        )
