"""Merge the rare values of a site's inputs for an additive model. A linear model changes no value.

A column of the design matrix that only one row sets would reveal that row, and the coordinator could list a guessed
word to get one. These rules never refuse a run, because a refusal would confirm the guess.
"""

from __future__ import annotations

from typing import NamedTuple

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.data.person_counts import Persons
from fedbus.data.sites.ranked import Ranked
from fedbus.data.sites.summary import FEW_VALUES
from fedbus.statistics.fits.formula import Rows, Variable
from fedbus.statistics.fits.shared_minimum.merging_additive import LevelMerge


class Merged(NamedTuple):
    """Copies of a site's rows without rare values.

    Attributes:
        merges: the merge of each input with rare categories, by its index.
        changed: the indices of the inputs in which a training row may have changed.
    """

    training: Rows
    held_out: Rows
    merges: dict[int, LevelMerge]
    changed: set[int]


def merge_rare_values(training: Rows, held_out: Rows, min_count: int) -> Merged:
    """Merge the values that fewer than ``min_count`` persons have in the training rows, in both parts."""
    formula = training.formula
    merged = Merged(training.copy(), held_out.copy(), {}, set())
    for index, variable in enumerate(formula.inputs):
        values = merged.training.columns[index]
        scored = merged.held_out.columns[index]
        if variable.levels:
            _merge_levels(merged, index, variable, min_count)
        elif _merge_missing(values, scored, min_count, training.persons):
            merged.changed.add(index)
    return merged


def with_grouped_numbers(rows: Rows, training: Rows, min_count: int) -> Rows:
    """Return a copy in which the rare numbers of columns with few different ones have joined their neighbours.

    Such a number is like a category: the column's sum would show how many rows have it.
    """
    copy = rows.copy()
    for variable, values, deciding in zip(rows.formula.inputs, copy.columns, training.columns, strict=False):
        decides = ~np.isnan(deciding)
        if not variable.levels and 0 < len(np.unique(deciding[decides])) <= FEW_VALUES:
            ranked = Ranked.of(deciding[decides], min_count, training.persons[decides])
            is_filled = ~np.isnan(values)
            values[is_filled] = ranked.grouped(values[is_filled])
    return copy


def _merge_levels(merged: Merged, index: int, variable: Variable, min_count: int) -> None:
    missing_level = len(variable.levels)
    other = missing_level - 1
    values = merged.training.columns[index]
    codes = variable.codes(values)
    persons = merged.training.persons
    counts = persons.counts(codes, missing_level + 1).astype(np.float64)
    # "Other" has about the average effect, which predicts a rare word better than any frequent category does.
    scored = merged.held_out.columns[index]
    scored[counts[variable.codes(scored)] < min_count] = other
    merge = LevelMerge.of(counts, min_count, lambda levels: persons.count(levels[codes]))
    if merge is None:
        return
    values[merge.is_rare[codes]] = np.nan if merge.host == missing_level else merge.host
    # The summary tells whether a column has missing values, so a site without any need not pretend that it may have
    # some.
    merge.is_rare[missing_level] &= counts[missing_level] > 0
    merged.merges[index] = merge
    if merge.may_move_rows(counts):
        merged.changed.add(index)


def _merge_missing(values: Floats, scored: Floats, min_count: int, persons: Persons) -> bool:
    """Impute rare missing values with the median, or blank rare numbers. Return whether a training row has changed."""
    is_missing = np.isnan(values)
    missing = int(np.count_nonzero(is_missing))
    if persons.count(~is_missing) < min_count:
        values[:] = scored[:] = np.nan
        return missing < len(values)
    if persons.count(is_missing) >= min_count:
        return False
    if missing or np.isnan(scored).any():
        median = np.quantile(values[~is_missing], 0.5, method="higher")
        values[is_missing] = scored[np.isnan(scored)] = median
    return missing > 0
