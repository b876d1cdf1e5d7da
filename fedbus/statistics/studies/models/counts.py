"""Count the patients behind a regression's sums, and find its small cells.

The counts cannot depend on the minimum, and those of several sites must add up. They look at one term at a time, and
leave what is inside it to ``singled_out.py``.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from typing import NamedTuple

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.agents.core.learning.small_cells import Spread, dominating, is_nearly_constant, is_small
from fedbus.data.wording import number_of, some_of
from fedbus.statistics.fits.likelihoods.risk_sets import Indices
from fedbus.statistics.fits.likelihoods.row_support import fewest_rows
from fedbus.statistics.studies.analysis import SmallCount
from fedbus.statistics.studies.expressions import Call, Mask
from fedbus.statistics.studies.models.design import cell_name, cell_shape, design_columns, factors_of, term_name
from fedbus.statistics.studies.models.families import FAMILIES
from fedbus.statistics.studies.models.rows import RegressionRows, events_name, is_flag
from fedbus.statistics.studies.plan import PlanTerm, PlanVariable, Regression
from fedbus.statistics.studies.standing_out import all_and_unusual

_SHOWN_CELLS = 20
_OF_ALL_ROWS = 3
"""The counts begin with the patients, those with an event, and those with a row without one."""


class _Cell(NamedTuple):
    """The patients of a cell. For the product of the term's numbers also its ``Spread``, and those who dominate it."""

    patients: float
    below: float = 0
    at_zero: float = 0
    above: float = 0
    unusual: float = 0
    dominating: float = 0


class _TermCounts:
    """Counts each cell of a term. In a product of numbers, those with only 0 and 1 divide the cells like factors."""

    def __init__(self, term: PlanTerm) -> None:
        self.term = term
        self._factors = factors_of(term)
        self._numbers = [variable for variable in term.variables if not variable.levels]
        self._flags = self._numbers if len(self._numbers) > 1 else []
        self._shape = cell_shape(self._factors) + (2,) * len(self._flags)
        self._width = len(_Cell._fields) if self._numbers else 1
        self.length = math.prod(self._shape) * self._width

    def of(self, rows: RegressionRows) -> Floats:
        """Return the counts of each cell, one cell after the other."""
        cells = rows.cells(self._factors)
        for values in map(rows.values, self._flags):
            cells = 2 * cells + (values.astype(np.intp) if is_flag(values) else 1)
        numbers = np.prod([rows.values(number) for number in self._numbers], axis=0)
        counts = np.zeros((math.prod(self._shape), self._width))
        for cell in np.flatnonzero(np.bincount(cells)):
            members = np.flatnonzero(cells == cell)
            counts[cell] = (
                self._of_numbers(rows, members, numbers[members]) if self._numbers else rows.persons_in(members)
            )
        return counts.ravel()

    def _of_numbers(self, rows: RegressionRows, members: Indices, numbers: Floats) -> _Cell:
        def persons_in(among: Mask | Indices) -> int:
            return rows.persons_in(members[among])

        below, at_zero, above, is_unusual = Spread.masks(numbers, centre=0)
        patients, unusual = all_and_unusual(is_unusual, persons_in)
        sides = persons_in(below), persons_in(at_zero), persons_in(above)
        return _Cell(patients, *sides, unusual, persons_in(dominating(numbers)))

    def small(self, counts: Floats, minimum: int, unit: str) -> Iterator[str]:
        """Yield each small count in words."""
        for index, of_cell in zip(np.ndindex(self._shape), counts.reshape(-1, self._width), strict=True):
            cell = _Cell(*of_cell)
            name = cell_name(self._factors, index[: len(self._factors)])
            where = f" with {name}" if name else ""
            differing = Spread(cell.below, cell.at_zero, cell.above, cell.unusual).differing
            if is_small(cell.patients, minimum):
                # A single number has all rows in one cell, and too few of these are reported only once.
                if self._shape:
                    subject = "a combination of values" if self._flags else name
                    yield f"{subject} in {number_of(round(cell.patients), unit)}"
            elif is_nearly_constant(cell.patients, differing, minimum):
                yield f"another value than the usual one in {number_of(round(differing), unit)}{where}"
            elif is_small(cell.dominating, minimum):
                yield f"values far beyond all others in {number_of(round(cell.dominating), unit)}{where}"


class RegressionCounts:
    """Provides ``Part.counts`` and ``Analysis.small_cells`` for a regression."""

    def __init__(self, regression: Regression) -> None:
        self._regression = regression
        self._family = FAMILIES[regression.family]
        alone = [PlanTerm(variables=(variable,)) for variable in self._single_variables()]
        self._terms = [_TermCounts(term) for term in dict.fromkeys([*regression.terms, *alone])]
        self.length = _OF_ALL_ROWS + sum(term.length for term in self._terms)

    def _single_variables(self) -> Iterator[PlanVariable]:
        regression = self._regression
        yield from factors_of(*regression.terms)
        yield from regression.strata
        if not self._family.is_binary:
            yield regression.outcome
        if offset := regression.offset:
            yield offset
            if self._family.has_counts:
                yield offset.model_copy(update={"expression": Call(function="exp", operands=(offset.expression,))})

    def of(self, rows: RegressionRows) -> Floats:
        """Return the counts of one site."""
        with_event = 0 if self._family.is_least_squares else rows.persons_in(np.flatnonzero(rows.events))
        without = rows.persons_in(np.flatnonzero(rows.events == 0)) if self._family.is_binary else 0
        with np.errstate(all="ignore"):
            of_terms = [term.of(rows) for term in self._terms]
        return np.concatenate([[rows.persons_in(), with_event, without], *of_terms], dtype=np.float64)

    def small_cells(self, counts: Floats, minimum: int, unit: str = "rows") -> Iterator[SmallCount]:
        """Yield at most one small count for each variable or term."""
        if minimum <= 1:
            return
        if self._regression.cluster is not None:
            unit = "patients"
        ends = np.cumsum([_OF_ALL_ROWS, *(term.length for term in self._terms)])
        of_all, *of_terms = np.split(counts, ends[:-1])
        patients, with_event, without = map(round, of_all)
        found = {}
        if patients < (needed := fewest_rows(self._parameters(of_terms), minimum)):
            found[""] = f"{number_of(patients, f'usable {unit}')}, and the rules need {needed}"
        if patients and not self._family.is_least_squares and with_event < minimum:
            found[events_name(self._regression)] = f"an event in {number_of(with_event, unit)}"
        elif patients and self._family.is_binary and without < minimum:
            found[events_name(self._regression)] = f"no event in {number_of(without, unit)}"
        for counted, of_term in zip(self._terms, of_terms, strict=True):
            if texts := list(counted.small(of_term, minimum, unit)):
                found.setdefault(term_name(counted.term), some_of(texts, _SHOWN_CELLS))
        yield from map(SmallCount._make, found.items())

    def _parameters(self, of_terms: Sequence[Floats]) -> int:
        """Count the coefficients of the levels that have rows."""
        by_variables = {counted.term.variables: counts for counted, counts in zip(self._terms, of_terms, strict=True)}
        terms = self._regression.terms
        used = {factor: np.flatnonzero(by_variables[(factor,)]).tolist() for factor in factors_of(*terms)}
        return int(self._family.has_intercept) + len(design_columns(terms, used))
