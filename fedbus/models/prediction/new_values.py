"""Compare a column of new cells with those of the training, to find other units, other codes and absurd values.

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
from fedbus.data.tables.schema import MAX_CATEGORIES, SPREAD, CategoryColumn, NumberColumn
from fedbus.data.tables.single_cells import ReadColumn
from fedbus.data.wording import some_of

Numbers = NDArray[np.float64]
_ABSURD_RANGES = 20
"""Distance from the schema's range, in its widths, that even a long tail seldom reaches."""
_FEWEST_WORDS = 20
"""Fewer filled cells may all have new categories, and lack the known ones, by chance."""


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


def other_words(column: CategoryColumn, read: ReadColumn) -> str:
    """Say how a column clearly has other words for the categories of the training, or return an empty text.

    Evidence: most cells have new words, and these are about as many as the categories that no cell has.
    Limits: it misses a single renamed category. It is wrong if all categories are really new, as a year's batches are.
    """
    # A schema lists only the most frequent of many words.
    if not _may_be_recoded(column) or len(column.categories) >= MAX_CATEGORIES or read.words is None:
        return ""
    is_new = read.values == len(column.categories)
    if read.fitting < _FEWEST_WORDS or 2 * is_new.sum() <= read.fitting:
        return ""
    _, first_rows = np.unique(read.words[is_new], return_index=True)
    new = sorted(read.each_text(np.flatnonzero(is_new)[first_rows]))
    absent = [word for index, word in enumerate(column.categories) if index not in read.values]
    if min(len(new), len(absent)) < 2 or 2 * len(new) <= len(absent):
        return ""
    return f"{column.name} has {some_of(new)} here, and {some_of(absent)} in the training, so it has other codes"


def are_absurd(column: NumberColumn, numbers: Numbers) -> NDArray[np.bool]:
    """Return which numbers lie so far from all training rows that an answer would be arbitrary."""
    if not _is_compared(column):
        return np.zeros(len(numbers), bool)
    return is_far_outside(column, numbers, ranges=_ABSURD_RANGES)


def _is_compared(column: NumberColumn) -> bool:
    # A schema of sites has this width if their summaries hide the column's scale.
    has_unknown_scale = column.is_around_mean and column.high - column.low == 2 * SPREAD
    return _may_be_recoded(column) and not has_unknown_scale


def _may_be_recoded(column: NumberColumn | CategoryColumn) -> bool:
    # A new hospital has a new code.
    return not ("differences" in column.accept or has_region_name(column.name))


def _lower_of_two_codes(column: NumberColumn) -> int | None:
    """Return the lower number of a column that had two neighbouring ones in the training, such as 0 and 1."""
    if not column.is_around_mean:
        return int(column.low) if column.low % 1 == 0 and column.high == column.low + 1 else None
    # No other whole numbers with this mean have so small a variance.
    mean = (column.low + column.high) / 2
    variance = ((column.high - mean) / SPREAD) ** 2
    share = mean % 1
    return math.floor(mean) if math.isclose(variance, share * (1 - share), rel_tol=1e-6) else None
