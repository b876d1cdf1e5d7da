"""Group the levels of a regression target into a few named ranges, so that a regression can be reported like classes.

The levels are the dataset's classes: up to a thousand numbers that are written as text, in ascending order.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import cache

import numpy as np
from numpy.typing import NDArray

MAX_RANGES = 10
"""Largest number of ranges. A confusion matrix of 1,000 levels would have a million cells, nearly all 0."""
_DIGITS = (3, 5, 9)
"""Significant digits of the limits in names. The first number with which all names differ is used."""


@cache
def ranges_of(levels: tuple[str, ...]) -> tuple[str, ...]:
    """Group the levels of a target into a few ranges, and return their names in ascending order, such as "25 to 48".

    A range with one level is named after that level. The ranges are the classes in an evaluation's confusion matrix.
    """
    parts = np.array_split(np.array(levels), min(MAX_RANGES, len(levels)))
    names: list[str] = []
    for digits in _DIGITS:
        limits = [(_short(part[0], digits), _short(part[-1], digits)) for part in parts]
        names = [low if low == high else f"{low} to {high}" for low, high in limits]
        if len(set(names)) == len(names):
            break
    return tuple(names)


def range_indices(levels: Sequence[str]) -> NDArray[np.int64]:
    """Return the index of each level's range in ``ranges_of``, int64 [levels]."""
    parts = np.array_split(np.arange(len(levels)), min(MAX_RANGES, len(levels)))
    return np.repeat(np.arange(len(parts)), [len(part) for part in parts])


def _short(level: str, digits: int) -> str:
    """Round a number to significant digits, and write it without an exponent if it has up to 15 digits."""
    rounded = float(f"{float(level):.{digits}g}")
    return f"{rounded:.15g}"
