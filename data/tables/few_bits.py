"""Restore numbers that a file keeps with 32 bits or fewer. Otherwise 5.7 is 5.6999998, and fails the test `>= 5.7`."""

from __future__ import annotations

from typing import Any

import numpy as np
from numpy.typing import NDArray

_DIGITS_BY_BYTES = {2: (3, 4), 4: (6, 7)}
"""Lengths of decimals to try. Every decimal of the first length survives its type, and many of the second do."""
_SURE_DIGITS = (6,)
"""For a 64-bit number that may have had 32 before. A longer decimal would be found for most numbers by chance."""
_BLOCK_ROWS = 16_384
"""Rows whose temporary arrays stay in the processor's cache."""
_PRINTED_DIGITS = (8, 9)
"""Significant digits with which programs print a number of 32 bits."""
_TYPED_DECIMALS = 4
"""Most decimals of a measurement that is restored from such a print."""
_PARSING_ERROR = 1e-15
"""Relative error with which a number of 16 digits comes back from a text."""
_SMALLEST = 1e-15
"""Below this, the powers of ten that round a number are not exact."""


def as_typed(numbers: NDArray[Any]) -> NDArray[Any]:
    """Return each float as the short decimal that it stands for, if there is one, and other arrays as they are."""
    if numbers.dtype.kind != "f":
        return numbers
    if len(numbers) > _BLOCK_ROWS:
        return np.concatenate(
            [as_typed(numbers[row : row + _BLOCK_ROWS]) for row in range(0, len(numbers), _BLOCK_ROWS)]
        )
    has_few_bits = numbers.dtype.itemsize in _DIGITS_BY_BYTES
    wide = numbers.astype(np.float64, copy=False)
    with np.errstate(all="ignore"):
        if not has_few_bits:
            has_long_fractions = (np.abs(np.round(wide, _TYPED_DECIMALS) - wide) > 0).any()
            if not has_long_fractions:
                return wide
            wide = _from_printed(wide)
        narrow = numbers if has_few_bits else wide.astype(np.float32)
        is_open = np.abs(wide - narrow) <= _PARSING_ERROR * np.abs(wide)
        if is_open.any():
            is_open &= (wide != np.floor(wide)) & (np.abs(wide) > _SMALLEST)
    if not is_open.any():
        return wide
    restored = wide.copy()
    for digits in reversed(_DIGITS_BY_BYTES.get(numbers.dtype.itemsize, _SURE_DIGITS)):
        short = _rounded(wide[is_open], digits)
        restored[is_open] = np.where(short.astype(narrow.dtype) == narrow[is_open], short, restored[is_open])
    return restored


def _from_printed(numbers: NDArray[np.float64]) -> NDArray[np.float64]:
    """Restore numbers such as 5.0999999, as which Stata and C print a 5.1 of 32 bits."""
    short = np.round(numbers, _TYPED_DECIMALS)
    is_near = np.abs(short - numbers) < np.finfo(np.float32).eps * np.abs(numbers)
    near = short[is_near]
    stored = near.astype(np.float32).astype(np.float64)
    is_print = np.any([_rounded(stored, digits) == numbers[is_near] for digits in _PRINTED_DIGITS], axis=0)
    restored = numbers.copy()
    restored[is_near] = np.where(is_print & (_rounded(near, *_SURE_DIGITS) == near), near, numbers[is_near])
    return restored


def _rounded(numbers: NDArray[np.float64], digits: int) -> NDArray[np.float64]:
    """Round to significant digits, but to no fewer than the whole part has."""
    decimals = np.maximum(0, digits - 1 - np.floor(np.log10(np.abs(numbers))))
    scale = 10.0**decimals
    return np.asarray(np.rint(numbers * scale) / scale)
