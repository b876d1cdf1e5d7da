"""Recognise a table of repeated measurements by its shape, if no header names the animals or things that were measured.

Each of them has one block of rows and one label, and a column of times begins again in each block.
"""

from __future__ import annotations

from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.data.tables.content import Content
from fedbus.data.tables.origin import Origin

_FEWEST_UNITS = 20
"""Fewer blocks are more likely the conditions of an experiment."""
_FEWEST_TIMES = 3
"""Fewest rows of a block on average."""


def column_of_units(origin: Origin) -> str | None:
    """Return the column that names the measured units, if the table has this shape."""
    contents = origin.contents
    rows = len(contents.table)
    names = [name for name, cells in contents.table.columns.items() if cells.shape == (rows,)]
    if origin.label not in names:
        return None
    label_changes = _changes(contents[origin.label])
    # This rules out most tables before their other columns are read.
    if not 0 < _FEWEST_TIMES * label_changes.sum() < rows:
        return None
    others = contents.of(name for name in names if name not in (origin.label, origin.subject))
    for name, content in others.items():
        if content.kind == "date" or content.has_fractions:
            continue
        changes = _changes(content)
        blocks = int(changes.sum()) + 1
        if not _FEWEST_UNITS <= blocks <= rows / _FEWEST_TIMES or (label_changes & ~changes).any():
            continue
        if blocks == content.distinct and any(_is_time(other, changes) for other in others.values()):
            return name
    return None


def keys_of(content: Content) -> NDArray[Any]:
    """Return a number for each row, which is equal for equal cells."""
    return content.cells.codes if content.kind == "words" and content.cells else content.numbers


def _changes(content: Content) -> NDArray[np.bool]:
    """Return whether each row but the first differs from the one before it."""
    keys = keys_of(content)
    return np.asarray(keys[1:] != keys[:-1])


def _is_time(content: Content, changes: NDArray[np.bool]) -> bool:
    """Return whether a column rises within each block, and most blocks begin with the same value."""
    times = content.numbers
    if content.kind == "words" or not (times[1:] > times[:-1])[~changes].all():
        return False
    first_times = times[np.r_[True, changes]]
    return bool(2 * np.unique(first_times, return_counts=True)[1].max() > len(first_times))
