"""Read CIFAR-10 and CIFAR-100 as they are published: as pickles, binary files or files of MATLAB."""

from __future__ import annotations

import re
from dataclasses import replace
from pathlib import Path

import numpy as np

from fedbus.data.array_files import MAX_BYTES, Arrays, array_format, read_arrays
from fedbus.data.errors import TableError
from fedbus.data.named_arrays import arranged
from fedbus.data.part_names import TEST, TRAIN
from fedbus.data.source_options import SourceOptions
from fedbus.data.tables.table import Table

_BATCH = re.compile(r"(data_batch_\d|test_batch|train|test)(\.bin|\.mat)?")
_PLANES = (3, 32, 32)
"""An image has its red, green and blue values one after the other."""
_PIXELS = 3 * 32 * 32
_NAMES = {"labels": "label_names", "fine_labels": "fine_label_names", "coarse_labels": "coarse_label_names"}
"""Name of the list of class names, for each array of labels."""


def is_batch(path: Path) -> bool:
    """Return whether a file has images of CIFAR. For CIFAR-100, its class names must lie beside it."""
    if not (_BATCH.fullmatch(path.name) and path.is_file()):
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
    names = _class_names(files[0].parent)
    parts = {}
    for part in (TRAIN, TEST):
        batches = [_batch(path) for path in files if path.name.startswith("test") == (part == TEST)]
        if not batches:
            continue
        if any(batch.keys() != batches[0].keys() for batch in batches):
            raise TableError(f"{source} has batches of CIFAR-10 and of CIFAR-100", hint="give each its own folder")
        columns = {name: np.concatenate([batch[name] for batch in batches]) for name in batches[0]}
        classes = {label: names[key] for label, key in _NAMES.items() if label in columns and key in names}
        table = Table(str(source), columns, classes=classes)
        parts[part] = arranged(replace(table, label="labels" if "labels" in columns else "fine_labels"), options)
    return parts


def _batch(path: Path) -> Arrays:
    """Return the images uint8 [n, 32, 32, 3] of a file as `images`, and its labels."""
    arrays = _records(path) if path.suffix == ".bin" else read_arrays(path)
    pixels = arrays.get("data", np.empty(0))
    labels = {name: arrays[name] for name in _NAMES if name in arrays}
    fits = labels and all(array.shape == pixels.shape[:1] for array in labels.values())
    if not fits or pixels.dtype != np.uint8 or pixels.shape[1:] != (_PIXELS,) or not len(pixels):
        raise TableError(f"{path} does not have the images and labels of CIFAR", hint="download it again")
    return {"images": np.moveaxis(pixels.reshape(-1, *_PLANES), 1, -1), **labels}


def _records(path: Path) -> Arrays:
    """Return the arrays of a binary file, in which labels precede each image, or none if it is cut."""
    labels = ("labels",) if "_batch" in path.name else ("coarse_labels", "fine_labels")
    try:
        if (size := path.stat().st_size) > MAX_BYTES or size % (len(labels) + _PIXELS):
            return {}
        records = np.fromfile(path, np.uint8).reshape(-1, len(labels) + _PIXELS)
    except OSError as error:
        raise TableError(f"cannot read {path}: {error.strerror}") from error
    return {"data": records[:, len(labels) :], **{name: records[:, at] for at, name in enumerate(labels)}}


def _class_names(folder: Path) -> dict[str, tuple[str, ...]]:
    """Return the lists of class names in a folder, by the names that the pickles give them."""
    found: dict[str, tuple[str, ...]] = {}
    for path in sorted(folder.glob("*meta*")) + sorted(folder.glob("*_label_names.txt")):
        if path.name in ("batches.meta", "meta", "batches.meta.mat", "meta.mat"):
            found |= {name: tuple(map(str, array.tolist())) for name, array in read_arrays(path).items()}
        elif path.suffix == ".txt" and path.is_file():
            name = "label_names" if path.name == "batches.meta.txt" else path.stem
            found[name] = tuple(path.read_text("utf-8", "replace").split())
    return found
