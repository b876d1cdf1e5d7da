"""Describe the rows of a table by counts and sums.

Each update begins with this description, so the aggregator notices when the rows change. The report shows it too.
"""

from __future__ import annotations

import hashlib
import math
from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.agents.core.schemas.fits import Characteristic, RowsDescription
from fedbus.statistics.fits.formula import LABEL, MISSING, Formula, Variable
from fedbus.statistics.fits.knots import grid_of

_ROUNDING = 1e-9
"""A smaller variance, in squared spreads, comes from the rounding of the sums."""
_FLAG_TOLERANCE = 1e-6
"""Prepared examples are standardised float32, so their 0 and 1 are only so exact."""
_SMALL_VARIANCE_FACTOR = 1000
"""Below a variance of 1 / this, the tolerance shrinks with the variance. Tiny numbers would otherwise pass as flags."""
LONGEST_NAME = 200
"""Characters of a column or a level that a description keeps, because events contain it."""


class Totals(NamedTuple):
    """Counts of contributors and of rows.

    Attributes:
        refusing: contributors whose rules forbid this step. The round's other sums are useless then.
        abstaining: contributors whose rules allow no sums, because they have too few rows.
        coarsening: contributors whose rules have simplified a curve or left out an input in this step.
        incomplete: rows that are left out because of a missing value.
    """

    refusing: int = 0
    abstaining: int = 0
    coarsening: int = 0
    rows: int = 0
    incomplete: int = 0


class VariableSums(NamedTuple):
    """The sums of one variable.

    Attributes:
        merging: the contributors whose rules may have changed its values.
        missing: the rows without a value, including those that are left out.
        filled, total, squares: the count, the sum and the sum of squares of its standardised numbers.
        counts: the rows with each level, or those at each point of a number's grid.
    """

    variable: Variable
    merging: float
    missing: float
    filled: float
    total: float
    squares: float
    counts: Floats

    @property
    def mean(self) -> float:
        """The mean of a number, in its own unit."""
        return self.variable.centre + self.variable.spread * self.total / max(1, self.filled)

    @property
    def deviation(self) -> float:
        """The standard deviation of a number's sample. It is exactly 0 for a constant."""
        if self.filled < 2:
            return 0.0
        variance = (self.squares - self.total * self.total / self.filled) / (self.filled - 1)
        return self.variable.spread * math.sqrt(variance) if variance > _ROUNDING else 0.0

    @property
    def is_flag(self) -> bool:
        """Whether all numbers seem to be 0 or 1. Such numbers with the mean p have the variance p (1 - p)."""
        variance = self.deviation * self.deviation * (self.filled - 1) / max(1, self.filled)
        tolerance = _FLAG_TOLERANCE * min(1, _SMALL_VARIANCE_FACTOR * variance)
        has_such_variance = abs(variance - self.mean * (1 - self.mean)) < tolerance
        return self.variable.is_yes_no or has_such_variance

    @property
    def is_constant(self) -> bool:
        """Whether all rows have the same number or level."""
        return len(self.present_levels) < 2 and not self.deviation

    @property
    def present_levels(self) -> list[int]:
        """The indices of the levels that have rows."""
        return [index for index, count in enumerate(self.counts) if count > 0]


_SINGLE_SUMS = len(VariableSums._fields) - 2
"""The number of scalar fields of a ``VariableSums``, which are all but ``variable`` and ``counts``."""


def count_lengths(formula: Formula, *, has_grids: bool) -> list[int]:
    """Return the length of ``VariableSums.counts`` for each variable. Only inputs have a grid."""
    lengths = [len(variable.levels) for variable in formula.variables]
    for index, variable in enumerate(formula.inputs):
        if has_grids and not variable.levels:
            lengths[index] = len(grid_of(variable))
    return lengths


def description_length(formula: Formula, *, has_grids: bool) -> int:
    """Return the length of ``Description.packed``."""
    return len(Totals._fields) + sum(_SINGLE_SUMS + length for length in count_lengths(formula, has_grids=has_grids))


@dataclass(frozen=True)
class Description:
    """The counts and sums of one contributor's rows, or of all rows. ``tallies`` has one for each variable."""

    formula: Formula
    totals: Totals
    tallies: tuple[VariableSums, ...]

    @classmethod
    def unpacked(cls, sums: Floats, formula: Formula, *, has_grids: bool) -> Description:
        """Read the result of ``packed`` at the beginning of some sums."""
        first = len(Totals._fields)
        totals = Totals(*map(round, sums[:first]))
        tallies = []
        for variable, length in zip(formula.variables, count_lengths(formula, has_grids=has_grids), strict=True):
            packed = sums[first : first + _SINGLE_SUMS + length]
            tallies.append(VariableSums._make([variable, *packed[:_SINGLE_SUMS].tolist(), packed[_SINGLE_SUMS:]]))
            first += len(packed)
        return cls(formula, totals, tuple(tallies))

    def packed(self) -> Floats:
        """Return the totals, and then the sums of each variable."""
        of_variables = [np.append(single_sums, counts) for _, *single_sums, counts in self.tallies]
        return np.concatenate([self.totals, *of_variables])

    @property
    def digest(self) -> str:
        """A hash that changes with the rows.

        It omits the counts of contributors, so one without rows may join or leave.
        """
        sums = [np.append([tally.filled, tally.total, tally.squares], tally.counts) for tally in self.tallies]
        return hashlib.sha256(np.concatenate(sums).astype("<f8").tobytes()).hexdigest()

    @property
    def inputs(self) -> tuple[VariableSums, ...]:
        """The tallies of the inputs."""
        return self.tallies[: len(self.formula.inputs)]

    @property
    def label(self) -> VariableSums:
        """The tally of the label."""
        return self.tallies[self.formula.index_of(LABEL)]

    def total_of(self, role: str) -> int:
        """Return the rounded sum of an outcome, such as the number of events."""
        tally = self.tallies[self.formula.index_of(role)]
        return round(tally.mean * tally.filled)

    def for_report(self) -> RowsDescription:
        """Return the baseline characteristics ("Table 1" of a medical paper), with the outcome before the inputs."""
        tallies = (*self.tallies[len(self.inputs) :], *self.inputs)
        lines = tuple(line for tally in tallies for line in self._lines(tally))
        return RowsDescription(rows=self.totals.rows, incomplete=self.totals.incomplete, lines=lines)

    def _lines(self, tally: VariableSums) -> Iterator[Characteristic]:
        """Yield a variable's lines in that table: one for each level or for its numbers, and one if any are missing."""
        variable = tally.variable
        column = variable.name[:LONGEST_NAME]
        if variable.levels:
            for index in tally.present_levels:
                level = variable.levels[index][:LONGEST_NAME]
                yield Characteristic(column=column, level=level, rows=round(tally.counts[index]))
        elif tally.filled:
            if tally.is_flag:
                yield Characteristic(column=column, level=variable.text(1), rows=round(tally.mean * tally.filled))
            else:
                yield Characteristic(
                    column=column, rows=round(tally.filled), mean=tally.mean, deviation=tally.deviation
                )
        if missing := self.totals.rows - round(tally.filled):
            yield Characteristic(column=column, level=MISSING, rows=missing)
