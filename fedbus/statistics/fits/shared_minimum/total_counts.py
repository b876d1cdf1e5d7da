"""Count persons for the first round of a fit whose minimum applies to the total, and find the total's small cells.

There is no count of dominating values, because each site looks for those itself.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.agents.core.learning.small_cells import Spread, is_nearly_constant, is_small
from fedbus.data.person_counts import Persons
from fedbus.data.wording import quoted, some_of
from fedbus.statistics.fits.families import family_of
from fedbus.statistics.fits.formula import LABEL, Formula, Rows, Variable


@dataclass(frozen=True)
class TotalCounts:
    """The counts of one contributor's persons, or of all persons. A person at two sites counts twice.

    Attributes:
        unlisted: the rows whose class the schema does not list.
        of_variables: for each variable, the persons of each level, or a number's ``Spread``.
        counts_persons: whether any site has persons with several rows, which decides only the words.
    """

    formula: Formula
    rows: float
    unlisted: float
    of_variables: tuple[Floats, ...]
    counts_persons: bool = False

    @classmethod
    def of(cls, rows: Rows, unlisted: int) -> TotalCounts:
        """Count the persons in the rows that a fit would use."""
        counts = map(partial(_counts, rows.persons), rows.formula.variables, rows.columns, strict=True)
        return cls(rows.formula, rows.person_count, unlisted, tuple(counts))

    @classmethod
    def unpacked(cls, sums: Floats, formula: Formula, *, counts_persons: bool = False) -> TotalCounts:
        """Read the result of ``packed``."""
        rows, unlisted = sums[:2]
        ends = np.cumsum([_length(variable) for variable in formula.variables])
        return cls(formula, rows, unlisted, tuple(np.split(sums[2:], ends[:-1])), counts_persons)

    @property
    def noun(self) -> str:
        """What the counts are of, in the plural."""
        return "persons" if self.counts_persons else "rows"

    def packed(self) -> Floats:
        """Return all counts as one array."""
        return np.concatenate([[self.rows, self.unlisted], *self.of_variables])

    def small_outcomes(self, minimum: int) -> Iterator[str]:
        """Yield a clause if a class or the events have too few rows, or if rows have no class of the schema."""
        formula = self.formula
        role = family_of(formula).role_of_events
        # A yes/no column has the centre 0. For a count, the rows above the centre are a lower limit.
        if role and Spread(*self.of_variables[formula.index_of(role)]).above < minimum:
            events = "persons with an event" if self.counts_persons else "events"
            yield f"{quoted(formula.outcomes[role].name)} has fewer than {minimum} {events}"
        name = quoted(formula.label.name)
        if rare := _rare(formula.label.levels, self.of_variables[formula.index_of(LABEL)], minimum):
            yield f"{name} has fewer than {minimum} {self.noun} of the class {rare}"
        elif self.unlisted:
            # A right guess of a rare class would remove this clause. So it is left out after any guess.
            yield f"{name} has a class that the schema does not list"

    def nearly_constant_label(self, minimum: int) -> Iterator[str]:
        """Yield a clause if the label is a number that differs from its usual value in only a few rows."""
        label = self.formula.label
        counts = self.of_variables[self.formula.index_of(LABEL)]
        if not label.levels and is_nearly_constant(self.rows, Spread(*counts).differing, minimum):
            yield f"{quoted(label.name)} differs from its usual value in fewer than {minimum} {self.noun}"

    def small_inputs(self, minimum: int) -> Iterator[str]:
        """Yield a clause for each input with a small cell. Empty and rare categories get the same words."""
        for variable, counts in zip(self.formula.inputs, self.of_variables, strict=False):
            name = quoted(variable.name)
            if not variable.levels:
                # Even 0 does not pass, because a tiny site may have another constant than all others.
                if Spread(*counts).differing < minimum:
                    yield f"{name} differs from its usual value in fewer than {minimum} {self.noun}"
            elif rare := _rare(variable.levels[:-1], counts, minimum):
                yield f"{name} has fewer than {minimum} {self.noun} of {rare}"
            elif is_small(counts[-1], minimum):
                yield f"{name} has fewer than {minimum} {self.noun} with values that the schema does not list"


def counts_length(formula: Formula) -> int:
    """Return the length of ``TotalCounts.packed``."""
    return 2 + sum(map(_length, formula.variables))


def _length(variable: Variable) -> int:
    return len(variable.levels) or len(Spread._fields)


def _counts(persons: Persons, variable: Variable, values: Floats) -> Floats:
    is_filled = ~np.isnan(values)
    values = values[is_filled]
    persons = persons[is_filled]
    if variable.levels:
        return persons.counts(variable.codes(values), len(variable.levels)).astype(np.float64)
    _, is_at_centre, is_above, is_unusual = Spread.masks(values, variable.centre)
    # ``Spread.differing`` adds sides up, so each person counts only on one: above if possible, and else below.
    above = persons.count(is_above)
    off_centre = persons.count(~is_at_centre)
    at_centre = persons.total(len(values)) - off_centre
    return np.array(Spread(off_centre - above, at_centre, above, persons.count(is_unusual)), np.float64)


def _rare(levels: tuple[str, ...], counts: Floats, minimum: int) -> str:
    return some_of([quoted(level) for level, count in zip(levels, counts, strict=False) if count < minimum])
