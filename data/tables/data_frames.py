"""Convert a data frame of pandas or polars into a `Table`."""

from __future__ import annotations

from typing import Any

from numpy.typing import NDArray

from fedbus.data.errors import TableError
from fedbus.data.tables.column_arrays import as_column
from fedbus.data.tables.table import Table
from fedbus.data.wording import some_of


def table_of_frame(frame: Any) -> Table:
    """Return the columns of a data frame. Raise TableError if two have the same name."""
    names = [str(column) for column in frame.columns]
    repeated = sorted({column for column in names if names.count(column) > 1})
    if repeated:
        raise TableError(f"the data frame has several columns named {some_of(repeated)}", hint="rename them")
    return Table("the data frame", {str(column): _frame_column(frame[column]) for column in frame.columns})


def _frame_column(series: Any) -> NDArray[Any]:
    """Convert a series of pandas or polars to an array of numbers, dates or objects."""
    # Dates with a time zone would be Python objects.
    has_zone = getattr(series.dtype, "tz", None) is not None
    values: NDArray[Any] = series.to_numpy("datetime64[us]") if has_zone else series.to_numpy()
    if values.dtype.kind in "iufb":
        return values
    if values.dtype.kind == "M":
        return values.astype("datetime64[us]")
    # A column of pandas may have several kinds of missing values. Those of polars are None already.
    missing = series.isna() if hasattr(series, "isna") else series.is_null()
    return as_column([None if is_missing else cell for cell, is_missing in zip(series.to_list(), missing, strict=True)])
