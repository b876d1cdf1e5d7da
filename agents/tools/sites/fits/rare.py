"""Merge the values of a site's table that fewer than ``--min-count`` rows share, before a fit sums over the rows.

A *fit* is a linear or additive model, for which a site sends gradients and Hessians to the coordinator. If only one row
sets a column of the design matrix, that column's line of the Hessian reveals the row. The coordinator writes the
*schema*, which lists the categories, and so could list a guessed value to single out a person. These rules never refuse
a run, because a refusal would confirm the guess.

A *gap* is a missing value, and is NaN here. The category "other" takes all words that the schema does not list.
``knots.py`` protects the curves of an additive model in the same way.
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
        # Only a categorical input has levels.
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

    Rare categories join "other", or the most frequent category if "other" would still be rare. The coordinator learns
    the returned flag, so the flag must be the same whether or not the schema lists one of the site's rare words.
    """
    # The codes are those of the named categories, then one for "other", and then one for a gap.
    gap = len(variable.levels)
    other = gap - 1
    codes = variable.codes(values)
    counts = np.bincount(codes[:deciding], minlength=gap + 1)
    targets = merged_categories(counts, min_count)
    values[:] = np.where(targets[codes] == gap, np.nan, targets[codes])
    is_moved = targets != np.arange(gap + 1)
    # A right guess moves rows out of the listed category. After a wrong guess, that category is empty, the rare words
    # are in "other" already, and no row moves. Report a change then too, so that both cases look alike.
    hides_guess = counts[other] > 0 and is_moved[:other].any()
    return bool(counts[is_moved].any() or hides_guess)


def _merge_flag(values: Floats, training: Floats, min_count: int) -> None:
    """Make a numeric column constant if fewer than ``min_count`` of its ``training`` values differ from the rest.

    Such a column would act as a flag for those few rows. That is the only way in which a slope can single out rows.
    """
    # A value that nearly all rows have is the median of any 2 * min_count + 1 of them.
    usual = _median(training[: 2 * min_count + 1])
    if np.count_nonzero(training != usual) < min_count:
        values[:] = usual


def _merge_for_curve(values: Floats, training: Floats, min_count: int) -> None:
    """Merge rare values of a column that gets a curve. ``training`` has the values that decide what is rare."""
    ranked = np.sort(training[~np.isnan(training)])
    if len(ranked) < min_count:
        # Too few rows have a number at all, so they all become gaps.
        values[:] = np.nan
        return
    gaps = len(training) - len(ranked)
    if gaps < min_count:
        # Gaps have a coefficient of their own, which would single out these few rows.
        values[np.isnan(values)] = _median(ranked)
    if len(np.unique(ranked)) <= FEW_VALUES:
        # With few distinct numbers, a curve can treat each like a category. So rare ones join their neighbours.
        is_filled = ~np.isnan(values)
        values[is_filled] = grouped(values[is_filled], ranked, min_count)


def _median(numbers: Floats) -> float:
    """Return the upper median, which is always one of the numbers."""
    return float(np.sort(numbers)[len(numbers) // 2])
