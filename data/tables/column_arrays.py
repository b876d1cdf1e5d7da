"""Build the numpy array of a table's column from Python values, with a type that suits all of them.

A missing value is given as None or as an empty string. It becomes NaN among numbers, and NaT among dates.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from contextlib import suppress
from datetime import date, datetime
from typing import Any

import numpy as np
from numpy.typing import NDArray


def join_columns(parts: Sequence[NDArray[Any]]) -> NDArray[Any]:
    """Return the cells of several columns as one. If their types differ, they become objects."""
    kinds = {"number" if part.dtype.kind in "iuf" else part.dtype.kind for part in parts}
    if len(kinds) > 1 or len({part.shape[1:] for part in parts}) > 1:
        return as_column([cell for part in parts for cell in part.tolist()])
    return np.concatenate(parts)


def as_column(cells: Sequence[Any]) -> NDArray[Any]:
    """Return typed cells as an array of numbers, truth values or dates if all are, and else as an array of objects.

    Lists of equal length become an array with further axes.
    """
    missing = [cell == "" if isinstance(cell, str) else cell is None for cell in cells]
    types = {type(cell) for cell, is_missing in zip(cells, missing, strict=True) if not is_missing}
    if types and types <= {int, float}:
        with suppress(OverflowError):
            if not any(missing):
                return np.array(cells)
            return np.array([math.nan if is_missing else cell for cell, is_missing in zip(cells, missing, strict=True)])
    if types == {bool} and not any(missing):
        return np.array(cells)
    if types and types <= {date, datetime}:
        days = [None if is_missing else cell for cell, is_missing in zip(cells, missing, strict=True)]
        return np.array(days, "datetime64[us]")
    if types == {list} and not any(missing):
        with suppress(ValueError, TypeError):
            array = np.array(cells)
            return array if array.dtype.kind in "iufb" else np.array(cells, object)
    return object_column(cells)


def object_column(cells: Sequence[Any]) -> NDArray[Any]:
    """Return cells as an array [n] of Python objects, even if they are lists."""
    column = np.empty(len(cells), object)
    column[:] = cells
    return column
