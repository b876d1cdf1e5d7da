"""Merge values that few rows of a site have into values that many have, so that a schema cannot single those rows out.

A site encodes its table with a schema that the server supplies. A hostile server could craft the schema so that an
input is set in one patient's row only, for example by listing a rare diagnosis as a category. Only this row would
change that input's weights, so the site's model update would reveal the row.

The rules work on the scaled values that a model gets. So they hold whatever the schema's categories and scaling are,
and whichever number it imputes, and for prepared data too. They never refuse a schema, because a
refusal would tell the server that a guessed value exists.

Held-out rows are merged like the training rows. The *core* of a column of numbers is the range that remains without its
`min_count - 1` smallest and largest ones. Each column is judged alone, so a rare combination of frequent values stays
as it is.

`ranked` always means a column's training numbers in ascending order.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.data.sites.summary import FEW_VALUES
from fedbus.data.tables.encode import positions_of
from fedbus.data.tables.schema import SPREAD, CategoryColumn, ContinuousLabel, NumberColumn, Scaling, TableSchema

Values = NDArray[np.floating[Any]]
_WIDEST_CORE = 10
"""Largest width of a column's core in the schema's deviations. That of a million normal numbers is 8.5."""
_INPUT_REACH = 1
"""How far an input may lie outside the core, in widths of the core. A normal number hardly ever lies further out."""
_LABEL_REACH = 3
"""How far a regression target may lie outside the core. Costs and durations have long tails, which a model needs."""
_IMPUTED_TOLERANCE = 1e-5
"""A value this close to the imputed one counts as missing.

fedbus's default model for tables detects missing values too, with a smaller tolerance. So all that it detects are
covered here.
"""


def merge_rare_inputs(
    parts: Sequence[Values], schema: TableSchema, scaling: Scaling | None, min_count: int
) -> list[str]:
    """Merge the rare inputs of encoded rows in place, and return the names of the columns whose training rows changed.

    `parts` has the training rows [n, values], followed by any held-out rows.
    """
    changed = []
    for column, positions in positions_of(schema.columns):
        blocks = [part[:, positions] for part in parts]
        before = blocks[0].copy()
        if isinstance(column, CategoryColumn):
            unset = _scaled(0, scaling, positions)
            is_set = _scaled(1, scaling, positions)
            _merge_categories(blocks, unset, is_set, min_count)
        else:
            imputed_at = _scaled(np.nan if column.gap is None else column.gap, scaling, positions)
            has_codes = isinstance(column, NumberColumn) and bool(column.gap_codes)
            for index, imputed in enumerate(imputed_at):
                _merge_with_missing([block[:, index] for block in blocks], imputed, min_count, has_codes=has_codes)
        if not np.array_equal(before, blocks[0]):
            changed.append(column.name)
    return changed


def merge_rare_targets(levels: NDArray[np.int64], label: ContinuousLabel, min_count: int) -> NDArray[np.int64]:
    """Merge the rare targets of a regression like the numbers of an input.

    `levels` has an index into `label.levels` for each training example, and so does the result.
    """
    # Standardise the targets.
    deviation = abs(label.high - label.low) / (2 * SPREAD) or 1.0
    scaled = (np.array(label.levels) - (label.low + label.high) / 2) / deviation
    targets = scaled[levels]
    merged = _merged_numbers(targets, np.sort(targets), min_count, _LABEL_REACH)
    # Each merged value is the target of some row, so take the index that this row has.
    occurring, first_rows = np.unique(targets, return_index=True)
    return np.asarray(levels[first_rows[np.searchsorted(occurring, merged)]])


def without_outliers(numbers: Values, min_count: int) -> Values:
    """Return numbers without NaN, and without the few distant ones that would show in their mean or deviation."""
    ranked = np.sort(numbers[~np.isnan(numbers)].astype(np.float64), axis=None)
    if not len(ranked):
        return ranked
    # In a short column, the core still covers at least the middle half.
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
    """Return the index of the category that each one becomes, given their numbers of rows.

    The last two counts are those of "other", for words that the schema does not list, and of empty cells. Rare
    categories join "other" if they have `min_count` rows together with it, or if all are rare. Otherwise they and
    "other" join the most frequent category. So a rare word ends in the same category whether the schema lists it or
    not.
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
    # An empty cell sets no position, and counts as one more category after the last.
    empty = len(unset)

    def categories_of(block: Values) -> NDArray[np.int64]:
        # An extreme scaling can round 0 and 1 to the same value. Such a position marks nothing.
        marks = (block == is_set) & (is_set != unset)
        return np.where(marks.any(axis=1), marks.argmax(axis=1), empty)

    counts = np.bincount(categories_of(blocks[0]), minlength=empty + 1)
    targets = merged_categories(counts, min_count)
    for block in blocks:
        categories = targets[categories_of(block)]
        block[:] = np.where(categories[:, None] == np.arange(len(unset)), is_set, unset)


def _merge_with_missing(columns: Sequence[Values], imputed: np.float32, min_count: int, *, has_codes: bool) -> None:
    """Merge the numbers of one input in place, so that neither its empty nor its filled cells are a rare group.

    `columns` has the input's values in each part, training first. `gap` is the value that stands for an empty cell, or
    NaN if the schema has none. `has_codes` says whether the schema also treats some numbers, such as -9, as empty.
    """
    are_missing = [np.isclose(column, imputed, rtol=_IMPUTED_TOLERANCE, atol=_IMPUTED_TOLERANCE) for column in columns]
    ranked = np.sort(columns[0][~are_missing[0]])
    if len(ranked) < min_count and not np.isnan(imputed):
        # The filled cells are rare, so all cells become missing.
        for column in columns:
            column[:] = imputed
        return
    has_enough_missing = np.count_nonzero(are_missing[0]) >= min_count
    # Rare missing values become the median. But held-out rows should keep theirs, so that scores match the exported
    # model, which gets `gap` for empty cells. That is safe if `gap` lies within the core, and if there are no codes.
    # With a code, the server could turn a guessed number into a missing value, and see from the scores whether a row
    # has it.
    is_imputed_usual = (
        len(ranked) >= min_count and ranked[min_count - 1] <= imputed <= ranked[-min_count] and not has_codes
    )
    for column, is_missing in zip(columns, are_missing, strict=True):
        column[is_missing] = ranked[len(ranked) // 2]
        column[:] = _merged_numbers(column, ranked, min_count, _INPUT_REACH)
        is_held_out = column is not columns[0]
        if has_enough_missing or (is_held_out and is_imputed_usual):
            column[is_missing] = imputed


def _merged_numbers(numbers: Values, ranked: Values, min_count: int, reach: float) -> Values:
    """Merge numbers as the sorted training numbers `ranked` require.

    If the scaling suits the column, its core contains 0 and is not too wide. Then only distant outliers change, to the
    nearest training number within `reach`. A much narrower or shifted scaling can act as a threshold that only one row
    exceeds. So each number then becomes the median of its group, as it does in a column with few values.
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
    # A group may end only where the value changes. Each takes the first such end that gives it `min_count` numbers.
    _, repetitions = np.unique(ranked, return_counts=True)
    possible_ends = repetitions.cumsum().tolist()
    bounds = [0]
    while len(ranked) - bounds[-1] >= min_count:
        bounds.append(possible_ends[bisect_left(possible_ends, bounds[-1] + min_count)])
    if len(bounds) == 1:
        # There are too few numbers for a full group, so they all form one.
        bounds.append(len(ranked))
    starts = np.array(bounds[:-1])
    ends = np.array(bounds[1:])
    medians = ranked[(starts + ends) // 2]
    # The numbers above the last full group join that one.
    largest_of_groups = ranked[ends[:-1] - 1]
    groups = np.searchsorted(largest_of_groups, numbers)
    return np.asarray(medians[groups])
