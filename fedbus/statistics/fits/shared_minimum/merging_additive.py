"""Merge the values that are rare in the total of all sites, for an additive model with a shared minimum."""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import replace
from typing import NamedTuple

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.agents.core.learning.small_cells import Mask
from fedbus.statistics.fits.additive import AdditiveFit
from fedbus.statistics.fits.basis import Levels, Term
from fedbus.statistics.fits.description import Description, VariableSums
from fedbus.statistics.fits.interface import Solved
from fedbus.statistics.fits.knots import grid_of
from fedbus.statistics.fits.likelihoods.row_support import ROWS_PER_PARAMETER
from fedbus.statistics.fits.model import CountedPersons, TableModel
from fedbus.statistics.fits.newton import NewtonStep
from fedbus.statistics.fits.step_sums import StepTotal


class LevelMerge(NamedTuple):
    """The rare levels of a column, and the level that they join. The last two levels are "other" and "missing"."""

    is_rare: Mask
    host: int

    @classmethod
    def of(cls, counts: Floats, minimum: int, among: Callable[[Mask], float] | None = None) -> LevelMerge | None:
        """Return the merge for the persons of each level, or None if no row moves or is "other".

        Rare levels join "other" if that gives it enough rows, and else the frequent level with the fewest rows. So a
        rare word ends in the same place whether the schema lists it or not. ``among`` counts the persons of several
        levels, if one person can have several.
        """
        other = len(counts) - 2
        is_rare = counts < minimum
        is_rare[other] = True
        if not counts[is_rare].any():
            return None
        merged = among(is_rare) if among else counts[is_rare].sum()
        if merged >= minimum or is_rare.all():
            return cls(is_rare, other)
        return cls(is_rare, int(np.where(is_rare, np.inf, counts).argmin()))

    def may_move_rows(self, counts: Floats) -> bool:
        """Return whether a row may change its level. The result is the same for a right and a wrong guess of a word."""
        other = len(counts) - 2
        has_rare_missing = self.is_rare[-1] and counts[-1] > 0
        return bool(self.host != other or self.is_rare[:other].any() or has_rare_missing)


class MergingAdditiveFit(AdditiveFit):
    """An additive fit that merges values with fewer than ``minimum`` persons across all sites.

    The sums count rows. So a number or a missing value needs as many rows as ``minimum`` persons have on average.
    """

    def __init__(self, minimum: int, persons: CountedPersons | None = None) -> None:
        self._minimum = minimum
        self._persons = persons

    def _fewest_rows(self, rows: int) -> int:
        return math.ceil(self._minimum * rows / self._persons.total) if self._persons else self._minimum

    def _merge_of(self, description: Description, index: int) -> LevelMerge | None:
        rows = description.totals.rows
        counts = _level_counts(description.inputs[index], rows)
        if self._persons is None:
            return LevelMerge.of(counts, self._minimum)
        is_rare = np.isin(range(len(counts)), self._persons.rare_levels[index])
        is_rare[-1] = counts[-1] < self._fewest_rows(rows)
        # One person may have all rare levels, so together they are still rare.
        return LevelMerge.of(
            np.where(is_rare, np.minimum(counts, 1), counts),
            self._minimum,
            lambda levels: counts[levels & ~is_rare].sum(),
        )

    def _most_coefficients(self, description: Description) -> int:
        persons = self._persons.total if self._persons else description.totals.rows
        allowed = description.formula.outputs * (persons // ROWS_PER_PARAMETER)
        return min(allowed, super()._most_coefficients(description))

    def _terms(self, description: Description) -> list[Term]:
        terms = super()._terms(self._merged(description))
        return [self._without_host(term, description) if isinstance(term, Levels) else term for term in terms]

    def _without_host(self, term: Levels, description: Description) -> Levels:
        """Remove the column of the level that rare ones join. These have none either, so all share the effect 0."""
        merge = self._merge_of(description, term.input)
        if merge is None:
            return term
        others = tuple(level for level in term.levels if level != merge.host)
        return Levels(input=term.input, levels=others, reference=merge.host)

    def _finished(
        self, model: TableModel, description: Description, step: NewtonStep, total: StepTotal, *notes: str
    ) -> Solved:
        return super()._finished(model, self._merged(description), step, total, *notes)

    def _merged(self, description: Description) -> Description:
        """Return the description as if the rare values of the inputs had joined others."""
        inputs = []
        rows = description.totals.rows
        for index, tally in enumerate(description.inputs):
            if tally.variable.levels:
                inputs.append(self._with_merged_levels(tally, rows, self._merge_of(description, index)))
            else:
                inputs.append(self._with_merged_numbers(tally, rows))
        return replace(description, tallies=(*inputs, *description.tallies[len(inputs) :]))

    def _with_merged_levels(self, tally: VariableSums, rows: int, merge: LevelMerge | None) -> VariableSums:
        counts = _level_counts(tally, rows)
        if merge is None:
            return tally
        merged = np.where(merge.is_rare, 0, counts)
        merged[merge.host] += counts[merge.is_rare].sum()
        is_changed = tally.merging or merge.may_move_rows(counts)
        return tally._replace(merging=is_changed, filled=merged[:-1].sum(), counts=merged[:-1])

    def _with_merged_numbers(self, tally: VariableSums, rows: int) -> VariableSums:
        """Group the histogram, so each knot has enough rows. Rare missing values count as numbers, and the reverse."""
        if not tally.filled:
            return tally
        fewest = self._fewest_rows(rows)
        if tally.filled < fewest:
            return tally._replace(merging=True, filled=0, total=0, squares=0, counts=np.zeros_like(tally.counts))
        counts = _in_groups(tally.counts, fewest)
        if np.count_nonzero(counts) == 1:
            # The moments of a nearly constant column would show its few other values.
            usual = float(tally.variable.standardised(grid_of(tally.variable))[counts.argmax()])
            tally = tally._replace(total=tally.filled * usual, squares=tally.filled * usual * usual)
        if 0 < rows - tally.filled < fewest:
            share = rows / tally.filled
            tally = tally._replace(merging=True, filled=rows, total=tally.total * share, squares=tally.squares * share)
        return tally._replace(counts=counts)


def _level_counts(tally: VariableSums, rows: int) -> Floats:
    """Return the rows of each level, and then the missing values."""
    return np.append(tally.counts, rows - tally.filled)


def _in_groups(counts: Floats, minimum: int) -> Floats:
    """Merge neighbouring points of a histogram until each has ``minimum`` rows. Put each group at its median."""
    ranks = counts.cumsum()
    grouped = np.zeros_like(counts)
    before = 0.0
    while before < ranks[-1]:
        end = float(ranks[ranks.searchsorted(min(before + minimum, float(ranks[-1])))])
        if ranks[-1] - end < minimum:
            end = ranks[-1]
        grouped[ranks.searchsorted((before + end) / 2)] = end - before
        before = end
    return grouped
