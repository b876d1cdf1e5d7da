"""Read tables whose cells have types: spreadsheets, Parquet files, and datasets of Hugging Face.

Spreadsheets are those of Excel (.xlsx, .xlsm, .xlsb, .xls) and OpenDocument (.ods). The library `datasets` saves a
dataset with `save_to_disk`, as a folder with Arrow files and a JSON file that describes their columns.

Each format has a function `_load_…`, which runs in a child process with limits. "Features" are the column types that
`datasets` declares, such as the names of class ids.
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import numpy as np

from fedbus.data.errors import TableError, importing, incomplete_table_error, reading
from fedbus.data.formats.child_process import read_in_child
from fedbus.data.formats.data_rows import tidy_table
from fedbus.data.formats.layout import layout_of_cells
from fedbus.data.formats.part_names import WHOLE, group_by_part
from fedbus.data.tables.column_arrays import as_column, object_column
from fedbus.data.tables.marks import is_index
from fedbus.data.tables.size_limits import check_shape
from fedbus.data.tables.table import Doubt, Table
from fedbus.data.wording import some_of

_STATE = "state.json"
_FEATURES = "dataset_info.json"
_SPLITS = "dataset_dict.json"
MEMORY_PER_BYTE = 2_000
"""Most bytes of memory for a byte of a file. Parquet stores a word in a few bits, and Python in about 60 bytes."""


def read_spreadsheet(path: Path, *, sheet: str | None = None) -> Table:
    """Return the columns of a sheet: the one named `sheet`, or the visible one with most rows.

    Numbers, dates and truth values keep their type. Raises TableError if the file cannot be read or has no such sheet.
    """
    read = partial(_load_spreadsheet, sheet=sheet)
    return read_with_child(read, path, "python_calamine", hint="open it and save it again as .xlsx or .csv")


def read_with_child(read: Callable[[Path], Table], path: Path, *packages: str, hint: str) -> Table:
    """Return the table that a child process reads with some packages. Raise TableError if that fails."""
    with reading(path, TableError, OSError, hint=hint):
        table = read_in_child(read, path, growth=MEMORY_PER_BYTE, packages=packages)
        for name, column in table.columns.items():
            check_shape(path, name, column.shape)
    return table


def load_sheets(path: Path, sheet: str | None) -> dict[str, list[list[Any]]]:
    """Return the rows of one sheet, or of each visible one. Call it in a child process."""
    import python_calamine

    # The format is found in the content, because some files have the ending of another one.
    with path.open("rb") as stream, python_calamine.CalamineWorkbook.from_filelike(stream) as book:
        visible = [
            metadata.name
            for metadata in book.sheets_metadata
            if metadata.typ == python_calamine.SheetTypeEnum.WorkSheet
            and metadata.visible == python_calamine.SheetVisibleEnum.Visible
        ]
        if sheet is not None and sheet not in book.sheet_names:
            raise TableError(
                f"{path} has no sheet {sheet!r}; it has {some_of(book.sheet_names, 20)}", hint="correct --sheet"
            )
        candidates = visible or book.sheet_names
        names = candidates if sheet is None else [sheet]
        # Keep empty rows at the top of a sheet, so that row numbers in messages are those of the spreadsheet.
        return {name: book.get_sheet_by_name(name).to_python(skip_empty_area=False) for name in names}


def _load_spreadsheet(path: Path, sheet: str | None) -> Table:
    sheets = load_sheets(path, sheet)
    chosen = max(sheets, key=lambda name: len(sheets[name]))
    table = _sheet_table(str(path), sheets[chosen])
    if len([rows for rows in sheets.values() if rows]) > 1:
        note = (
            f"{path.name} has {len(sheets)} sheets, and the longest was read: {chosen!r} (--sheet NAME reads another)"
        )
        table = replace(table, notes=(note, *table.notes))
    others = [name for name in sheets if name != chosen]
    twins = [name for name in others if _has_same_columns(sheets[name], table)]
    if twins:
        message = f"the sheets {chosen!r} and {twins[0]!r} have the same columns, and only the first was read"
        doubt = Doubt(message, "put all rows that belong to the table into one sheet, and delete or hide the other")
        table = table.doubting(doubt)
    return table


def _has_same_columns(rows: list[list[Any]], table: Table) -> bool:
    layout = layout_of_cells(rows)
    return (
        layout is not None and bool(layout.header) and len(rows) > layout.first and {*layout.names} == {*table.columns}
    )


def _sheet_table(source: str, rows: list[list[Any]]) -> Table:
    layout = layout_of_cells(rows)
    if layout is None:
        raise incomplete_table_error(source)
    columns = [object_column([row[index] for row in rows[layout.first :]]) for index in range(len(layout.names))]
    table = tidy_table(source, columns, layout)
    return table.with_columns({name: as_column(cells.tolist()) for name, cells in table.columns.items()})


def read_parquet(path: Path) -> Table:
    """Return the columns of a Parquet file, with the class names that the library `datasets` stores in it.

    Raises SourceMissingError without polars, and TableError if the file cannot be read.
    """
    with importing("polars", "reading Parquet files", "parquet"):
        return read_with_child(_load_parquet, path, "polars", hint="write the file again, or as CSV")


def _load_parquet(path: Path) -> Table:
    import polars

    frame = polars.read_parquet(path)
    return Table(
        str(path),
        {column.name: _parquet_column(column) for column in frame},
        classes=parquet_classes(path),
        nameless=frozenset(filter(is_index, frame.columns)),
    )


def parquet_classes(path: Path) -> dict[str, tuple[str, ...]]:
    """Return the class names that the library `datasets` has stored in a file. Call it in a child process."""
    import polars

    metadata = polars.read_parquet_metadata(path)
    return _class_names(json.loads(metadata.get("huggingface", "{}")).get("info", {}).get("features", {}))


def _class_names(features: Mapping[str, Any]) -> dict[str, tuple[str, ...]]:
    """Return the class names of each column of class ids, from the features of a dataset of the library `datasets`."""
    return {
        name: tuple(feature["names"])
        for name, feature in features.items()
        if isinstance(feature, Mapping) and feature.get("_type") == "ClassLabel"
    }


def _parquet_column(column: Any) -> Any:
    if column.dtype.is_numeric() and not column.dtype.is_decimal():
        # Missing integers become NaN.
        return column.to_numpy()
    return as_column(column.to_list())


def is_saved(folder: Path) -> bool:
    """Return whether the folder has the files of `save_to_disk`."""
    return (folder / _SPLITS).is_file() or ((folder / _STATE).is_file() and (folder / _FEATURES).is_file())


def read_saved(folder: Path) -> dict[str, Table]:
    """Return the tables of a saved dataset by part, such as train and test, or under `WHOLE` if it is undivided.

    Images are Python dictionaries with `bytes` or `path`.

    Raises TableError if the folder cannot be read, or if its splits are not one each for training and evaluation.
    Raises SourceMissingError without nanoarrow.
    """
    if not (folder / _SPLITS).is_file():
        return {WHOLE: _read_split(folder)}
    declared = _read_json(folder / _SPLITS).get("splits", [])
    # Each split is a subfolder. Ignore names with a path, which could lead out of the folder.
    splits = [name for name in declared if _is_plain_name(name)]
    if len(splits) == 1:
        return {WHOLE: _read_split(folder / splits[0])}
    groups = group_by_part(splits)
    # Here, `WHOLE` lists the splits that belong to no part, such as "unsupervised". They are not used.
    groups.pop(WHOLE, None)
    if not groups or any(len(names) > 1 for names in groups.values()):
        raise TableError(
            f"{folder} has several splits: {some_of(splits)}",
            hint=f"choose one of them: {folder}/SPLIT, and another one with --held-out",
        )
    return {part: _read_split(folder / names[0]) for part, names in groups.items()}


def _is_plain_name(name: str) -> bool:
    return Path(name).name == name and name != ".."


def _read_split(folder: Path) -> Table:
    """Return the rows of all Arrow files of one split as a table."""
    features = _read_json(folder / _FEATURES).get("features") or {}
    files = [folder / file["filename"] for file in _read_json(folder / _STATE).get("_data_files", [])]
    with importing("nanoarrow", "reading a folder saved by the library datasets", "arrow"):
        tables = [read_with_child(_load_arrow, file, "nanoarrow", hint="save the dataset again") for file in files]
    batches = [table.columns for table in tables if table.columns]
    if not batches:
        raise TableError(f"{folder} has no rows")
    with reading(folder, TableError, KeyError, ValueError, hint="save the dataset again"):
        return with_features(str(folder), _joined(batches), features)


def with_features(source: str, columns: Mapping[str, Any], features: Mapping[str, Any]) -> Table:
    """Return a table with the class names and the pixels that the features of the library `datasets` declare."""
    pixels = {name: column.astype(np.uint8) for name, column in columns.items() if _is_pixels(features.get(name))}
    return Table(source, {**columns, **pixels}, classes=_class_names(features))


def _load_arrow(file: Path) -> Table:
    """Return the columns of an Arrow stream. nanoarrow needs a fiftieth of pyarrow's disk space."""
    import nanoarrow

    with nanoarrow.ArrayStream.from_path(str(file)) as stream:
        batches = [
            {column.name: _arrow_column(batch.child(index)) for index, column in enumerate(batch.schema.fields)}
            for batch in stream
        ]
    return Table(str(file), _joined(batches) if batches else {})


def _joined(batches: Sequence[Mapping[str, Any]]) -> dict[str, Any]:
    return {name: np.concatenate([batch[name] for batch in batches]) for name in batches[0]}


def _arrow_column(column: Any) -> Any:
    """Return a column as a typed array if it has numbers or equally long lists, and else as Python objects."""
    # `datasets` saves arrays of two and more axes as extension types, which nanoarrow reads as lists.
    values = column.to_pylist()
    if values and isinstance(values[0], int | float | list):
        with contextlib.suppress(ValueError, TypeError):
            return np.array(values)
    return object_column(values)


def _is_pixels(feature: Any) -> bool:
    return isinstance(feature, dict) and feature.get("_type") in ("Array2D", "Array3D") and feature["dtype"] == "uint8"


def _read_json(path: Path) -> dict[str, Any]:
    with reading(path, TableError, OSError, ValueError, RecursionError, hint="save the dataset again"):
        content = json.loads(path.read_text(encoding="utf-8"))
    if not isinstance(content, dict):
        raise TableError(f"{path} is not a JSON object", hint="save the dataset again")
    return content
