"""Merge values that few persons have into values that many have, so that a schema cannot single those persons out.

A site encodes its table with a schema that the server supplies. A hostile server could craft the schema so that an
input is set in one patient's row only, for example by listing a rare diagnosis as a category. Only this row would
change that input's weights, so the site's model update would reveal the row.

The rules work on the scaled values that a model gets. So they hold whatever the schema's categories and scaling are,
and whichever number it imputes, and for prepared data too. They never refuse a schema, because a
refusal would tell the server that a guessed value exists.

Held-out rows are merged like the training rows. Each column is judged alone, so a rare combination of frequent values
stays as it is.

`ranked` always has a column's training numbers, and `persons` those of the training rows.
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
from numpy.typing import NDArray

from fedbus.data.person_counts import EACH_ROW, Persons
from fedbus.data.sites.ranked import Ranked, Values
from fedbus.data.sites.summary import FEW_VALUES
from fedbus.data.tables.encode import positions_of
from fedbus.data.tables.schema import SPREAD, CategoryColumn, ContinuousLabel, NumberColumn, Scaling, TableSchema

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
    parts: Sequence[Values], schema: TableSchema, scaling: Scaling | None, min_count: int, persons: Persons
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
            _merge_categories(blocks, unset, is_set, min_count, persons)
        else:
            imputed_at = _scaled(np.nan if column.gap is None else column.gap, scaling, positions)
            has_codes = isinstance(column, NumberColumn) and bool(column.gap_codes)
            for index, imputed in enumerate(imputed_at):
                columns = [block[:, index] for block in blocks]
                _merge_with_missing(columns, imputed, min_count, persons, has_codes=has_codes)
        if not np.array_equal(before, blocks[0]):
            changed.append(column.name)
    return changed


def merge_rare_targets(
    levels: NDArray[np.int64], label: ContinuousLabel, min_count: int, persons: Persons
) -> NDArray[np.int64]:
    """Merge the rare targets of a regression like the numbers of an input.

    `levels` has an index into `label.levels` for each training example, and so does the result.
    """
    # Standardise the targets.
    deviation = abs(label.high - label.low) / (2 * SPREAD) or 1.0
    scaled = (np.array(label.levels) - (label.low + label.high) / 2) / deviation
    targets = scaled[levels]
    merged = _merged_numbers(targets, Ranked.of(targets, min_count, persons), _LABEL_REACH)
    # Each merged value is the target of some row, so take the index that this row has.
    occurring, first_rows = np.unique(targets, return_index=True)
    return np.asarray(levels[first_rows[np.searchsorted(occurring, merged)]])


def without_outliers(numbers: Values, min_count: int, persons: Persons = EACH_ROW) -> Values:
    """Return numbers [n, ...] without NaN, and without the few distant ones that would show in their moments."""
    is_filled = ~np.isnan(numbers)
    filled = numbers[is_filled].astype(np.float64)
    if not len(filled):
        return filled
    if persons.recur:
        persons = persons[is_filled.nonzero()[0]]
    # In a short column, the core still covers at least the middle half.
    tail = max(1, min(min_count, persons.total(len(filled)) // 4))
    return Ranked.of(filled, tail, persons).within_reach(_LABEL_REACH)


def _scaled(value: float, scaling: Scaling | None, positions: slice) -> NDArray[np.float32]:
    """Return what a value becomes at each of these positions, rounded as the examples are."""
    values = np.full(positions.stop - positions.start, value, np.float32)
    if scaling is None:
        return values
    mean = np.array(scaling.mean[positions])
    deviation = np.array(scaling.deviation[positions])
    return np.asarray((values - mean) / deviation, np.float32)


def _merged_categories(
    categories: NDArray[np.int64], length: int, min_count: int, persons: Persons
) -> NDArray[np.intp]:
    """Return the index of the category that each one becomes, given the category of each training row.

    The last two of the `length` categories are "other", for words that the schema does not list, and empty cells. Rare
    categories join "other" if they have `min_count` persons together with it, or if all are rare. Otherwise they and
    "other" join the most frequent category. So a rare word ends in the same category whether the schema lists it or
    not.
    """
    counts = persons.counts(categories, length)
    other = length - 2
    is_merged = counts < min_count
    is_merged[other] = True
    target = other
    if persons.count(is_merged[categories]) < min_count and not is_merged.all():
        target = int(counts.argmax())
    return np.where(is_merged, target, np.arange(len(counts)))


def _merge_categories(
    blocks: Sequence[Values], unset: Values, is_set: Values, min_count: int, persons: Persons
) -> None:
    """Merge the rare categories of one-hot blocks in place. `unset` and `is_set` are what 0 and 1 are scaled to."""
    # An empty cell sets no position, and counts as one more category after the last.
    empty = len(unset)

    def categories_of(block: Values) -> NDArray[np.int64]:
        # An extreme scaling can round 0 and 1 to the same value. Such a position marks nothing.
        marks = (block == is_set) & (is_set != unset)
        return np.where(marks.any(axis=1), marks.argmax(axis=1), empty)

    targets = _merged_categories(categories_of(blocks[0]), empty + 1, min_count, persons)
    for block in blocks:
        categories = targets[categories_of(block)]
        block[:] = np.where(categories[:, None] == np.arange(len(unset)), is_set, unset)


def _merge_with_missing(
    columns: Sequence[Values], imputed: np.float32, min_count: int, persons: Persons, *, has_codes: bool
) -> None:
    """Merge the numbers of one input in place, so that neither its empty nor its filled cells are a rare group.

    `columns` has the input's values in each part, training first. `gap` is the value that stands for an empty cell, or
    NaN if the schema has none. `has_codes` says whether the schema also treats some numbers, such as -9, as empty.
    """
    are_missing = [np.isclose(column, imputed, rtol=_IMPUTED_TOLERANCE, atol=_IMPUTED_TOLERANCE) for column in columns]
    is_filled = ~are_missing[0]
    ranked = Ranked.of(columns[0][is_filled], min_count, persons[is_filled])
    if ranked.count < min_count and not np.isnan(imputed):
        # The filled cells are rare, so all cells become missing.
        for column in columns:
            column[:] = imputed
        return
    has_enough_missing = persons.count(are_missing[0]) >= min_count
    # Rare missing values become the median. But held-out rows should keep theirs, so that scores match the exported
    # model, which gets `gap` for empty cells. That is safe if `gap` lies within the core, and if there are no codes.
    # With a code, the server could turn a guessed number into a missing value, and see from the scores whether a row
    # has it.
    is_imputed_usual = ranked.count >= min_count and ranked.core[0] <= imputed <= ranked.core[1] and not has_codes
    for column, is_missing in zip(columns, are_missing, strict=True):
        column[is_missing] = ranked.median
        column[:] = _merged_numbers(column, ranked, _INPUT_REACH)
        is_held_out = column is not columns[0]
        if has_enough_missing or (is_held_out and is_imputed_usual):
            column[is_missing] = imputed


def _merged_numbers(numbers: Values, ranked: Ranked, reach: float) -> Values:
    """Merge numbers as the training numbers require.

    If the scaling suits the column, its core contains 0 and is not too wide. Then only distant outliers change, to the
    nearest training number within `reach`. A much narrower or shifted scaling can act as a threshold that only one row
    exceeds. So each number then becomes the median of its group, as it does in a column with few values.
    """
    if ranked.count < 2 * ranked.min_count or len(np.unique(ranked.numbers)) <= FEW_VALUES:
        return ranked.grouped(numbers)
    low, high = ranked.core
    scaling_fits = low <= 0 <= high and high - low <= _WIDEST_CORE
    if not scaling_fits:
        return ranked.grouped(numbers)
    usual = ranked.within_reach(reach)
    margin = reach * (high - low)
    numbers = np.where(numbers < low - margin, usual[0], numbers)
    return np.where(numbers > high + margin, usual[-1], numbers)
