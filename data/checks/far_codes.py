"""Recognise customary missing-value codes, such as 999, that lie so far from the rest that one row is evidence.

The rules need only the distinct values of a column and their counts, which a site's table and its summary both have.
"""

from __future__ import annotations

import numpy as np
from numpy.typing import NDArray

from fedbus.data.tables.missing_codes import is_usual_code

_DIGIT_CODES = (7, 8, 9)
"""The codes of a column whose values have one digit."""
_NEGATIVE_CODES = (-1, -7, -8, -9)
_FAR_FACTOR = 2
"""A usual code is more than twice as large as any other value, so an age of 99 is not one."""
_MANY_ROWS = 30
"""Other rows that show the range of a column by themselves. With fewer, a code must also be unusual in the schema."""
_SHORT_SCALE = 2
_LONG_SCALE = 5
_ROWS_BEYOND_LONG_SCALE = 3
"""One 9 stands out among values up to 2. Numbers up to 5 may be counts with a long tail, so they need three."""
_TAIL_SHARE = 0.02
"""The last answer of a scale and its codes together have more of the rows than this."""


def may_be_code(value: float) -> bool:
    """Return whether `far_codes` could report this number."""
    return value in _DIGIT_CODES or value in _NEGATIVE_CODES or is_usual_code(value)


def far_codes(values: NDArray[np.float64], counts: NDArray[np.int64], usual: tuple[float, float]) -> list[float]:
    """Return the codes among the distinct values of a column.

    Evidence: the smallest or largest values are customary codes, and all others are far from them.
    Limits: it misses 99 among ages, and 9 on a scale to 7. It is wrong about a real outlier that equals a code.

    Args:
        values, counts: the values in ascending order, and the rows of each.
        usual: `low` and `high` of the column in the schema, which describe all sites.
    """
    low, high = usual
    lowest = _negative_codes(values, low)
    values = values[len(lowest) :]
    counts = counts[len(lowest) :]
    # Take the longest run of codes at the top that is far from the rest. 999 may lie beyond a 9 that is a code too.
    highest: list[float] = []
    for first in range(len(values) - 1, 0, -1):
        code = float(values[first])
        if code < 0 or not may_be_code(code):
            break
        is_surprising = code > high or counts[:first].sum() >= _MANY_ROWS
        is_plain_number = values[-1] in (7, 8) and _is_dose_or_count(values[:first], counts)
        if is_surprising and not is_plain_number and _is_far(code, int(counts[first:].sum()), values[:first]):
            highest = values[first:].tolist()
    return lowest + highest


def _negative_codes(values: NDArray[np.float64], low: float) -> list[float]:
    """Return the negative values, if all are customary codes that no real difference or temperature would explain."""
    negative: list[float] = values[values < 0].tolist()
    others = values[len(negative) :]
    if not (negative and len(others) and all(map(may_be_code, negative))):
        return []
    nearest = negative[-1]
    if is_usual_code(nearest) and -nearest > others[-1]:
        return negative
    # -1 may continue a scale such as 0, 1, 2.
    begins_scale = nearest == -1 and others[0] <= 1
    return negative if nearest < low and not begins_scale else []


def _is_dose_or_count(smaller: NDArray[np.float64], counts: NDArray[np.int64]) -> bool:
    """Return whether a 7 or an 8 without a 9 is the second of two values, or ends the thin tail of a count."""
    is_tail = smaller[-1] > _SHORT_SCALE and counts[len(smaller) - 1 :].sum() < _TAIL_SHARE * counts.sum()
    return len(smaller) == 1 or bool(is_tail)


def _is_far(code: float, rows: int, smaller: NDArray[np.float64]) -> bool:
    """Return whether a code in this many rows lies far beyond the smaller values of its column."""
    largest = np.abs(smaller).max()
    if code not in _DIGIT_CODES:
        return bool(code > _FAR_FACTOR * largest)
    if (smaller % 1).any() or smaller[0] < -1:
        return False
    if largest <= _SHORT_SCALE:
        return True
    return bool(largest <= _LONG_SCALE and code > largest + _SHORT_SCALE and rows >= _ROWS_BEYOND_LONG_SCALE)
