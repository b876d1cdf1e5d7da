"""Derive from a table's schema what a fit predicts from which inputs, and hold a site's rows in that form.

A *fit* is a regression that the server solves from the sums of several sites. They agree on the schema before the run,
so all of them derive the same ``Formula``. A *gap* is a missing value, and a *quantity* is a numeric label. The
*levels* of a variable are its categories. An *encoded* row is a vector of numbers in which each categorical input is
one-hot.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.fits.interface import Floats
from fedbus.agents.core.schemas.fits import FamilyName
from fedbus.bus.schemas.values import Frozen
from fedbus.data.tables.schema import (
    SPREAD,
    CategoryColumn,
    ClassLabel,
    Column,
    DateColumn,
    NumberColumn,
    QuantityLabel,
    Scaling,
    TableSchema,
    YesNoColumn,
    names_of,
)

MISSING = "(missing)"
"""The name of a gap among the levels of a column."""
_DAYS_OF_A_YEAR = 365.0
"""The spread of dates whose schema has no scaling."""


class Variable(Frozen):
    """An input or the label.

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
        """Return the index of each value's level. Gaps count as one more level, with the index ``len(levels)``."""
        return np.where(np.isnan(values), len(self.levels), values).astype(np.int64)

    def text(self, value: float) -> str:
        """Return a number, or the level with this index, as a report writes it."""
        if self.levels:
            return (*self.levels, MISSING)[int(value)]
        if self.is_yes_no:
            return "yes" if value else "no"
        return f"{value:.10g}"


class Formula(Frozen):
    """The variables of a fit. With ``event``, the label is the time until the event or until the end of follow-up."""

    inputs: tuple[Variable, ...]
    label: Variable
    event: Variable | None = None

    @property
    def family(self) -> FamilyName:
        """The kind of the label."""
        if self.event:
            return "survival"
        return "classes" if self.label.levels else "quantity"

    @property
    def outputs(self) -> int:
        """The number of linear predictors. The first class needs none, because it is the reference."""
        return max(1, len(self.label.levels) - 1)

    @property
    def variables(self) -> tuple[Variable, ...]:
        """The inputs, the label and any event, in the order of ``Rows.columns``."""
        return *self.inputs, self.label, *filter(None, [self.event])

    def positions(self) -> Iterator[tuple[Variable, slice]]:
        """Yield each input with its positions among the encoded values of a row, which has one for each category."""
        first = 0
        for variable in self.inputs:
            end = first + max(1, len(variable.levels))
            yield variable, slice(first, end)
            first = end


def formula_of(schema: TableSchema, scaling: Scaling | None) -> Formula:
    """Return the study of a schema. Without the means and deviations in ``scaling``, it uses the schema's ranges."""
    scales = {}
    if scaling is not None:
        scales = dict(zip(schema.value_names, zip(scaling.mean, scaling.deviation, strict=True), strict=True))
    inputs = tuple(variable for column in schema.columns for variable in _inputs_of(column, scales))
    label = schema.label
    if isinstance(label, ClassLabel):
        return Formula(inputs=inputs, label=Variable(name=label.name, levels=label.classes))
    event = Variable(name=label.event, is_yes_no=True) if label.event else None
    return Formula(inputs=inputs, label=_number(label.name, _scale_of_range(label), label.unit), event=event)


def _inputs_of(column: Column, scales: dict[str, tuple[float, float]]) -> Iterator[Variable]:
    """Yield a column's variables: one, unless its cells are vectors. ``scales`` has centre and spread by name."""
    match column:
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


def _scale_of_range(column: NumberColumn | QuantityLabel) -> tuple[float, float]:
    """Return the centre and the spread of a column whose range reaches ``SPREAD`` deviations to each side."""
    spread = abs(column.high - column.low) / (2 * SPREAD)
    return (column.low + column.high) / 2, spread or 1.0


@dataclass(frozen=True)
class Rows:
    """Rows of a study. ``columns`` [variables, n] has numbers in their units, indices of levels, and NaN in gaps."""

    formula: Formula
    columns: Floats

    @classmethod
    def of_encoded(cls, formula: Formula, values: NDArray[np.floating[Any]], *outcomes: NDArray[Any]) -> Rows:
        """Return the rows with these encoded values [n, values]. ``outcomes`` are the labels, and then any events."""
        columns = np.empty((len(formula.variables), len(values)))
        for column, (variable, positions) in zip(columns, formula.positions(), strict=False):
            if variable.levels:
                is_set = np.rint(values[:, positions]) == 1
                column[:] = np.where(is_set.any(axis=1), is_set.argmax(axis=1), np.nan)
            else:
                column[:] = values[:, positions.start]
        columns[len(formula.inputs) :] = outcomes
        return cls(formula, columns)

    def __len__(self) -> int:
        return int(self.columns.shape[1])

    def __getitem__(self, chosen: slice | NDArray[Any]) -> Rows:
        if isinstance(chosen, slice):
            return Rows(self.formula, self.columns[:, chosen])
        # Unlike indexing, ``take`` keeps each column contiguous in memory, which halves the time of a Newton step.
        return Rows(self.formula, self.columns.take(np.arange(len(self))[chosen], axis=1))

    @property
    def labels(self) -> Floats:
        """The indices of the classes, the quantities or the times."""
        return np.asarray(self.columns[len(self.formula.inputs)])

    @property
    def events(self) -> Floats:
        """For survival times, 1 for an event and 0 for a censored row."""
        return np.asarray(self.columns[len(self.formula.inputs) + 1])
