"""List and compute the columns of a design matrix, with the names and the order of R's ``model.matrix``."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import cache
from itertools import product
from typing import NamedTuple

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.statistics.studies.expressions import Expression, call
from fedbus.statistics.studies.plan import PlanTerm, PlanVariable

INTERCEPT = "(Intercept)"
_TIMES = " \N{MULTIPLICATION SIGN} "
UsedLevels = Mapping[PlanVariable, Sequence[int]]
"""For each factor, the levels that have rows. The first of them is the reference."""


class Coding(NamedTuple):
    """A number, or the indicator of a factor's ``level``. That has no ``reference`` if every level gets a column."""

    variable: PlanVariable
    level: int | None = None
    reference: int | None = None

    def named(self, level: int | None) -> str:
        """Return the name of one of the variable's levels, or an empty text."""
        return "" if level is None else self.variable.levels[level]

    @property
    def expression(self) -> Expression:
        """Its value in a row."""
        if self.level is None:
            return self.variable.expression
        return call("==", self.variable.expression, self.level)


class DesignColumn(NamedTuple):
    """The product of one coding for each variable of the term with the index ``term``."""

    term: int
    codings: tuple[Coding, ...]

    @property
    def name(self) -> str:
        """The name of its coefficient in R, such as "armB:age"."""
        return ":".join(coding.variable.text + coding.named(coding.level) for coding in self.codings)

    @property
    def level(self) -> str:
        """Its levels, for readers."""
        return ", ".join(coding.named(coding.level) for coding in self.codings if coding.level is not None)

    @property
    def reference(self) -> str:
        """The levels with which these are compared."""
        return ", ".join(coding.named(coding.reference) for coding in self.codings if coding.reference is not None)

    @property
    def key(self) -> tuple[int | None, ...]:
        """What identifies it whatever the references are. Two columns can have the same name."""
        return self.term, *(coding.level for coding in self.codings)


def term_name(term: PlanTerm) -> str:
    """Return a term's name in R, such as "arm:age"."""
    return ":".join(variable.text for variable in term.variables)


def term_label(term: PlanTerm) -> str:
    """Return a term's name for readers, such as "arm within sex" for the second term of sex / arm."""
    return " within ".join(filter(None, nesting_of(term)))


def nesting_of(term: PlanTerm) -> tuple[str, str]:
    """Return the label of a term's effect, and that of any groups in each of which it is estimated."""
    labels = [variable.label or variable.text for variable in term.variables]
    effect = [label for index, label in enumerate(labels) if index not in term.with_reference]
    groups = [labels[index] for index in term.with_reference]
    return _TIMES.join(effect), _TIMES.join(groups)


def factors_of(*terms: PlanTerm) -> tuple[PlanVariable, ...]:
    """Return the factors in some terms, each once."""
    variables = (variable for term in terms for variable in term.variables)
    return tuple(dict.fromkeys(variable for variable in variables if variable.levels))


def design_width(terms: Sequence[PlanTerm]) -> int:
    """Count the ``design_columns`` without listing them, because an unchecked plan can have billions."""
    return sum(math.prod(map(len, _codings(term, {}))) for term in terms)


def design_columns(terms: Sequence[PlanTerm], used: UsedLevels | None = None) -> list[DesignColumn]:
    """Return the columns after the intercept. Within a term, the levels of the first factor change fastest."""
    columns = []
    for index, term in enumerate(terms):
        last_to_first = reversed(list(_codings(term, used or {})))
        columns += [DesignColumn(index, codings[::-1]) for codings in product(*last_to_first)]
    return columns


def _codings(term: PlanTerm, used: UsedLevels) -> Iterator[list[Coding]]:
    for index, variable in enumerate(term.variables):
        levels = used.get(variable, range(len(variable.levels)))
        if not variable.levels:
            yield [Coding(variable)]
        elif index in term.with_reference:
            yield [Coding(variable, level) for level in levels]
        else:
            yield [Coding(variable, level, levels[0]) for level in levels[1:]]


def column_values(columns: Sequence[DesignColumn], values_of: Callable[[PlanVariable], Floats]) -> Iterator[Floats]:
    """Yield the values of each column, from those of the variables in complete rows."""
    values = cache(values_of)
    for column in columns:
        coded = [values(of) if level is None else values(of) == level for of, level, _ in column.codings]
        yield np.prod(coded, axis=0, dtype=np.float64)


def cell_shape(factors: Sequence[PlanVariable]) -> tuple[int, ...]:
    """Return the shape of the table of some factors' cells."""
    return tuple(len(factor.levels) for factor in factors)


def cell_name(factors: Sequence[PlanVariable], cell: Sequence[int]) -> str:
    """Return a text such as "arm = B and sex = F"."""
    return " and ".join(f"{factor.text} = {factor.levels[level]}" for factor, level in zip(factors, cell, strict=True))
