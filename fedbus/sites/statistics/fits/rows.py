"""Select the rows of a site that go into the sums of a fit.

A linear fit gets all complete rows as they are, also the held-out ones. An additive fit gets the training rows, after
the rules of ``--min-count``: these leave out rare classes, merge rare values, and send no sums if too few rows remain.
"""

from __future__ import annotations

from typing import Literal, NamedTuple

import numpy as np

from fedbus.agents.core.learning.small_cells import Mask
from fedbus.data.wording import number_of
from fedbus.sites.statistics.fits.rare import merge_rare_values, with_grouped_numbers
from fedbus.sites.statistics.fits.reading import ReadRows
from fedbus.sites.statistics.fits.small_cells import have_rare_word
from fedbus.statistics.fits.formula import LABEL, Rows
from fedbus.statistics.fits.shared_minimum.merging_additive import LevelMerge
from fedbus.statistics.fits.table_fit import TableFit


class Shortage(NamedTuple):
    """Why a site sends no sums for an additive model: a code for the coordinator, and a message for its operator."""

    code: Literal["few_rows", "few_cases", "few_persons"]
    message: str


class SiteRows(NamedTuple):
    """A site's rows in a fit.

    Attributes:
        used: the rows that go into the gradient and the Hessian.
        described: the same rows, as their counts and moments describe them.
        incomplete: the rows that are left out because of a missing value.
        merged: the indices of the variables that the rules may have changed.
        merges: how the rare categories were merged, by input. None if the rules do not apply.
        shortage: why the site sends no sums, or None if it sends them.
    """

    used: Rows
    described: Rows
    training: Rows
    held_out: Rows
    incomplete: Rows
    merged: frozenset[int] = frozenset()
    merges: dict[int, LevelMerge] | None = None
    shortage: Shortage | None = None


def are_offered(read: ReadRows, fit: TableFit) -> Mask:
    """Return for each row whether it would go into the sums, if the schema listed its class and no rule applied."""
    rows = read.rows
    label_index = rows.formula.index_of(LABEL)
    is_filled = ~np.isnan(rows.columns)
    if rows.formula.label.levels:
        is_filled[label_index] = read.words[label_index] >= 0
    if fit.is_for_estimates:
        return np.asarray(is_filled.all(axis=0))
    return np.asarray(is_filled[label_index] & _are_training(read))


def have_rare_class(read: ReadRows, fit: TableFit, min_count: int) -> Mask:
    """Return for each row whether fewer than ``min_count`` persons have its class in the offered rows."""
    formula = read.rows.formula
    if not formula.label.levels:
        return np.zeros(len(read.rows), bool)
    words = read.words[formula.index_of(LABEL)]
    return np.asarray((words >= 0) & have_rare_word(words, are_offered(read, fit), min_count, read.rows.persons))


def exact_rows(read: ReadRows, fit: TableFit, min_count: int = 1) -> SiteRows:
    """Return the rows without any change. A class below ``min_count`` never counts among the missing labels."""
    is_usable = fit.are_usable(read.rows)
    rows = _divided(read, fit, is_usable)
    incomplete = read.rows[~is_usable]
    # The number of missing values would otherwise tell whether the schema lists the rare class of an incomplete row.
    incomplete.labels[have_rare_class(read, fit, min_count)[~is_usable]] = 0
    return rows._replace(incomplete=incomplete)


def guarded_rows(read: ReadRows, fit: TableFit, min_count: int) -> SiteRows:
    """Return the rows of an additive model after the site's rules."""
    formula = read.rows.formula
    is_usable = fit.are_usable(read.rows)
    is_offered = are_offered(read, fit)
    # The first gradient reveals the sum of the inputs in each class. For a rare class, that describes a few people.
    has_rare_class = have_rare_class(read, fit, min_count)
    kept = _divided(read, fit, is_usable & ~has_rare_class)
    training, held_out, merges, changed = merge_rare_values(kept.training, kept.held_out, min_count)
    described = with_grouped_numbers(training, training, min_count)
    for index in range(len(formula.inputs)):
        if not np.array_equal(described.columns[index], training.columns[index], equal_nan=True):
            changed.add(index)
    if (is_offered & has_rare_class).any():
        changed.add(formula.index_of(LABEL))
    return SiteRows(
        used=training,
        described=described,
        training=training,
        held_out=held_out,
        incomplete=read.rows[~is_usable & ~has_rare_class],
        merged=frozenset(changed),
        merges=merges,
        shortage=_shortage(training, read.rows.persons.count(is_offered), min_count),
    )


def _are_training(read: ReadRows) -> Mask:
    return np.arange(len(read.rows)) < read.training


def _divided(read: ReadRows, fit: TableFit, is_kept: Mask) -> SiteRows:
    """Return the kept rows. ``used``, ``training`` and ``held_out`` share their memory."""
    kept = read.rows if is_kept.all() else read.rows[is_kept]
    training = int(np.count_nonzero(is_kept[: read.training]))
    used = kept if fit.is_for_estimates else kept[:training]
    return SiteRows(used, used, kept[:training], kept[training:], incomplete=kept[:0])


def _shortage(training: Rows, offered: int, min_count: int) -> Shortage | None:
    """Return why the rows are too few to send sums, if they are. ``offered`` also counts those of rare classes."""
    needed = 2 * min_count
    used = training.person_count
    persons = training.persons
    if persons.recur and used < needed:
        found = f"{persons.in_words(used)} ({persons.column}) in classes with {min_count} persons"
        return Shortage("few_persons", f"the training rows have {found}, and the site needs {needed}")
    if offered < needed:
        return Shortage("few_rows", f"this site has {number_of(offered, 'training rows')}, and needs {needed}")
    if used < needed:
        return Shortage("few_cases", f"only {used} training rows are in classes with {min_count} rows (--min-count)")
    return None
