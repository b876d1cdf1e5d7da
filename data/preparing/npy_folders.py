"""Read a folder of NPY files whose paths name their classes. There are two layouts:

- ``cat/1.npy``, ``dog/1.npy``: each file has one example, and its folder is the class.
- ``cat.npy``, ``dog.npy``: each file has all examples of one class.

Folders with ``x.npy`` and ``y.npy`` are read by `row_files.py` instead.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.data.errors import TableError
from fedbus.data.formats.arrays import read_npy_files
from fedbus.data.formats.conversion_hints import converting
from fedbus.data.formats.part_names import WHOLE, part_name
from fedbus.data.preparing.folder_layout import folder_roles
from fedbus.data.preparing.named_arrays import is_label_name
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.tables.table import Table
from fedbus.data.wording import printable, some_of


def read_npy_classes(folder: Path, files: Sequence[Path], options: SourceOptions) -> Table:
    """Return a table with the columns `x` and `label`, and `user` if further folders name the owners of the examples.

    Raises TableError if the files fit neither layout, or if their examples differ in shape.
    """
    names = [path.relative_to(folder) for path in files]
    notes: list[str] = []
    roles = folder_roles(names, options.classes_from, notes.append)
    labels, users = zip(*(roles[name.parts[:-1]] for name in names), strict=True)

    folders_are_classes = len(set(labels) - {None}) > 1
    if folders_are_classes:
        arrays = [example[None] for example in _read_arrays(folder, files)]
        notes.append("each file has one example")
    elif all(map(_can_name_class, names)):
        arrays = _read_arrays(folder, files)
        labels = tuple(printable(name.stem) for name in names)
        users = ()
        notes.append("each file has the examples of one class")
    else:
        raise _unclear_error(folder, names)
    if len(arrays) < 2 or len({array.shape[1:] for array in arrays}) > 1:
        raise _unclear_error(folder, names)

    counts = list(map(len, arrays))
    columns = {"x": np.concatenate(arrays), "label": np.repeat(np.array(labels, object), counts)}
    if any(users):
        columns["user"] = np.repeat(np.array(users, object), counts)
    return Table(
        str(folder),
        columns,
        numbers=np.concatenate([np.arange(1, count + 1) for count in counts]),
        files=[printable(name.as_posix()) for name, count in zip(names, counts, strict=True) for _ in range(count)],
        user="user" if any(users) else None,
        notes=tuple(notes),
    )


def _can_name_class(file: Path) -> bool:
    """Return whether a file is named like ``cat.npy``, and unlike ``train.npy``, ``labels.npy`` or ``x1.npy``."""
    names_a_split = part_name(str(file)).part != WHOLE
    if names_a_split or is_label_name(file.stem):
        return False
    return bool(part_name(file.stem).words - {"x"})


def _read_arrays(folder: Path, files: Sequence[Path]) -> list[NDArray[Any]]:
    """Return the only array of each file, which the reader calls "x"."""
    with converting(folder):
        return [arrays.get("x", np.empty(0)) for arrays in read_npy_files(files)]


def _unclear_error(folder: Path, names: Sequence[Path]) -> TableError:
    return TableError(
        f"it is not clear how the NPY files in {folder} belong together: {some_of(list(map(str, names)))}",
        hint="save examples of one shape as x.npy, and their labels as y.npy",
    )
