"""Convert columns whose cells each have a list of numbers, such as the pixels of an image, into arrays."""

from __future__ import annotations

import math
import re
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.data.tables.table import Table

_NUMBER = r"[-+]?\d[\d.eE+-]*"
_LIST = re.compile(rf"\[?\s*{_NUMBER}(?:[\s,;]+{_NUMBER}){{7,}}\s*\]?")
"""At least eight numbers. Fewer may be a phone number, or one number with blanks between thousands."""
_SIGNS = str.maketrans("[],;", "    ")
_PEEKED_ROWS = 50
_MIN_SIDE = 8
"""Smallest width of an image in pixels. Other lists may have a square number of values by chance."""


def unpack_lists(table: Table) -> Table:
    """Return a table in which columns of lists are arrays [n, numbers], or images uint8 [n, side, side].

    A list is an image if its length is a square, and it has only whole numbers from 0 to 255. Rows without an image
    are skipped, and other rows without a list get missing values. A column stays text if most rows have no list, or if
    the lists have unequal lengths. The table's notes report all this to the user.
    """
    for name in list(table.columns):
        # An earlier column of images may have removed rows from the table.
        column = table.columns[name]
        if column.dtype != object or not _has_lists(column):
            continue
        lists = [_numbers(cell) for cell in column.tolist()]
        filled = np.array([len(numbers) > 0 for numbers in lists])
        lengths = {len(numbers) for numbers in lists if len(numbers)}
        if len(lengths) > 1:
            note = f"{name} has lists of {min(lengths)} to {max(lengths)} numbers; a model needs equal lengths"
            table = table.noting(note)
        if len(lengths) != 1:
            continue
        array = _as_image(np.stack([numbers for numbers in lists if len(numbers)]))
        if array.ndim == 3:
            if not filled.all():
                skipped = np.count_nonzero(~filled)
                table = table.noting(f"skipped {skipped} rows with an empty list in {name}").at(filled)
            table = table.noting(f"{name} has images of {array.shape[1]} x {array.shape[2]} pixels")
        elif not filled.all():
            missing = np.full(array.shape[1], np.nan, np.float32)
            array = np.stack([numbers if len(numbers) else missing for numbers in lists])
        table = table.with_columns({**table.columns, name: array})
    return table


def _has_lists(column: NDArray[Any]) -> bool:
    """Return whether most rows have a list, judged by some from all over the column."""
    cells = column[:: len(column) // _PEEKED_ROWS + 1].tolist()
    lists = [cell for cell in cells if isinstance(cell, str) and _LIST.fullmatch(cell.strip())]
    return 2 * len(lists) > len(cells)


def _numbers(cell: object) -> NDArray[np.float32]:
    """Return the numbers of a cell, or none if it is empty or has anything else."""
    try:
        return np.array(cell.translate(_SIGNS).split() if isinstance(cell, str) else (), np.float32)
    except ValueError:
        return np.empty(0, np.float32)


def _as_image(lists: NDArray[np.float32]) -> NDArray[np.float32] | NDArray[np.uint8]:
    """Return lists [n, numbers] as square images if they can be pixels, or else unchanged."""
    side = math.isqrt(lists.shape[1])
    if side * side != lists.shape[1] or side < _MIN_SIDE:
        return lists
    if lists.min() < 0 or lists.max() > 255 or np.any(lists % 1):
        return lists
    return lists.astype(np.uint8).reshape(-1, side, side)
