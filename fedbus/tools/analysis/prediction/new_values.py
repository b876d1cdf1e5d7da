"""Compare a column of new numbers with those of the training, to find other units, other codes and absurd values.

The schema is all that remains of the training rows. Its `accept` settles a column, as it does for a fit.
"""

from __future__ import annotations

import math

import numpy as np
from numpy.typing import NDArray

from fedbus.data.checks.far_codes import may_be_code
from fedbus.data.preparing.table_vectors import is_far_outside
from fedbus.data.sites.region_columns import has_region_name
from fedbus.data.sites.units import has_other_scale
from fedbus.data.tables.missing_codes import clear_codes_among, code_text, is_usual_code
from fedbus.data.tables.schema import SPREAD, NumberColumn

Numbers = NDArray[np.float64]
_ABSURD_RANGES = 20
"""Distance from the schema's range, in its widths, that even a long tail seldom reaches."""


def new_codes(column: NumberColumn, numbers: Numbers) -> tuple[float, ...]:
    """Return the codes for a missing value, such as 999, that the training did not have. No number may be NaN."""
    if "codes" in column.accept:
        return ()
    far = np.unique(numbers[is_far_outside(column, numbers, ranges=1)]).tolist()
    if not far:
        return ()
    far = [float(code_text(number)) for number in far]
    frequent = clear_codes_among(numbers)
    # Among other far numbers, a rare 99 is one more of them.
    is_code = is_usual_code if _lower_of_two_codes(column) is None else may_be_code
    stand_alone = all(map(is_code, set(far) - set(frequent)))
    if stand_alone:
        return tuple(far)
    return tuple(code for code in frequent if code in far)


def other_recording(column: NumberColumn, numbers: Numbers, scale: tuple[float, float] | None) -> str:
    """Say how a column is clearly recorded otherwise than in the training, or return an empty text.

    `scale` has the mean and the deviation of the training, if they are known. No number may be NaN.
    """
    if not len(numbers) or not _is_compared(column):
        return ""
    low = _lower_of_two_codes(column)
    if low is not None:
        codes = set(np.unique(numbers).tolist())
        is_shifted = codes <= {low - 1, low} or codes <= {low + 1, low + 2}
        if is_shifted and not codes <= {low, low + 1}:
            found = " and ".join(f"{code:g}" for code in sorted(codes))
            return f"{column.name} has {found} here, and {low} and {low + 1} in the training, so it has other codes"
    usual = column
    if scale is not None and not column.is_around_mean:
        mean, deviation = scale
        usual = column.model_copy(update={"low": mean - SPREAD * deviation, "high": mean + SPREAD * deviation})
    # Rows within the range may just be a selection, such as the dearest flats.
    median = float(np.median(numbers))
    if column.low <= median <= column.high or not has_other_scale(numbers, usual):
        return ""
    return (
        f"{column.name} has the median {median:.4g} here, and about {column.low:.4g} to {column.high:.4g} in the "
        "training, so it seems to have another unit"
    )


def are_absurd(column: NumberColumn, numbers: Numbers) -> NDArray[np.bool]:
    """Return which numbers lie so far from all training rows that an answer would be arbitrary."""
    if not _is_compared(column):
        return np.zeros(len(numbers), bool)
    return is_far_outside(column, numbers, ranges=_ABSURD_RANGES)


def _is_compared(column: NumberColumn) -> bool:
    # A schema of sites has this width if their summaries hide the column's scale.
    has_unknown_scale = column.is_around_mean and column.high - column.low == 2 * SPREAD
    # A new hospital has a new code.
    return not ("differences" in column.accept or has_unknown_scale or has_region_name(column.name))


def _lower_of_two_codes(column: NumberColumn) -> int | None:
    """Return the lower number of a column that had two neighbouring ones in the training, such as 0 and 1."""
    if not column.is_around_mean:
        return int(column.low) if column.low % 1 == 0 and column.high == column.low + 1 else None
    # No other whole numbers with this mean have so small a variance.
    mean = (column.low + column.high) / 2
    variance = ((column.high - mean) / SPREAD) ** 2
    share = mean % 1
    return math.floor(mean) if math.isclose(variance, share * (1 - share), rel_tol=1e-6) else None
