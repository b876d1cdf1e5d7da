"""Merge the values of a site's table that fewer than ``--min-count`` rows share, before a fit sums over the rows.

If only one row sets a column of the design matrix, that column's line of the Hessian is the row itself. These rules
never refuse, because a refusal would reveal that a value which the coordinator has guessed exists. A gap is a missing
value, and is NaN here. ``knots.py`` protects the curves of an additive model in the same way.
"""

from __future__ import annotations

import numpy as np

from fedbus.agents.core.fits.interface import Floats
from fedbus.agents.core.fits.study import Rows, Variable
from fedbus.data.sites.rare_values import grouped, merged_categories
from fedbus.data.sites.summary import FEW_VALUES


def merge_rare_values(rows: Rows, deciding: int, min_count: int, *, has_curves: bool) -> set[int]:
    """Merge rare values of the inputs in place, and return the indices of the inputs that may have changed.

    Args:
        deciding: the number of first rows that decide what is rare. The held-out rows after them are changed alike.
        has_curves: whether the model gives each number a curve, and not only a slope.
    """
    merged = set()
    for index, variable in enumerate(rows.study.inputs):
        values = rows.columns[index]
        if variable.levels:
            has_changed = _merge_levels(values, deciding, variable, min_count)
        else:
            before = values[:deciding].copy()
            if has_curves:
                _merge_for_curve(values, before, min_count)
            else:
                _merge_flag(values, before, min_count)
            has_changed = not np.array_equal(before, values[:deciding], equal_nan=True)
        if has_changed:
            merged.add(index)
    return merged


def _merge_levels(values: Floats, deciding: int, variable: Variable, min_count: int) -> bool:
    """Merge rare categories, and return whether any may have moved.

    The coordinator learns the result, so it must not show whether the schema has guessed one of the site's rare words.
    """
    # The codes are those of the named categories, then one for "other", and then one for a gap.
    gap = len(variable.levels)
    other = gap - 1
    codes = variable.codes(values)
    counts = np.bincount(codes[:deciding], minlength=gap + 1)
    targets = merged_categories(counts, min_count)
    values[:] = np.where(targets[codes] == gap, np.nan, targets[codes])
    is_moved = targets != np.arange(gap + 1)
    # If the guess is wrong, the site's rare words are in "other" already, and nothing moves.
    hides_guess = counts[other] > 0 and is_moved[:other].any()
    return bool(counts[is_moved].any() or hides_guess)


def _merge_flag(values: Floats, deciding: Floats, min_count: int) -> None:
    """Make a column constant if only a few rows differ from the others. A slope can single out no other rows."""
    # A value that nearly all rows have is the median of any 2 * min_count + 1 of them.
    usual = _median(deciding[: 2 * min_count + 1])
    if np.count_nonzero(deciding != usual) < min_count:
        values[:] = usual


def _merge_for_curve(values: Floats, deciding: Floats, min_count: int) -> None:
    """Merge rare values of a column that gets a curve. ``deciding`` has the values that decide what is rare."""
    ranked = np.sort(deciding[~np.isnan(deciding)])
    if len(ranked) < min_count:
        values[:] = np.nan
        return
    gaps = len(deciding) - len(ranked)
    if gaps < min_count:
        values[np.isnan(values)] = _median(ranked)
    if len(np.unique(ranked)) <= FEW_VALUES:
        is_filled = ~np.isnan(values)
        values[is_filled] = grouped(values[is_filled], ranked, min_count)


def _median(numbers: Floats) -> float:
    return float(np.sort(numbers)[len(numbers) // 2])
