"""Convert a table of typed values to a data frame or to CSV."""

from __future__ import annotations

import importlib.util
from collections.abc import Sequence
from datetime import datetime
from typing import TYPE_CHECKING, Any, NamedTuple, cast

from fedbus.bus.process.installation import PackageMissingError, import_package, install_command
from fedbus.data.csv_text import csv_text

if TYPE_CHECKING:
    from pandas import DataFrame


class ResultTable(NamedTuple):
    """Rows, and the Python type of each column. Any value may be ``None``. A data frame has the notes in ``attrs``."""

    columns: dict[str, type]
    rows: Sequence[tuple[Any, ...]]
    notes: tuple[str, ...] = ()


def as_frame(table: ResultTable) -> DataFrame:
    """Return the table as a data frame of pandas, which fedbus requires. If it was removed, polars takes its place."""
    for library, convert in (("pandas", as_pandas), ("polars", as_polars)):
        if importlib.util.find_spec(library) is not None:
            return cast("DataFrame", convert(table))
    raise PackageMissingError("tables need pandas or polars", hint=install_command("pandas"))


def as_pandas(table: ResultTable) -> Any:
    """Return the table as a ``pandas.DataFrame``."""
    pandas = import_package("pandas", "pandas")
    types = {float: "float64", int: "int64", datetime: "datetime64[us, UTC]"}
    columns = zip(*table.rows, strict=True) if table.rows else [()] * len(table.columns)
    series = {}
    for (name, kind), values in zip(table.columns.items(), columns, strict=True):
        # Only the type with a capital letter can hold missing integers.
        dtype = "Int64" if kind is int and None in values else types.get(kind)
        series[name] = pandas.Series(list(values), dtype=dtype)
    frame = pandas.DataFrame(series)
    frame.attrs["notes"] = list(table.notes)
    return frame


def as_polars(table: ResultTable) -> Any:
    """Return the table as a ``polars.DataFrame``."""
    polars = import_package("polars", "fedbus[parquet]")
    schema = {name: polars.Datetime("us", "UTC") if kind is datetime else kind for name, kind in table.columns.items()}
    return polars.DataFrame(table.rows, schema=schema, orient="row")


def as_csv(table: ResultTable) -> str:
    """Return the table as CSV with a header. Missing values are empty, and times are UTC in ISO 8601.

    An apostrophe precedes texts that a spreadsheet would read as a formula. Control characters become escapes.
    """
    return csv_text((table.columns, *table.rows))
