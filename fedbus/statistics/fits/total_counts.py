"""Count rows for the first round of a fit whose minimum applies to the total, and find the total's small cells.

Released sites send these counts, so they cannot gain one for dominating values. Each site looks for those itself.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.agents.core.learning.small_cells import Spread, is_nearly_constant, is_small
from fedbus.data.wording import quoted, some_of
from fedbus.statistics.fits.families import family_of
from fedbus.statistics.fits.formula import LABEL, Formula, Rows, Variable


@dataclass(frozen=True)
class TotalCounts:
    """The counts of one contributor's rows, or of all rows.

    Attributes:
        unlisted: the rows whose class the schema does not list.
        of_variables: for each variable, the rows of each level, or a number's ``Spread``.
    """

    formula: Formula
    rows: float
    unlisted: float
    of_variables: tuple[Floats, ...]

    @classmethod
    def of(cls, rows: Rows, unlisted: int) -> TotalCounts:
        """Count the rows that a fit would use."""
        return cls(rows.formula, len(rows), unlisted, tuple(map(_counts, rows.formula.variables, rows.columns)))

    @classmethod
    def unpacked(cls, sums: Floats, formula: Formula) -> TotalCounts:
        """Read the result of ``packed``."""
        rows, unlisted = sums[:2]
        ends = np.cumsum([_length(variable) for variable in formula.variables])
        return cls(formula, rows, unlisted, tuple(np.split(sums[2:], ends[:-1])))

    def packed(self) -> Floats:
        """Return all counts as one array."""
        return np.concatenate([[self.rows, self.unlisted], *self.of_variables])

    def small_outcomes(self, minimum: int) -> Iterator[str]:
        """Yield a clause if a class or the events have too few rows, or if rows have no class of the schema."""
        formula = self.formula
        role = family_of(formula).role_of_events
        # A yes/no column has the centre 0. For a count, the rows above the centre are a lower limit.
        if role and Spread(*self.of_variables[formula.index_of(role)]).above < minimum:
            yield f"{quoted(formula.outcomes[role].name)} has fewer than {minimum} events"
        name = quoted(formula.label.name)
        if rare := _rare(formula.label.levels, self.of_variables[formula.index_of(LABEL)], minimum):
            yield f"{name} has fewer than {minimum} rows of the class {rare}"
        elif self.unlisted:
            # A right guess of a rare class would remove this clause. So it is left out after any guess.
            yield f"{name} has a class that the schema does not list"

    def nearly_constant_label(self, minimum: int) -> Iterator[str]:
        """Yield a clause if the label is a number that differs from its usual value in only a few rows."""
        label = self.formula.label
        counts = self.of_variables[self.formula.index_of(LABEL)]
        if not label.levels and is_nearly_constant(self.rows, Spread(*counts).differing, minimum):
            yield f"{quoted(label.name)} differs from its usual value in fewer than {minimum} rows"

    def small_inputs(self, minimum: int) -> Iterator[str]:
        """Yield a clause for each input with a small cell. Empty and rare categories get the same words."""
        for variable, counts in zip(self.formula.inputs, self.of_variables, strict=False):
            name = quoted(variable.name)
            if not variable.levels:
                # Even 0 does not pass, because a tiny site may have another constant than all others.
                if Spread(*counts).differing < minimum:
                    yield f"{name} differs from its usual value in fewer than {minimum} rows"
            elif rare := _rare(variable.levels[:-1], counts, minimum):
                yield f"{name} has fewer than {minimum} rows of {rare}"
            elif is_small(counts[-1], minimum):
                yield f"{name} has fewer than {minimum} rows with values that the schema does not list"


def counts_length(formula: Formula) -> int:
    """Return the length of ``TotalCounts.packed``."""
    return 2 + sum(map(_length, formula.variables))


def _length(variable: Variable) -> int:
    return len(variable.levels) or len(Spread._fields)


def _counts(variable: Variable, values: Floats) -> Floats:
    values = values[~np.isnan(values)]
    if variable.levels:
        return np.bincount(variable.codes(values), minlength=len(variable.levels)).astype(np.float64)
    return np.array([*map(np.count_nonzero, Spread.masks(values, variable.centre))], np.float64)


def _rare(levels: tuple[str, ...], counts: Floats, minimum: int) -> str:
    return some_of([quoted(level) for level, count in zip(levels, counts, strict=False) if count < minimum])
