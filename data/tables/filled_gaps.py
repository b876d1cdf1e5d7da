"""Recognise gaps in a table's examples after they have been filled and standardised.

A gap is filled with the `gap` value of its column in the schema. Missing values are often informative, so models for
tables compare each input with that value to get a flag for gaps.
"""

from __future__ import annotations

import numpy as np
from numpy.typing import NDArray

from fedbus.data.tables.encode import positions_of
from fedbus.data.tables.schema import CategoryColumn, Scaling, TableSchema

GAP_TOLERANCE = 1e-6
"""Distance from a column's gap value within which a value counts as a gap. It covers the rounding of float32."""


def encoded_gaps(table: TableSchema, scaling: Scaling | None) -> dict[int, float]:
    """Return the number that the model gets for a gap, by position in an encoded row. A column may span several.

    Categories are left out, because they are one-hot encoded, and a gap simply has all zeros.
    """
    gaps = {}
    for column, span in positions_of(table.columns):
        if isinstance(column, CategoryColumn) or column.gap is None:
            continue
        # Repeat the rounding of real rows, which are stored as float32 before they are standardised.
        stored = float(np.float32(column.gap))
        for position in range(span.start, span.stop):
            if scaling is None:
                gaps[position] = stored
            else:
                gaps[position] = (stored - scaling.mean[position]) / scaling.deviation[position]
    return gaps


def with_gaps_of(
    original: NDArray[np.float32], rescaled: NDArray[np.float32], gaps: dict[int, float]
) -> NDArray[np.float32]:
    """Return a copy of `rescaled` in which the gaps have their original value, so that a model still recognises them.

    `original` has encoded rows [n, values], and `rescaled` the same rows after the caller has shifted or scaled them.
    `gaps` is the result of `encoded_gaps`.
    """
    values = rescaled.copy()
    for position, gap in gaps.items():
        is_gap = np.abs(original[:, position] - np.float32(gap)) < GAP_TOLERANCE
        values[is_gap, position] = gap
    return values
