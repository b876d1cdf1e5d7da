"""Select the rows of a regression at one site."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.statistics.fits.clusters import clusters_of
from fedbus.statistics.fits.likelihoods.risk_sets import Indices
from fedbus.statistics.studies.analysis import are_complete, are_selected
from fedbus.statistics.studies.expressions import ColumnValue, Frame, Mask, is_condition, values_of
from fedbus.statistics.studies.models.design import DesignColumn, cell_name, cell_shape, column_values, factors_of
from fedbus.statistics.studies.models.families import FAMILIES
from fedbus.statistics.studies.plan import PlanVariable, Regression
from fedbus.statistics.studies.refusals import AnalysisRefusedError


class RegressionRows:
    """The selected and complete rows, in the frame's order. Raises AnalysisRefusedError for an impossible value.

    Attributes:
        events: the events of Cox's model, and otherwise the outcome.
        clusters: the index of each row's patient, if the regression names its clusters or if persons recur.
        persons: the person of each row, as far as the site knows it.
    """

    def __init__(self, regression: Regression, criteria: Sequence[PlanVariable], frame: Frame) -> None:
        self.regression = regression
        self.family = FAMILIES[regression.family]
        self.frame = frame
        is_selected = are_selected(criteria, frame)
        self.is_used = are_complete(_variables(regression), frame, is_selected)
        self.incomplete = int(np.count_nonzero(is_selected & ~self.is_used))
        self.outcome = self.values(regression.outcome)
        self.events = self.values(regression.event) if regression.event else self.outcome
        self.offset = self.values(regression.offset) if regression.offset else np.zeros(len(self))
        self.persons = frame.persons[self.is_used]
        self.clusters: Indices | None
        if regression.cluster is None:
            self.clusters = clusters_of(self.persons)
        else:
            _, self.clusters = np.unique(frame.columns[regression.cluster][self.is_used], return_inverse=True)
        self.family.check(self.outcome, regression.outcome.text)
        if (regression.event or self.family.is_binary) and not is_flag(self.events):
            raise AnalysisRefusedError("not_binary", events_name(regression))

    def __len__(self) -> int:
        return len(self.outcome)

    def values(self, variable: PlanVariable) -> Floats:
        """Return a variable's value in each row."""
        return values_of(variable.expression, self.frame)[self.is_used]

    def design(self, columns: Sequence[DesignColumn]) -> Floats:
        """Return the transposed design matrix [columns, n]."""
        design = np.empty((len(columns), len(self)))
        for index, values in enumerate(column_values(columns, self.values)):
            design[index] = values
        return design

    def cells(self, factors: Sequence[PlanVariable]) -> Indices:
        """Return each row's index in the flattened table of some factors' cells."""
        cells = np.zeros(len(self), np.intp)
        for factor in factors:
            cells = cells * len(factor.levels) + self.values(factor).astype(np.intp)
        return cells

    def patients(self, among: Indices | None = None) -> int:
        """Count the patients of some rows, or of all. Without clusters, each row is a patient."""
        if self.clusters is None:
            return len(self if among is None else among)
        return int(np.count_nonzero(np.bincount(self.clusters if among is None else self.clusters[among])))

    def persons_in(self, among: Indices | None = None) -> int:
        """Count some rows, or all, for a minimum: their persons, or their clusters if those are fewer."""
        persons = self.persons.total(len(self)) if among is None else self.persons.count(among)
        return min(persons, self.patients(among))

    def by_patient(self, of_rows: Floats) -> Floats:
        """Return the sum over each patient's rows."""
        return of_rows if self.clusters is None else np.bincount(self.clusters, of_rows).astype(np.float64)

    @cached_property
    def counts_persons(self) -> bool:
        """Whether persons recur, and any clusters are not larger than they."""
        return self.persons.recur and self.persons.total(len(self)) <= self.patients()

    def subsets(self) -> dict[str, Mask]:
        """Return the masks for ``Part.subsets``: all rows, and those of each level."""
        subsets = {"": self.is_used}
        for factor in factors_of(*self.regression.terms):
            values = values_of(factor.expression, self.frame)
            for level in range(len(factor.levels)):
                subsets[cell_name([factor], [level])] = self.is_used & (values == level)
        return subsets

    def cells_of(self, variable: PlanVariable) -> dict[str, Mask]:
        """Return the masks for ``Part.cells_of``. A step multiplies a number by each other column, and by the event."""
        regression = self.regression
        events = None if self.family.is_least_squares else regression.event or regression.outcome
        is_event = variable == events and not self.family.has_counts
        if variable.levels or is_condition(variable.expression) or is_event:
            return {"": self.is_used}
        cells = self.subsets()
        for term in regression.terms:
            factors = factors_of(term)
            if len(factors) > 1:
                indices = self.cells(factors)
                for index, levels in enumerate(np.ndindex(cell_shape(factors))):
                    cells[cell_name(factors, levels)] = self._spread(indices == index)
        inputs = [other for term in regression.terms for other in term.variables]
        others = [other for other in inputs if not other.levels]
        if events:
            others.append(events)
        for other in (other for other in dict.fromkeys(others) if other != variable):
            values = self.values(other)
            divides = is_flag(values)
            for value in (0, 1):
                cells[f"{other.text} = {value}"] = self._spread(values == value) if divides else self.is_used
        return cells

    def _spread(self, among: Mask) -> Mask:
        """Return some of these rows as a mask of the frame."""
        mask = self.is_used.copy()
        mask[self.is_used] = among
        return mask


def events_name(regression: Regression) -> str:
    """Return the text of the variable that has the events."""
    return (regression.event or regression.outcome).text


def is_flag(values: Floats) -> bool:
    """Return whether all values are 0 or 1."""
    return bool(((values == 0) | (values == 1)).all())


def _variables(regression: Regression) -> list[PlanVariable]:
    """Return the variables that a row needs, for ``are_complete``."""
    numbers = filter(None, [regression.outcome, regression.event, regression.offset])
    # ``are_complete`` refuses a value outside a variable's levels as "unfit". So these lose their levels: an event that
    # is coded as 1 and 2 then reaches the check "not_binary", whose advice is to write `status == 2`.
    variables = [variable.model_copy(update={"levels": ()}) for variable in numbers]
    variables += [variable for term in regression.terms for variable in term.variables]
    if (name := regression.cluster) is not None:
        variables.append(PlanVariable(text=name, label=name, expression=ColumnValue(name=name)))
    return list(dict.fromkeys([*variables, *regression.strata]))
