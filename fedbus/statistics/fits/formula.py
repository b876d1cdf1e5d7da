"""Derive from a table's schema what a fit predicts from which inputs, and hold a site's rows in that form.

The sites agree on the schema before the run, so all of them derive the same ``Formula``. An *encoded* row is a vector
of numbers in which each categorical input is one-hot.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.bus.schemas.values import Frozen, optional
from fedbus.data.person_counts import EACH_ROW, Persons
from fedbus.data.tables.schema import (
    EVENT,
    SPREAD,
    CategoryColumn,
    ClassLabel,
    Column,
    ContinuousLabel,
    DateColumn,
    FamilyName,
    NumberColumn,
    Scaling,
    TableSchema,
    YesNoColumn,
    names_of,
)

LABEL = "label"
"""The role of the outcome that every family has."""
MISSING = "(missing)"
"""The name of a missing value among the levels of a column."""
_DAYS_OF_A_YEAR = 365.0
"""The spread of dates whose schema has no scaling."""


class Variable(Frozen):
    """An input or an outcome.

    Attributes:
        levels: the categories or classes. A number has none.
        centre, spread: roughly the mean and the standard deviation of a number. They keep its sums small.
        is_yes_no: whether the numbers 1 and 0 stand for yes and no.
    """

    name: str
    levels: tuple[str, ...] = ()
    centre: float = 0.0
    spread: float = 1.0
    unit: str = ""
    is_yes_no: bool = False

    def standardised(self, numbers: Floats) -> Floats:
        """Return the distances of numbers from the centre, in spreads."""
        return (numbers - self.centre) / self.spread

    def codes(self, values: Floats) -> NDArray[np.int64]:
        """Return the index of each value's level. Missing values are one more level, with the index ``len(levels)``."""
        return np.where(np.isnan(values), len(self.levels), values).astype(np.int64)

    def text(self, value: float) -> str:
        """Return a number, or the level with this index, as a report writes it."""
        if self.levels:
            return (*self.levels, MISSING)[int(value)]
        if self.is_yes_no:
            return "yes" if value else "no"
        return f"{value:.10g}"


class Formula(Frozen):
    """The variables of a fit. Its outcomes are the label and any further columns of its family, each with a role."""

    inputs: tuple[Variable, ...]
    label: Variable
    # The two fields after ``event`` stay out of the JSON of other families, whose digests are recorded.
    event: Variable | None = None
    other_outcomes: dict[str, Variable] = optional({}, "the outcomes beside label and event, by role")
    stated_family: FamilyName | None = optional(None, "the family, unless label and event imply it")

    @property
    def outcomes(self) -> dict[str, Variable]:
        """The outcomes by role, the label first."""
        event = {EVENT: self.event} if self.event else {}
        return {LABEL: self.label, **event, **self.other_outcomes}

    def index_of(self, role: str) -> int:
        """Return the index of an outcome in ``variables``."""
        return len(self.inputs) + list(self.outcomes).index(role)

    @property
    def family(self) -> FamilyName:
        """The name of the family."""
        if self.stated_family:
            return self.stated_family
        if self.event:
            return "survival"
        return "classes" if self.label.levels else "quantity"

    @property
    def outputs(self) -> int:
        """The number of linear predictors. The first class needs none, because it is the reference."""
        return max(1, len(self.label.levels) - 1)

    @property
    def variables(self) -> tuple[Variable, ...]:
        """The inputs and the outcomes, in the order of ``Rows.columns``."""
        return *self.inputs, *self.outcomes.values()

    def positions(self) -> Iterator[tuple[Variable, slice]]:
        """Yield each input with its positions among the encoded values of a row, which has one for each category."""
        first = 0
        for variable in self.inputs:
            end = first + max(1, len(variable.levels))
            yield variable, slice(first, end)
            first = end


def formula_of(schema: TableSchema, scaling: Scaling | None) -> Formula:
    """Return the formula of a schema. Without the means and deviations in ``scaling``, it uses the schema's ranges."""
    scales = {}
    if scaling is not None:
        scales = dict(zip(schema.value_names, zip(scaling.mean, scaling.deviation, strict=True), strict=True))
    inputs = tuple(variable for column in schema.columns for variable in _variables_of(column, scales))
    (label,) = _variables_of(schema.label, scales)
    others = {role: next(_variables_of(column, scales)) for role, column in schema.further_outcomes.items()}
    event = others.pop(EVENT, None)
    formula = Formula(inputs=inputs, label=label, event=event, other_outcomes=others)
    return formula if formula.family == schema.family else formula.model_copy(update={"stated_family": schema.family})


def _variables_of(
    column: Column | ClassLabel | ContinuousLabel, scales: dict[str, tuple[float, float]]
) -> Iterator[Variable]:
    """Yield a column's variables: one, unless its cells are vectors. ``scales`` has centre and spread by name."""
    match column:
        case ClassLabel():
            yield Variable(name=column.name, levels=column.classes)
        case ContinuousLabel():
            yield _number(column.name, _scale_of_range(column), column.unit)
        case CategoryColumn():
            levels = tuple(name.removeprefix(f"{column.name}=") for name in names_of(column))
            yield Variable(name=column.name, levels=levels)
        case YesNoColumn():
            yield Variable(name=column.name, is_yes_no=True)
        case DateColumn():
            scale = scales.get(column.name, (0.0, _DAYS_OF_A_YEAR))
            yield _number(column.name, scale, f"days since {column.first}")
        case NumberColumn():
            for name in names_of(column):
                yield _number(name, scales.get(name, _scale_of_range(column)), column.unit)


def _number(name: str, scale: tuple[float, float], unit: str) -> Variable:
    centre, spread = scale
    return Variable(name=name, centre=centre, spread=spread, unit=unit)


def _scale_of_range(column: NumberColumn | ContinuousLabel) -> tuple[float, float]:
    """Return the centre and the spread of a column whose range reaches ``SPREAD`` deviations to each side."""
    spread = abs(column.high - column.low) / (2 * SPREAD)
    return (column.low + column.high) / 2, spread or 1.0


@dataclass(frozen=True)
class Rows:
    """Rows of a formula. ``columns`` [variables, n] has numbers in their units, indices of levels, NaN if missing."""

    formula: Formula
    columns: Floats
    persons: Persons = EACH_ROW

    @classmethod
    def of_encoded(cls, formula: Formula, values: NDArray[np.floating[Any]], **outcomes: NDArray[Any]) -> Rows:
        """Return the rows with these encoded values [n, values], and with these outcomes [n] by role."""
        columns = np.empty((len(formula.variables), len(values)))
        for column, (variable, positions) in zip(columns, formula.positions(), strict=False):
            if variable.levels:
                is_set = np.rint(values[:, positions]) == 1
                column[:] = np.where(is_set.any(axis=1), is_set.argmax(axis=1), np.nan)
            else:
                column[:] = values[:, positions.start]
        columns[len(formula.inputs) :] = [outcomes[role] for role in formula.outcomes]
        return cls(formula, columns)

    def __len__(self) -> int:
        return int(self.columns.shape[1])

    def __getitem__(self, chosen: slice | NDArray[Any]) -> Rows:
        if isinstance(chosen, slice):
            return Rows(self.formula, self.columns[:, chosen], self.persons[chosen])
        # Unlike indexing, ``take`` keeps each column contiguous in memory, which halves the time of a Newton step.
        return Rows(self.formula, self.columns.take(np.arange(len(self))[chosen], axis=1), self.persons[chosen])

    def copy(self) -> Rows:
        """Return the same rows with columns of their own."""
        return Rows(self.formula, self.columns.copy(), self.persons)

    @property
    def person_count(self) -> int:
        """The number of persons."""
        return self.persons.total(len(self))

    @property
    def labels(self) -> Floats:
        """The indices of the classes, the outcomes or the times."""
        return self.outcome(LABEL)

    def outcome(self, role: str) -> Floats:
        """Return the values of the outcome with this role."""
        return np.asarray(self.columns[self.formula.index_of(role)])
