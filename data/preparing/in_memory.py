"""Turn the Python objects passed to `fedbus.prepare` into tables, as if they had been read from files.

These are pairs (x, y), dictionaries of columns or of splits, data frames, and datasets of torch and Hugging Face. They
are recognised by their attributes, so that none of these libraries has to be installed or imported.
"""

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
from fedbus.data.tables.column_arrays import as_column
from fedbus.data.tables.data_frames import table_of_frame
from fedbus.data.tables.table import Table
from fedbus.data.wording import OTHER_DATA

_NAME = "the dataset"
_HINT = f"pass (x, y), a dict of columns, or a dataset with a length whose items are pairs or dicts: see {OTHER_DATA}"
_MIN_SIDE = 8
"""Fewest pixels on a side of an image. Narrower arrays are signals."""
_CHANNELS = (1, 3)
"""Numbers of channels of grey and of RGB images."""
_PixelRanges = dict[str, tuple[Any, Any]]
"""The values that become black and white, by column. The first part sets them, so that all parts are scaled alike."""


def with_tables(request: Preparation, users: Any = None) -> Preparation:
    """Return a request with tables in place of the Python objects that are its source and its held-out examples.

    `request.held_out` is a share of the source, a separate source, or None to use the source's own part for evaluation.
    `users` names the owner of each example of the source. Raises TableError for objects of an unknown form.
    """
    source: Any = request.source
    held_out: Any = request.held_out
    ranges: _PixelRanges = {}
    if not isinstance(source, Path):
        parts = _parts(source, request, ranges, users)
        # `merge_parts` and `choose_parts` are written for files, so they get `_NAME` as the path for their messages.
        notes: list[str] = []
        # If the request asks for its own split (a share, by user, or the latest rows), the existing parts are pooled.
        divides_anew = isinstance(held_out, float) or request.split or (request.latest and held_out is None)
        if divides_anew:
            source = merge_parts(Path(_NAME), parts, request, notes.append)
        elif held_out is None:
            source, *for_evaluation = choose_parts(Path(_NAME), parts, request, notes.append)
            held_out = for_evaluation[0] if for_evaluation else None
        else:
            # The held-out examples come from elsewhere, so only the source's training part is used.
            source = parts.get(TRAIN, next(iter(parts.values())))
        source = source.noting(*notes)
        # Name the y of a pair (x, y) as the label. Otherwise, a column of x with a name like "class" could be guessed.
        # If `text` names a column of texts, the label stays unset.
        if not request.label:
            request = replace(request, label=None if request.text else source.label)
    elif users is not None:
        raise TableError(f"{source} is not in memory, so user must be the name of a column")
    if not isinstance(held_out, float | Path | Table | None):
        # The held-out examples are still a Python object. All of its parts serve for evaluation.
        held_out = merge_parts(Path(_NAME), _parts(held_out, request, ranges), request)
    return replace(request, source=source, held_out=held_out)


def _parts(source: Any, options: SourceOptions, ranges: _PixelRanges, users: Any = None) -> dict[str, Table]:
    """Return a table for each part of an object, such as train and test."""
    if isinstance(source, Mapping) and TRAIN in source:
        # This is a dictionary of splits. Its keys name the parts, whatever the inner call names them.
        tables = {}
        for part, split in _splits(source).items():
            for table in _parts(split, options, ranges, users).values():
                tables[part] = table
        return tables
    table = _table(source)
    if users is not None:
        table = replace(table.with_columns({**table.columns, "user": _column("user", users)}), user="user")
        rows = len(next(iter(table.columns.values())))
        if len(users) != rows:
            raise TableError(f"user has {len(users)} entries for {rows} examples", hint="name the user of each example")
    if _is_frame(source):
        return {TRAIN: table}
    # A column called "user" names the users, unless an option gives it another purpose or names other users.
    has_free_user_column = "user" in table.columns and "user" not in options.column_names
    if has_free_user_column and not table.user and not options.user:
        table = replace(table, user="user")
    # Names of arrays can mark parts too, as x_train and x_test do.
    return {part: _with_pixels(arrays, ranges) for part, arrays in array_parts(table, options).items()}


def _splits(source: Mapping[str, Any]) -> dict[str, Any]:
    """Return the entries by part, training first. A key such as "val" counts, unlike "x_val"."""
    splits = {}
    for key in (TRAIN, *source):
        parsed = part_name(key)
        if not parsed.rest:
            splits[parsed.part] = source[key]
    return splits


def _is_frame(source: Any) -> bool:
    return hasattr(source, "columns") and hasattr(source, "dtypes")


def _table(source: Any) -> Table:
    """Return the columns of one object. The second item of a pair becomes the label."""
    if _is_frame(source):
        return table_of_frame(source)
    is_hugging_face = hasattr(source, "with_transform") and hasattr(source, "features")
    features = source.features.to_dict() if is_hugging_face else {}
    # A dataset with a transform has the format "custom", and has to be read item by item.
    if features and source.format["type"] != "custom":
        # Images and sound stay encoded.
        source = source.select_columns(source.format["columns"]).to_dict()
    elif not isinstance(source, Mapping | tuple):
        source = _items(source)
    columns: dict[str, Any] = {}
    for name, values in _named(source).items():
        if _is_frame(values) and not is_label_name(str(name)):
            # The x of a pair can be a whole data frame, whose columns all become inputs.
            columns |= table_of_frame(values).columns
        elif hasattr(values, "__len__") and not isinstance(values, str):
            unique_name = f"{name}_" if name in columns else str(name)
            columns[unique_name] = _column(name, values)
    if not any(map(len, columns.values())):
        raise TableError(f"{_NAME} has no examples", hint=_HINT)
    if [*columns] == ["x", "y"] and all(isinstance(cell, str) for cell in columns["x"]):
        columns = {"text": columns["x"], "y": columns["y"]}
    # Only a pair declares its label, which is the last column.
    label = list(columns)[-1] if type(source) is tuple else None
    return replace(with_features(_NAME, columns, features), label=label)


def _items(dataset: Any) -> dict[str, Any]:
    """Return the columns of a dataset's items, and its class names if it has them as in torchvision."""
    if not (hasattr(dataset, "__len__") and hasattr(dataset, "__getitem__")):
        raise TableError(f"cannot read examples by their index from this {type(dataset).__name__}", hint=_HINT)
    rows = []
    for index in range(len(dataset)):
        rows.append({name: _cell(cell) for name, cell in _named(dataset[index]).items()})
    names = dict.fromkeys(name for row in rows for name in row)
    columns = {name: [row.get(name) for row in rows] for name in names}

    # A `Subset` of torch wraps the dataset that has the class names.
    while hasattr(dataset, "indices") and hasattr(dataset, "dataset"):
        dataset = dataset.dataset
    if getattr(dataset, "target_transform", None):
        # The labels may no longer be positions in the list of classes.
        return columns
    classes = getattr(dataset, "classes", None)
    if isinstance(classes, list | tuple):
        # This is no column of examples. `array_parts` later takes it as the list of class names.
        columns["classes"] = list(map(str, classes))
    return columns


def _named(item: Any) -> Mapping[Any, Any]:
    """Return a mapping as it is, and a pair with the names x and y. Raise TableError for anything else."""
    if isinstance(item, Mapping):
        return item
    if isinstance(item, tuple | list) and len(item) == 2:
        return {"x": item[0], "y": item[1]}
    raise TableError(f"cannot tell inputs and label apart in this {type(item).__name__}", hint=_HINT)


def _cell(value: Any) -> Any:
    """Convert a value into a cell. Tensors become arrays, and images are encoded as the library `datasets` does it."""
    if isinstance(value, Image.Image):
        stream = io.BytesIO()
        format_ = "PNG" if value.mode in ("L", "P", "RGB", "RGBA") else "TIFF"
        value.save(stream, format_, compress_level=1, exif=value.getexif())
        value = stream.getvalue()
    if isinstance(value, bytes):
        return {"bytes": value, "path": None}
    if hasattr(value, "__array__"):
        # This copies the values, because a dataset may fill the same array for each item.
        array = np.array(dense(value))
        return array if array.ndim else array.item()
    return value


def _column(name: str, values: Any) -> NDArray[Any]:
    """Convert a series, a tensor, an array or a list into an array [n, ...]. Raise TableError if that is impossible."""
    # A nested dictionary or a Hugging Face dataset suggests a dictionary of splits that lacks the one for training.
    if isinstance(values, Mapping) or hasattr(values, "with_transform"):
        raise TableError(f"{name} is not a column, and there is no split {TRAIN!r}", hint=_HINT)
    if hasattr(values, "to_frame"):
        (values,) = table_of_frame(values.to_frame()).columns.values()
    if hasattr(values, "shape"):
        array: NDArray[Any] = np.asarray(dense(values))
        # Truth values, numbers and dates need no conversion.
        if array.dtype.kind in "biufM":
            return np.atleast_1d(array)
        values = array
        if values.dtype.kind == "S":
            values = np.char.decode(values, "utf-8", "replace")
        values = values.tolist()
    cells = [*map(_cell, values)]
    if not any(isinstance(cell, np.ndarray) for cell in cells):
        return as_column(cells)
    if len({np.shape(cell) for cell in cells}) > 1:
        raise TableError(f"the arrays in {name} differ in shape", hint=f"resize or pad them: see {OTHER_DATA}")
    return np.stack(cells)


def _with_pixels(table: Table, ranges: _PixelRanges) -> Table:
    """Convert the columns that look like images to uint8 [n, height, width, channels], and add them to `ranges`.

    These are finite arrays with four axes, with 1 or 3 channels either first, as in torch, or last. Arrays that are
    uint8 already stay as they are.
    """
    for name, array in table.columns.items():
        if array.ndim != 4 or array.dtype in (np.uint8, object) or not np.isfinite(array).all():
            continue
        channel_axis = 1 if array.shape[1] in _CHANNELS else 3
        images = np.moveaxis(array, channel_axis, 3).astype(np.float32)
        if images.shape[3] not in _CHANNELS or min(images.shape[1:3]) < _MIN_SIDE:
            continue
        low, high = ranges.setdefault(name, _black_and_white(images))
        pixels = ((images - low) * (255 / (high - low))).round().clip(0, 255).astype(np.uint8)
        note = f"{name} has images, in which {np.min(low):.3g} became black and {np.max(high):.3g} white"
        table = table.with_columns({**table.columns, name: pixels}).noting(note)
    return table


def _black_and_white(images: NDArray[np.float32]) -> tuple[Any, Any]:
    """Return 0 and 1, or 0 and 255, if the images seem to use that range. Otherwise, return each channel's extremes."""
    low = images.min(axis=(0, 1, 2))
    high = images.max(axis=(0, 1, 2))
    for white in (1, 255):
        if low.min() >= 0 and white / 2 < high.max() <= white:
            return 0, white
    # A range for each channel undoes the usual normalisation. A constant channel must not cause a division by zero.
    return low, np.where(high > low, high, low + 1)
