"""Get the cells of spreadsheets, Parquet files and arrays."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Any

from numpy.typing import NDArray

from fedbus.data.errors import TableError, importing, reading
from fedbus.data.formats.arrays import read_arrays
from fedbus.data.formats.child_process import read_in_child
from fedbus.data.formats.fixed.rows import FileRows, named_rows
from fedbus.data.formats.typed_tables import MEMORY_PER_BYTE, load_sheets, parquet_classes
from fedbus.data.tables.few_bits import as_typed


def read_sheets(path: Path, sheet: str | None) -> dict[str, list[list[Any]]]:
    """Return the rows of one sheet, or of each visible one. Raise TableError."""
    return _in_child(partial(load_sheets, sheet=sheet), path, "python_calamine")


def read_parquet_rows(path: Path) -> FileRows:
    """Return the rows of a Parquet file. Raise TableError, and SourceMissingError without polars."""
    with importing("polars", "reading Parquet files", "parquet"):
        return _rows_of(_in_child(_load_parquet, path, "polars"))


def read_array_rows(path: Path) -> FileRows:
    """Return the rows of a file with one array for each column. Raise TableError for other arrays."""
    arrays = read_arrays(path)
    if {array.ndim for array in arrays.values()} != {1} or len({*map(len, arrays.values())}) != 1:
        raise TableError(f"{path} is not a plain table", hint="save one array for each column, or a CSV file")
    return _rows_of({name: _cells_of(array) for name, array in arrays.items()})


def _cells_of(array: NDArray[Any]) -> list[Any]:
    # `tolist` would turn dates with nanoseconds into numbers.
    return list((array.astype("datetime64[us]") if array.dtype.kind == "M" else as_typed(array)).tolist())


def _rows_of(columns: Mapping[str, list[Any]]) -> FileRows:
    return named_rows([*columns], enumerate(zip(*columns.values(), strict=True), 1))


def _in_child[T](read: Callable[[Path], T], path: Path, package: str) -> T:
    with reading(path, TableError, OSError, hint="save it again, or as CSV"):
        return read_in_child(read, path, growth=MEMORY_PER_BYTE, packages=[package])


def _load_parquet(path: Path) -> dict[str, list[Any]]:
    import polars

    classes = parquet_classes(path)
    columns = {}
    for column in polars.read_parquet(path):
        if column.name in classes:
            names = dict(enumerate(classes[column.name]))
            columns[column.name] = [names.get(id_) for id_ in column.to_list()]
        else:
            columns[column.name] = _parquet_cells(column)
    return columns


def _parquet_cells(column: Any) -> list[Any]:
    """Return the cells of a column, without the types of which Python cannot hold every value."""
    import polars

    if column.dtype.is_nested():
        return [None if is_null else [] for is_null in column.is_null()]
    if column.dtype.is_decimal():
        column = column.cast(polars.Float64)
    elif column.dtype == polars.Float32:
        column = polars.Series(as_typed(column.to_numpy()), nan_to_null=True)
    elif column.dtype in (polars.Date, polars.Datetime):
        # For a date beyond the year 9999, numpy returns a number.
        return ["(no date)" if isinstance(cell, int) else cell for cell in _cells_of(column.to_numpy())]
    elif column.dtype.is_temporal():
        column = column.to_physical()
    return list(column.to_list())
