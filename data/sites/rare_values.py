"""Merge values that few rows of a site have into values that many have, so that a schema cannot single those rows out.

An input that only one row sets has weights that only this row changes, and an update then shows the row. The rules
work on the scaled values that a model gets. So they hold whatever the schema's categories, gaps and scaling are, and
for prepared data too. They never refuse, because a refusal would tell that a guessed value exists.

The training rows decide what is rare, and held-out rows are merged alike. Each column is judged alone, so a rare
combination of frequent values stays as it is.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.data.sites.summary import FEW_VALUES
from fedbus.data.tables.encode import positions_of
from fedbus.data.tables.schema import SPREAD, CategoryColumn, NumberColumn, QuantityLabel, Scaling, TableSchema

Values = NDArray[np.floating[Any]]
_WIDEST_CORE = 10
"""Largest width of a column's core in the schema's deviations. That of a million normal numbers is 8.5."""
_INPUT_REACH = 1
"""How far an input may lie outside the core, in widths of the core. A normal number hardly ever lies further out."""
_LABEL_REACH = 3
"""The same for a quantity to predict. Costs and durations have long tails, which a model should learn."""
_GAP_TOLERANCE = 1e-5
"""A value this close to the gap's counts as a gap. The suggested model's flag for gaps has a smaller tolerance."""


def merge_rare_inputs(
    parts: Sequence[Values], schema: TableSchema, scaling: Scaling | None, min_count: int
) -> list[str]:
    """Change vectors [n, values] in place, and return the columns that changed. The first part is that for training."""
    changed = []
    for column, positions in positions_of(schema.columns):
        blocks = [part[:, positions] for part in parts]
        before = blocks[0].copy()
        if isinstance(column, CategoryColumn):
            _merge_categories(blocks, _scaled(0, scaling, positions), _scaled(1, scaling, positions), min_count)
        else:
            gaps = _scaled(np.nan if column.gap is None else column.gap, scaling, positions)
            has_codes = isinstance(column, NumberColumn) and bool(column.gap_codes)
            for index, gap in enumerate(gaps):
                _merge_with_gaps([block[:, index] for block in blocks], gap, min_count, has_codes=has_codes)
        if not np.array_equal(before, blocks[0]):
            changed.append(column.name)
    return changed


def merge_rare_quantities(levels: NDArray[np.int64], label: QuantityLabel, min_count: int) -> NDArray[np.int64]:
    """Return the index of each training example's level, after merging the quantities like the numbers of an input."""
    deviation = abs(label.high - label.low) / (2 * SPREAD) or 1.0
    scaled = (np.array(label.levels) - (label.low + label.high) / 2) / deviation
    quantities = scaled[levels]
    merged = _merged_numbers(quantities, np.sort(quantities), min_count, _LABEL_REACH)
    # Merging only chooses among the quantities that occur.
    occurring, first_rows = np.unique(quantities, return_index=True)
    return np.asarray(levels[first_rows[np.searchsorted(occurring, merged)]])


def without_outliers(numbers: Values, min_count: int) -> Values:
    """Return numbers without gaps, and without the few distant ones that would show in their mean or deviation."""
    ranked = np.sort(numbers[~np.isnan(numbers)].astype(np.float64), axis=None)
    if not len(ranked):
        return ranked
    tail = max(1, min(min_count, len(ranked) // 4))
    return _within_reach(ranked, tail, _LABEL_REACH)


def _scaled(value: float, scaling: Scaling | None, positions: slice) -> NDArray[np.float32]:
    """Return what a value becomes at each of these positions, rounded as the examples are."""
    values = np.full(positions.stop - positions.start, value, np.float32)
    if scaling is None:
        return values
    mean = np.array(scaling.mean[positions])
    deviation = np.array(scaling.deviation[positions])
    return np.asarray((values - mean) / deviation, np.float32)


def merged_categories(counts: NDArray[np.intp], min_count: int) -> NDArray[np.intp]:
    """Return the category that each one becomes. The last two counts are those of "other" and of empty cells.

    Rare categories join "other" if that is full then, and else the most frequent category. So a rare word ends in the
    same place whether the schema lists it or not.
    """
    other = len(counts) - 2
    is_merged = counts < min_count
    is_merged[other] = True
    target = other
    if counts[is_merged].sum() < min_count and not is_merged.all():
        target = int(counts.argmax())
    return np.where(is_merged, target, np.arange(len(counts)))


def _merge_categories(blocks: Sequence[Values], unset: Values, is_set: Values, min_count: int) -> None:
    """Merge the rare categories of one-hot blocks in place. `unset` and `is_set` are what 0 and 1 are scaled to."""
    empty = len(unset)

    def categories_of(block: Values) -> NDArray[np.int64]:
        marks = (block == is_set) & (is_set != unset)
        return np.where(marks.any(axis=1), marks.argmax(axis=1), empty)

    counts = np.bincount(categories_of(blocks[0]), minlength=empty + 1)
    targets = merged_categories(counts, min_count)
    for block in blocks:
        categories = targets[categories_of(block)]
        block[:] = np.where(categories[:, None] == np.arange(len(unset)), is_set, unset)


def _merge_with_gaps(columns: Sequence[Values], gap: np.float32, min_count: int, *, has_codes: bool) -> None:
    """Merge the numbers of one input in place, so that neither its gaps nor its filled cells are a rare group.

    `columns` has the input's values in each part, training first. `gap` is the value that stands for an empty cell.
    """
    are_gaps = [np.isclose(column, gap, rtol=_GAP_TOLERANCE, atol=_GAP_TOLERANCE) for column in columns]
    ranked = np.sort(columns[0][~are_gaps[0]])
    if len(ranked) < min_count and not np.isnan(gap):
        for column in columns:
            column[:] = gap
        return
    has_enough_gaps = np.count_nonzero(are_gaps[0]) >= min_count
    # Scores should be those of the exported model, which gets the schema's gap. That is harmless if the gap is a
    # usual number and no code can make it mark a guessed value.
    is_usual_gap = len(ranked) >= min_count and ranked[min_count - 1] <= gap <= ranked[-min_count] and not has_codes
    for column, is_gap in zip(columns, are_gaps, strict=True):
        column[is_gap] = ranked[len(ranked) // 2]
        column[:] = _merged_numbers(column, ranked, min_count, _INPUT_REACH)
        is_held_out = column is not columns[0]
        if has_enough_gaps or (is_held_out and is_usual_gap):
            column[is_gap] = gap


def _merged_numbers(numbers: Values, ranked: Values, min_count: int, reach: float) -> Values:
    """Merge numbers as the sorted training numbers `ranked` require.

    The core of a column is what remains without the `min_count - 1` smallest and largest numbers. If the scaling fits
    the core, only distant outliers change. A narrower or shifted scaling acts as a threshold, which could pass a single
    row. So each number then becomes the median of a full group, as it does in a column with few values.
    """
    if len(ranked) < 2 * min_count or len(np.unique(ranked)) <= FEW_VALUES:
        return grouped(numbers, ranked, min_count)
    low = float(ranked[min_count - 1])
    high = float(ranked[-min_count])
    scaling_fits = low <= 0 <= high and high - low <= _WIDEST_CORE
    if not scaling_fits:
        return grouped(numbers, ranked, min_count)
    usual = _within_reach(ranked, min_count, reach)
    margin = reach * (high - low)
    numbers = np.where(numbers < low - margin, usual[0], numbers)
    return np.where(numbers > high + margin, usual[-1], numbers)


def _within_reach(ranked: Values, min_count: int, reach: float) -> Values:
    """Return the sorted numbers that lie at most `reach` widths of the core outside the core."""
    low = float(ranked[min_count - 1])
    high = float(ranked[-min_count])
    margin = reach * (high - low)
    return np.asarray(ranked[(ranked >= low - margin) & (ranked <= high + margin)])


def grouped(numbers: Values, ranked: Values, min_count: int) -> Values:
    """Replace each number with the median of its group. A group has `min_count` or more neighbours in `ranked`.

    Equal numbers are in one group, so a frequent number stays as it is, and rare ones next to it join it.
    """
    possible_ends = np.unique(ranked, return_counts=True)[1].cumsum().tolist()
    bounds = [0]
    while len(ranked) - bounds[-1] >= min_count:
        bounds.append(possible_ends[bisect_left(possible_ends, bounds[-1] + min_count)])
    if len(bounds) == 1:
        bounds.append(len(ranked))
    starts = np.array(bounds[:-1])
    ends = np.array(bounds[1:])
    medians = ranked[(starts + ends) // 2]
    # The numbers above the last full group join that one.
    groups = np.searchsorted(ranked[ends[:-1] - 1], numbers)
    return np.asarray(medians[groups])
