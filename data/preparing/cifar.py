"""Read CIFAR-10 and CIFAR-100 as they are published: in batches that are pickles, binary files or files of MATLAB.

CIFAR-10 has the files ``data_batch_1`` to ``data_batch_5`` and ``test_batch``, and CIFAR-100 has ``train`` and
``test``. Further files beside them list the class names.
"""

from __future__ import annotations

import re
from pathlib import Path

import numpy as np

from fedbus.data.errors import TableError
from fedbus.data.formats.arrays import MAX_BYTES, Arrays, array_format, read_arrays
from fedbus.data.formats.part_names import TEST, TRAIN
from fedbus.data.preparing.named_arrays import arranged
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.tables.table import Table

_BATCH_NAME = re.compile(r"(data_batch_\d|test_batch|train|test)(\.bin|\.mat)?")
_PLANES = (3, 32, 32)
"""An image has its red, green and blue values one after the other."""
_PIXELS = 3 * 32 * 32
_NAME_LISTS = {"labels": "label_names", "fine_labels": "fine_label_names", "coarse_labels": "coarse_label_names"}
"""Name of the list of class names, for each array of labels."""


def is_batch(path: Path) -> bool:
    """Return whether a file has images of CIFAR.

    The names ``train`` and ``test`` are common, so they count only beside a file with the class names of CIFAR-100.
    """
    if not (_BATCH_NAME.fullmatch(path.name) and path.is_file()):
        return False
    names = ("meta", "meta.mat", "fine_label_names.txt")
    is_cifar = "_batch" in path.name or any(path.with_name(name).is_file() for name in names)
    return is_cifar and (path.suffix == ".bin" or array_format(path) is not None)


def read_cifar(source: Path, options: SourceOptions) -> dict[str, Table]:
    """Return the images and labels of a batch, or of the batches in a folder, under the keys `TRAIN` and `TEST`.

    The label of CIFAR-100 is `fine_labels`, unless the options name `coarse_labels`. Raises TableError if a file is
    damaged.
    """
    files = sorted(filter(is_batch, source.iterdir())) if source.is_dir() else [source]
    names = _read_class_names(files[0].parent)
    parts = {}
    for part in (TRAIN, TEST):
        batches = [_read_batch(path) for path in files if _part_of(path) == part]
        if not batches:
            continue
        if any(batch.keys() != batches[0].keys() for batch in batches):
            raise TableError(f"{source} has batches of CIFAR-10 and of CIFAR-100", hint="give each its own folder")
        columns = {name: np.concatenate([batch[name] for batch in batches]) for name in batches[0]}
        classes = {}
        for column, list_name in _NAME_LISTS.items():
            if column in columns and list_name in names:
                classes[column] = names[list_name]
        label = "labels" if "labels" in columns else "fine_labels"
        parts[part] = arranged(Table(str(source), columns, classes=classes, label=label), options)
    return parts


def _part_of(batch: Path) -> str:
    return TEST if batch.name.startswith("test") else TRAIN


def _read_batch(path: Path) -> Arrays:
    """Return the images uint8 [n, 32, 32, 3] of a file as `images`, and its labels."""
    arrays = _read_records(path) if path.suffix == ".bin" else read_arrays(path)
    pixels = arrays.get("data", np.empty(0))
    labels = {name: arrays[name] for name in _NAME_LISTS if name in arrays}
    has_images = pixels.dtype == np.uint8 and pixels.shape[1:] == (_PIXELS,) and len(pixels) > 0
    has_labels = bool(labels) and all(array.shape == pixels.shape[:1] for array in labels.values())
    if not (has_images and has_labels):
        raise TableError(f"{path} does not have the images and labels of CIFAR", hint="download it again")
    return {"images": np.moveaxis(pixels.reshape(-1, *_PLANES), 1, -1), **labels}


def _read_records(path: Path) -> Arrays:
    """Return the arrays of a binary file, in which one byte for each label precedes each image.

    The result is empty if the file is truncated or too large, which `_read_batch` then reports.
    """
    labels = ("labels",) if "_batch" in path.name else ("coarse_labels", "fine_labels")
    record_bytes = len(labels) + _PIXELS
    try:
        size = path.stat().st_size
        if size > MAX_BYTES or size % record_bytes:
            return {}
        records = np.fromfile(path, np.uint8).reshape(-1, record_bytes)
    except OSError as error:
        raise TableError(f"cannot read {path}: {error.strerror}") from error
    label_arrays = {name: records[:, index] for index, name in enumerate(labels)}
    return {"data": records[:, len(labels) :], **label_arrays}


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
