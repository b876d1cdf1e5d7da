"""Choose the numbers that replace missing values, and recognise them in imputed and standardised examples.

A missing value is imputed with the `gap` value of its column in the schema. Missing values are often informative, so
models for tables compare each input with that value to get a flag. Exact regressions find incomplete rows in that way.
"""

from __future__ import annotations

import math
from collections.abc import Sequence

import numpy as np
from numpy.typing import NDArray

from fedbus.data.tables.encode import positions_of
from fedbus.data.tables.schema import CategoryColumn, Column, NumberColumn, Scaling, TableSchema, YesNoColumn

IMPUTED_TOLERANCE = 1e-6
"""Distance from a column's imputed value within which a value counts as missing. It covers the rounding of float32."""
_STEP_SHARE = 1 / 4096
"""Share of a column's deviation by which its `gap` moves away from a real value. Only a flag notices that."""
_CONSTANT_STEP = 1 / math.e
"""The same for a column with one number, as a share of it. It is irrational, so that no step reaches a round number."""
_NEAREST_STEPS = 1 / 16
"""The distance that a `gap` keeps from all real values. It is well above `IMPUTED_TOLERANCE`."""
_MAX_STEPS = 20


def with_means(columns: Sequence[Column], values: NDArray[np.float32], training: Sequence[int]) -> tuple[Column, ...]:
    """Return the columns with a `gap` and a `flag`, which follow from the rows `training` of `values` [n, values]."""
    rows = np.sort(np.asarray(training, np.intp))
    completed = []
    for column, span in positions_of(columns):
        if not isinstance(column, CategoryColumn):
            all_rows = np.ascontiguousarray(values[:, span])
            own = all_rows if len(rows) == len(values) else all_rows[rows]
            is_missing = np.isnan(own)
            has_missing = bool(is_missing.any())
            gap = _gap_of(own[~is_missing] if has_missing else own, all_rows)
            column = column.model_copy(update={"gap": gap, "flag": has_missing})
        completed.append(column)
    return tuple(completed)


def _gap_of(training: NDArray[np.float32], all_rows: NDArray[np.float32]) -> float:
    """Return the mean of the training rows, or a number just above it if a real value could be taken for it."""
    gap = float(training.mean(dtype=np.float64)) if training.size else 0.0
    deviation = float(training.std(dtype=np.float64)) if training.size else 0.0
    step = _STEP_SHARE * deviation or _CONSTANT_STEP * max(abs(gap), 1.0)
    # In float32, large numbers such as times lie far apart.
    spacing = abs(float(np.spacing(np.float32(gap))))
    for _ in range(_MAX_STEPS):
        is_taken = (np.abs(all_rows - np.float32(gap)) <= _NEAREST_STEPS * step).any()
        if not is_taken and not may_be_measured(gap):
            break
        gap += max(step, math.e * spacing)
    return gap


def may_be_measured(gap: float) -> bool:
    """Return whether real values probably equal an imputed one, as with the mean 2 of the doses 1, 2 and 3."""
    return gap == round(gap, 1)


def with_gaps(table: TableSchema, scaling: Scaling | None) -> TableSchema:
    """Give a `gap` to the columns of a stored schema that lack one, because its incomplete rows were skipped."""
    columns = []
    for column, span in positions_of(table.columns):
        if not isinstance(column, CategoryColumn) and column.gap is None:
            column = column.model_copy(update={"gap": _usual_value(column, scaling, span), "flag": False})
        columns.append(column)
    return table.model_copy(update={"columns": tuple(columns)})


def _usual_value(column: Column, scaling: Scaling | None, span: slice) -> float:
    """Return the mean of the training rows if the scaling has it, and else the middle of the column's range."""
    if isinstance(column, YesNoColumn):
        return 0.5
    if scaling is not None and len(scaling.mean) >= span.stop:
        return float(np.mean(scaling.mean[span]))
    return (column.low + column.high) / 2 if isinstance(column, NumberColumn) else 0.0


def flagged_values(table: TableSchema, scaling: Scaling | None) -> dict[int, float]:
    """Return the `imputed_values` for which a network gets a flag."""
    imputed_at = imputed_values(table, scaling)
    for column, span in positions_of(table.columns):
        if not isinstance(column, CategoryColumn) and not column.flag:
            for position in range(span.start, span.stop):
                imputed_at.pop(position, None)
    return imputed_at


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
