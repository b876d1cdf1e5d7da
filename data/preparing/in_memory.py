"""Turn arrays and the datasets of torch and Hugging Face into tables, without importing these libraries."""

from __future__ import annotations

import io
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray
from PIL import Image

from fedbus.data.errors import TableError
from fedbus.data.formats.arrays import dense
from fedbus.data.formats.part_names import TRAIN, part_name
from fedbus.data.formats.typed_tables import with_features
from fedbus.data.preparing.named_arrays import array_parts, is_label_name
from fedbus.data.preparing.options import Preparation, SourceOptions
from fedbus.data.preparing.parts import choose_parts, merge_parts
from fedbus.data.tables.table import Table, as_column, table_of_frame
from fedbus.data.wording import OTHER_DATA

_NAME = "the dataset"
_HINT = f"pass (x, y), a dict of columns, or a dataset with a length whose items are pairs or dicts: see {OTHER_DATA}"
_MIN_SIDE = 8
"""Fewest pixels on a side of an image. Narrower arrays are signals."""


def with_tables(request: Preparation, users: Any = None) -> Preparation:
    """Return a request with tables in place of the Python objects that are its source and its held-out examples.

    `users` has the user of each example of the source. Raises TableError for objects of an unknown form.
    """
    source: Any = request.source
    held_out: Any = request.held_out
    ranges: dict[str, Any] = {}
    if not isinstance(source, Path):
        parts, notes = _parts(source, request, ranges, users), list[str]()
        if isinstance(held_out, float) or request.split or (request.latest and held_out is None):
            source = merge_parts(Path(_NAME), parts, request, notes.append)
        elif held_out is None:
            source, held_out, *_ = *choose_parts(Path(_NAME), parts, request, notes.append), None
        else:
            source = parts.get(TRAIN, next(iter(parts.values())))
        source = source.noting(*notes)
        # The second of a pair is the label, even if an input has a usual name of labels.
        request = replace(request, label=request.label or (None if request.text else source.label))
    elif users is not None:
        raise TableError(f"{source} is not in memory, so user must be the name of a column")
    if not isinstance(held_out, float | Path | Table | None):
        held_out = merge_parts(Path(_NAME), _parts(held_out, request, ranges), request)
    return replace(request, source=source, held_out=held_out)


def _parts(source: Any, options: SourceOptions, ranges: dict[str, Any], users: Any = None) -> dict[str, Table]:
    if isinstance(source, Mapping) and TRAIN in source:
        splits = {found.part: source[name] for name in (TRAIN, *source) if not (found := part_name(name)).rest}
        return {part: table for part in splits for table in _parts(splits[part], options, ranges, users).values()}
    table = _table(source)
    if users is not None:
        table = replace(table.with_columns({**table.columns, "user": _column("user", users)}), user="user")
        if len(users) != (rows := len(next(iter(table.columns.values())))):
            raise TableError(f"user has {len(users)} entries for {rows} examples", hint="name the user of each example")
    if _is_frame(source):
        return {TRAIN: table}
    if not (table.user or options.user) and "user" in {*table.columns} - {*options.column_names}:
        table = replace(table, user="user")
    return {part: _with_pixels(found, ranges) for part, found in array_parts(table, options).items()}


def _is_frame(source: Any) -> bool:
    return hasattr(source, "columns") and hasattr(source, "dtypes")


def _table(source: Any) -> Table:
    if _is_frame(source):
        return table_of_frame(source)
    features = source.features.to_dict() if hasattr(source, "with_transform") and hasattr(source, "features") else {}
    if features and source.format["type"] != "custom":
        # Images and sound stay encoded.
        source = source.select_columns(source.format["columns"]).to_dict()
    elif not isinstance(source, Mapping | tuple):
        source = _items(source)
    columns: dict[str, Any] = {}
    for name, values in _named(source).items():
        if _is_frame(values) and not is_label_name(str(name)):
            columns |= table_of_frame(values).columns
        elif hasattr(values, "__len__") and not isinstance(values, str):
            columns[f"{name}_" if name in columns else str(name)] = _column(name, values)
    if not any(map(len, columns.values())):
        raise TableError(f"{_NAME} has no examples", hint=_HINT)
    if [*columns] == ["x", "y"] and all(isinstance(cell, str) for cell in columns["x"]):
        columns = {"text": columns["x"], "y": columns["y"]}
    return replace(with_features(_NAME, columns, features), label=[*columns][-1] if type(source) is tuple else None)


def _items(dataset: Any) -> dict[str, Any]:
    """Return the columns of a dataset's items, and its class names if it has them as in torchvision."""
    if not (hasattr(dataset, "__len__") and hasattr(dataset, "__getitem__")):
        raise TableError(f"cannot read examples by their index from this {type(dataset).__name__}", hint=_HINT)
    rows = [{name: _cell(cell) for name, cell in _named(dataset[at]).items()} for at in range(len(dataset))]
    columns = {name: [row.get(name) for row in rows] for name in dict.fromkeys(key for row in rows for key in row)}
    while hasattr(dataset, "indices") and hasattr(dataset, "dataset"):
        dataset = dataset.dataset
    names = None if getattr(dataset, "target_transform", None) else getattr(dataset, "classes", None)
    return {**columns, "classes": [*map(str, names)]} if isinstance(names, list | tuple) else columns


def _named(item: Any) -> Mapping[Any, Any]:
    if not (isinstance(item, Mapping) or (isinstance(item, tuple | list) and len(item) == 2)):
        raise TableError(f"cannot tell inputs and label apart in this {type(item).__name__}", hint=_HINT)
    return item if isinstance(item, Mapping) else {"x": item[0], "y": item[1]}


def _cell(value: Any) -> Any:
    if isinstance(value, Image.Image):
        stream, format_ = io.BytesIO(), "PNG" if value.mode in ("L", "P", "RGB", "RGBA") else "TIFF"
        value.save(stream, format_, compress_level=1, exif=value.getexif())
        value = stream.getvalue()
    if isinstance(value, bytes):
        return {"bytes": value, "path": None}
    if hasattr(value, "__array__"):
        # A dataset may fill the same array for each item.
        return array if (array := np.array(dense(value))).ndim else array.item()
    return value


def _column(name: str, values: Any) -> NDArray[Any]:
    if isinstance(values, Mapping) or hasattr(values, "with_transform"):
        raise TableError(f"{name} is not a column, and there is no split {TRAIN!r}", hint=_HINT)
    if hasattr(values, "to_frame"):
        (values,) = table_of_frame(values.to_frame()).columns.values()
    if hasattr(values, "shape") and (values := np.asarray(dense(values))).dtype.kind in "biufM":
        return np.atleast_1d(values)
    if isinstance(values, np.ndarray):
        values = (np.char.decode(values, "utf-8", "replace") if values.dtype.kind == "S" else values).tolist()
    cells = [*map(_cell, values)]
    if not any(isinstance(cell, np.ndarray) for cell in cells):
        return as_column(cells)
    if len({np.shape(cell) for cell in cells}) > 1:
        raise TableError(f"the arrays in {name} differ in shape", hint=f"resize or pad them: see {OTHER_DATA}")
    return np.stack(cells)


def _with_pixels(table: Table, ranges: dict[str, Any]) -> Table:
    """Return a table whose arrays of images have bytes. `ranges` keeps black and white for the next parts."""
    for name, array in table.columns.items():
        if array.ndim != 4 or array.dtype in (np.uint8, object) or not np.isfinite(array).all():
            continue
        images = np.moveaxis(array, 1 if array.shape[1] in (1, 3) else 3, 3).astype(np.float32)
        if images.shape[3] not in (1, 3) or min(images.shape[1:3]) < _MIN_SIDE:
            continue
        # Each channel has its own range, which undoes the usual normalisation.
        low, high = images.min(axis=(0, 1, 2)), images.max(axis=(0, 1, 2))
        usual = [(0, white) for white in (1, 255) if low.min() >= 0 and white / 2 < high.max() <= white]
        low, high = ranges.setdefault(name, usual[0] if usual else (low, np.where(high > low, high, low + 1)))
        pixels = ((images - low) * (255 / (high - low))).round().clip(0, 255).astype(np.uint8)
        note = f"{name} has images, in which {np.min(low):.3g} became black and {np.max(high):.3g} white"
        table = table.with_columns({**table.columns, name: pixels}).noting(note)
    return table
