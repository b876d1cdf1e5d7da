"""Read Parquet files, whose columns are arrays."""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from fedbus.bus.process.installation import install_command
from fedbus.data.errors import SourceMissingError, TableError
from fedbus.data.tables.marks import is_index
from fedbus.data.tables.table import Table, as_column


def read_parquet(path: Path) -> Table:
    """Return the columns of a Parquet file, with the class names that the library `datasets` stores in it.

    Raises SourceMissingError without polars, and TableError if the file cannot be read.
    """
    try:
        import polars
    except ImportError as error:
        raise SourceMissingError(
            "reading Parquet files needs polars", hint=install_command("fedbus[parquet]")
        ) from error
    try:
        frame = polars.read_parquet(path)
        metadata = polars.read_parquet_metadata(path)
        features = json.loads(metadata.get("huggingface", "{}")).get("info", {}).get("features", {})
    except (polars.exceptions.PolarsError, OSError, ValueError) as error:
        raise TableError(f"cannot read {path}: {error}", hint="write the file again, or as CSV") from error
    return Table(
        str(path),
        {column.name: _column(column) for column in frame},
        classes=class_names(features),
        nameless=frozenset(filter(is_index, frame.columns)),
    )


def class_names(features: Mapping[str, Any]) -> dict[str, tuple[str, ...]]:
    """Return the class names of each column of class ids, from the features of a dataset of the library `datasets`."""
    return {
        name: tuple(feature["names"])
        for name, feature in features.items()
        if isinstance(feature, Mapping) and feature.get("_type") == "ClassLabel"
    }


def _column(column: Any) -> Any:
    if column.dtype.is_numeric() and not column.dtype.is_decimal():
        # Missing integers become NaN.
        return column.to_numpy()
    return as_column(column.to_list())
