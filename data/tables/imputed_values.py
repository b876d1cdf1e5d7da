"""Recognise missing values in a table's examples after they have been imputed and standardised.

A missing value is imputed with the `gap` value of its column in the schema. Missing values are often informative, so
models for tables compare each input with that value to get a flag.
"""

from __future__ import annotations

import numpy as np
from numpy.typing import NDArray

from fedbus.data.tables.encode import positions_of
from fedbus.data.tables.schema import CategoryColumn, Scaling, TableSchema

IMPUTED_TOLERANCE = 1e-6
"""Distance from a column's imputed value within which a value counts as missing. It covers the rounding of float32."""


def imputed_values(table: TableSchema, scaling: Scaling | None) -> dict[int, float]:
    """Return the number that the model gets for a missing value, by position in an encoded row.

    A column may span several positions. Categories are left out, because they are one-hot encoded, and a missing value
    simply has all zeros.
    """
    imputed_at = {}
    for column, span in positions_of(table.columns):
        if isinstance(column, CategoryColumn) or column.gap is None:
            continue
        # Repeat the rounding of real rows, which are stored as float32 before they are standardised.
        stored = float(np.float32(column.gap))
        for position in range(span.start, span.stop):
            if scaling is None:
                imputed_at[position] = stored
            else:
                imputed_at[position] = (stored - scaling.mean[position]) / scaling.deviation[position]
    return imputed_at


def with_imputed_of(
    original: NDArray[np.float32], rescaled: NDArray[np.float32], imputed_at: dict[int, float]
) -> NDArray[np.float32]:
    """Return a copy of `rescaled` in which imputed values are as before, so that a model still recognises them.

    `original` has encoded rows [n, values], and `rescaled` the same rows after the caller has shifted or scaled them.
    `imputed_at` is the result of `imputed_values`.
    """
    values = rescaled.copy()
    for position, imputed in imputed_at.items():
        is_missing = np.abs(original[:, position] - np.float32(imputed)) < IMPUTED_TOLERANCE
        values[is_missing, position] = imputed
    return values
