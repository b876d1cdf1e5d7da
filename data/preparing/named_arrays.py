"""Arrange named arrays as tables: find their parts, their label and its class names, and the axis of their examples.

CIFAR-10 and CIFAR-100 are published as batches of such arrays: as pickles, binary files or files of MATLAB.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import replace
from pathlib import Path
from shlex import quote
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.data.class_names import make_unique
from fedbus.data.errors import TableError
from fedbus.data.formats.arrays import MAX_BYTES, Arrays, array_format, read_arrays
from fedbus.data.formats.part_names import TEST, TRAIN, WHOLE, group_by_part, part_name
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.preparing.unlearned import MASKS_REASON, OWN_CODE_HINT
from fedbus.data.tables.label import LABEL_NAMES, usual_label
from fedbus.data.tables.table import Table
from fedbus.data.wording import some_of

_USER_NAMES = {"user", "users", "subject", "subjects", "client", "clients", "patient", "patients", "writer", "writers"}
_CLASS_NAMES = ("classes", "list_classes", "class_names", "label_names", "target_names")
_SVHN_SHAPE = (32, 32, 3)
"""Shape of the images of SVHN, whose files have the examples on the last axis, and the label 10 for the digit 0."""
_BATCH_NAME = re.compile(r"(data_batch_\d|test_batch|train|test)(\.bin|\.mat)?")
_PLANES = (3, 32, 32)
"""An image has its red, green and blue values one after the other."""
_PIXELS = 3 * 32 * 32
_NAME_LISTS = {"labels": "label_names", "fine_labels": "fine_label_names", "coarse_labels": "coarse_label_names"}
"""Name of the list of class names, for each array of labels."""


def is_label_name(name: str) -> bool:
    """Return whether an array or a file has labels by its name, as ``y_train`` and ``fine_labels`` do."""
    words = part_name(name).words
    is_usual = len(words) == 1 and words <= {*LABEL_NAMES, "gnd"}
    return is_usual or ("names" not in words and not words.isdisjoint({"label", "labels", "targets"}))


def user_among(names: Iterable[str]) -> str | None:
    """Return the first name that means the user of each row, such as ``subject_train`` or ``client_id``."""
    words = {name: part_name(name).words - {"id", "ids"} for name in names}
    return next((name for name in words if len(words[name]) == 1 and words[name] <= _USER_NAMES), None)


def array_parts(table: Table, options: SourceOptions) -> dict[str, Table]:
    """Return a table for each part of a file's arrays, such as ``x_train``, ``y_train``, ``x_test`` and ``y_test``.

    The columns of the parts are then called x and y. If `options` choose an array with its part, there is only one
    table.

    Raises TableError if the arrays have no labels that fit their examples.
    """
    groups = group_by_part(name for name in table.columns if not (name in options.without and part_name(name).part))
    labelled = [part for part, names in groups.items() if any(map(is_label_name, names))]
    named = {*options.column_names}.difference(options.without).intersection(table.columns)
    if TRAIN not in labelled or any(part_name(name).part for name in named):
        return {WHOLE: arranged(table, options)}
    groups.pop(WHOLE, None)
    shared = {name: array for name, array in table.columns.items() if not any(name in own for own in groups.values())}
    parts = {}
    for part, names in groups.items():
        columns = {part_name(name).rest or "x": table.columns[name] for name in names}
        parts[part] = replace(table.with_columns({**columns, **shared}), user=user_among(columns))
    return {part: arranged(found, options, needs_label=part == TRAIN) for part, found in parts.items()}


def arranged(table: Table, options: SourceOptions, *, needs_label: bool = True) -> Table:
    """Return a table of arrays in which each array has one row for each label.

    Arrays of other lengths, and further labels of images, are left out. One-hot labels become class ids.

    Raises TableError if the examples and the labels differ in number, or if an example has several labels. With
    `needs_label`, also raises it if there is only one array.
    """
    table = table.naming(options.column_names)
    columns = {name: _channels_last(array) for name, array in table.columns.items()}
    names = next((columns.pop(name) for name in _CLASS_NAMES if _are_class_names(columns, name, options)), None)
    wanted = [name for name in columns if name not in options.without]
    unchosen = [name for name in wanted if name not in options.column]
    labels = [name for name in unchosen if is_label_name(name)]
    label = options.label or table.label or usual_label(unchosen) or _only_label(labels, columns)
    part = part_name(label or "").part
    foreign = [name for name in unchosen if part and part_name(name).part not in (WHOLE, part)]
    inputs = [name for name in wanted if name not in (label, *foreign) and name in (options.column or wanted)]
    if needs_label and len(wanted) < 2 and not any(columns[name].dtype == object for name in wanted):
        raise TableError(
            f"{table.source} needs an array of examples and one of labels, but has {_shapes_text(columns)}",
            hint="prepare the folder with both files, or save both in one: numpy.savez(FILE, x=..., y=...)",
        )
    if needs_label and label is None and len(inputs) > 1 and all(columns[name].ndim > 2 for name in inputs):
        problem = f"{table.source} has {_shapes_text(columns)} and no labels; if some are masks, {MASKS_REASON}"
        raise TableError(problem, hint=f"add an array y with one label for each example; {OWN_CODE_HINT}")
    if label not in columns or not inputs:
        return table.with_columns(_filled(columns, options, max((len(columns[name]) for name in wanted), default=0)))
    main = max(inputs, key=lambda name: columns[name].size)
    is_images = columns[main].dtype == np.uint8 and columns[main].ndim > 2
    columns[label] = _one_label(table.source, label, columns[label], is_images=is_images)
    rows, notes = len(columns[label]), []
    if len(columns[main]) != rows == columns[main].shape[-1] and table.source.lower().endswith(".mat"):
        columns[main] = np.moveaxis(columns[main], -1, 0)
        if columns[main].shape[1:] == _SVHN_SHAPE and columns[label].dtype != object and columns[label].max() == 10:
            columns[label] = columns[label] % 10
            notes.append("the label 10 stands for the digit 0, as in SVHN")
    if len(columns[main]) != rows:
        raise _lengths_error(table.source, main, len(columns[main]), label, rows)
    unnamed = [name for name in wanted if name not in (label, main, *options.column_names)]
    if others := [name for name in unnamed if len(columns[name]) != rows or name in foreign]:
        notes.append(f"left out, because they do not belong to the rows of {label}: {some_of(others)}")
    if further := [name for name in unnamed if is_images and name in labels and name not in others]:
        notes.append(
            f"the images have further labels, which are left out; to use them instead: --label {quote(further[0])}"
        )
    kept = _filled({name: columns[name] for name in columns if name not in (*others, *further)}, options, rows)
    if unequal := [name for name, array in kept.items() if len(array) != rows]:
        raise _lengths_error(table.source, unequal[0], len(kept[unequal[0]]), label, rows)
    classes = dict(table.classes)
    if names is not None and columns[label].dtype.kind in "iu" and {*columns[label].tolist()} <= {*range(len(names))}:
        classes[label] = make_unique(map(str, names.tolist()))
    return replace(table.with_columns(kept), label=label, classes=classes).noting(*notes)


def _only_label(labels: list[str], columns: Mapping[str, NDArray[Any]]) -> str | None:
    """Return the array with labels by a less usual name. Beside x and z, the array y has coordinates."""
    return labels[0] if len(labels) == 1 and not {"x", "z"} <= {name.lower() for name in columns} else None


def _are_class_names(columns: Mapping[str, NDArray[Any]], name: str, options: SourceOptions) -> bool:
    array = columns.get(name)
    if array is None or array.dtype != object or array.ndim > 1 or name in options.column_names:
        return False
    return len({*array.tolist()}) == len(array) and any(is_label_name(other) for other in columns if other != name)


def _filled(columns: Mapping[str, NDArray[Any]], options: SourceOptions, rows: int) -> dict[str, NDArray[Any]]:
    """Return the columns, with empty cells in those of another length that the options leave out."""
    return {
        name: np.full(rows, "", object) if name in options.without and len(array) != rows else array
        for name, array in columns.items()
    }


def _channels_last(array: NDArray[Any]) -> NDArray[Any]:
    """Return images [n, channels, height, width], as PyTorch has them, as [n, height, width, channels]."""
    if array.dtype == np.uint8 and array.ndim == 4 and array.shape[1] in (1, 3) and array.shape[3] not in (1, 3):
        return np.moveaxis(array, 1, -1)
    return array


def _one_label(source: str, name: str, labels: NDArray[Any], *, is_images: bool) -> NDArray[Any]:
    """Return labels [n] of an array [n], [n, 1], [1, n] or a one-hot one [n, classes]."""
    if labels.dtype == object and any(isinstance(cell, list | dict) for cell in labels):
        problem = f"{source}: {name} has several labels, boxes or masks, but in fedbus an example has one label"
        raise TableError(problem, hint=OWN_CODE_HINT)
    if labels.ndim == 1 or (labels.ndim == 2 and 1 in labels.shape):
        return labels.reshape(-1)
    if labels.ndim == 2 and np.isin(labels, (0, 1)).all() and (labels.sum(axis=1) == 1).all():
        return np.asarray(labels.argmax(axis=1))
    example = "image" if is_images else "example"
    count = " x ".join(map(str, labels.shape[1:]))
    raise TableError(
        f"{source}: {name} has {count} values for each {example}, but in fedbus an {example} has one label"
        + (f"; {MASKS_REASON}" if labels.ndim > 2 else ", not several labels"),
        hint=f"save the arrays again with one label for each {example}"
        + (f", such as {name}[:, 0] for the first of the {count}" if labels.ndim == 2 else "")
        + f"; {OWN_CODE_HINT}",
    )


def _lengths_error(source: str, name: str, length: int, label: str, rows: int) -> TableError:
    return TableError(
        f"{source}: {name} has {length} rows, {label} has {rows}",
        hint=f"save one label for each row, or leave the array out: --without {quote(name)}",
    )


def _shapes_text(columns: Mapping[str, NDArray[Any]]) -> str:
    return some_of([f"{name} {list(array.shape)}" for name, array in columns.items()]) or "no array"


def is_batch(path: Path) -> bool:
    """Return whether a file has images of CIFAR. For CIFAR-100, its class names must lie beside it."""
    if not (_BATCH_NAME.fullmatch(path.name) and path.is_file()):
        return False
    names = ("meta", "meta.mat", "fine_label_names.txt")
    is_cifar = "_batch" in path.name or any(path.with_name(name).is_file() for name in names)
    return is_cifar and (path.suffix == ".bin" or array_format(path) is not None)


def read_cifar(source: Path, options: SourceOptions) -> dict[str, Table]:
    """Return the images and labels of a batch, or of the batches in a folder, for each part that has any.

    The label of CIFAR-100 is `fine_labels`, unless the options name `coarse_labels`. Raises TableError if a file is
    damaged.
    """
    files = sorted(filter(is_batch, source.iterdir())) if source.is_dir() else [source]
    names = _read_class_names(files[0].parent)
    parts = {}
    for part in (TRAIN, TEST):
        batches = [_read_batch(path) for path in files if path.name.startswith("test") == (part == TEST)]
        if not batches:
            continue
        if any(batch.keys() != batches[0].keys() for batch in batches):
            raise TableError(f"{source} has batches of CIFAR-10 and of CIFAR-100", hint="give each its own folder")
        columns = {name: np.concatenate([batch[name] for batch in batches]) for name in batches[0]}
        classes = {label: names[key] for label, key in _NAME_LISTS.items() if label in columns and key in names}
        table = Table(str(source), columns, classes=classes)
        parts[part] = arranged(replace(table, label="labels" if "labels" in columns else "fine_labels"), options)
    return parts


def _read_batch(path: Path) -> Arrays:
    """Return the images uint8 [n, 32, 32, 3] of a file as `images`, and its labels."""
    arrays = _read_records(path) if path.suffix == ".bin" else read_arrays(path)
    pixels = arrays.get("data", np.empty(0))
    labels = {name: arrays[name] for name in _NAME_LISTS if name in arrays}
    fits = labels and all(array.shape == pixels.shape[:1] for array in labels.values())
    if not fits or pixels.dtype != np.uint8 or pixels.shape[1:] != (_PIXELS,) or not len(pixels):
        raise TableError(f"{path} does not have the images and labels of CIFAR", hint="download it again")
    return {"images": np.moveaxis(pixels.reshape(-1, *_PLANES), 1, -1), **labels}


def _read_records(path: Path) -> Arrays:
    """Return the arrays of a binary file, in which labels precede each image, or none if it is cut."""
    labels = ("labels",) if "_batch" in path.name else ("coarse_labels", "fine_labels")
    try:
        if (size := path.stat().st_size) > MAX_BYTES or size % (len(labels) + _PIXELS):
            return {}
        records = np.fromfile(path, np.uint8).reshape(-1, len(labels) + _PIXELS)
    except OSError as error:
        raise TableError(f"cannot read {path}: {error.strerror}") from error
    return {"data": records[:, len(labels) :], **{name: records[:, at] for at, name in enumerate(labels)}}


def _read_class_names(folder: Path) -> dict[str, tuple[str, ...]]:
    """Return the lists of class names in a folder, by the names that the pickles give them."""
    found: dict[str, tuple[str, ...]] = {}
    for path in sorted(folder.glob("*meta*")) + sorted(folder.glob("*_label_names.txt")):
        if path.name in ("batches.meta", "meta", "batches.meta.mat", "meta.mat"):
            found |= {name: tuple(map(str, array.tolist())) for name, array in read_arrays(path).items()}
        elif path.suffix == ".txt" and path.is_file():
            name = "label_names" if path.name == "batches.meta.txt" else path.stem
            found[name] = tuple(path.read_text("utf-8", "replace").split())
    return found
