"""Compute the sums that one contributor sends in each round of a regression."""

from __future__ import annotations

from collections.abc import Collection
from functools import cached_property

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.data.person_counts import Persons
from fedbus.statistics.fits.description import Description, Totals, VariableSums
from fedbus.statistics.fits.formula import Rows
from fedbus.statistics.fits.knots import counts_on, grid_of
from fedbus.statistics.fits.likelihoods.row_support import Support
from fedbus.statistics.fits.model import TableModel
from fedbus.statistics.fits.step_sums import derivatives_of, packed_step


class Contributor:
    """The rows of a contributor that withholds nothing, such as a simulated user. Sites use ``GuardedContributor``.

    Args:
        rows: the rows that the fit uses.
        incomplete: the rows that the fit leaves out because of a missing value.
        has_grids: whether to count each numeric input on a fixed grid, as a histogram. An additive model needs that.
        merged: the indices of the variables in which a site's rules may have replaced rare values.
        unlisted: the rows whose class the schema lacks. Only the counts for a shared minimum contain them.
    """

    def __init__(
        self, rows: Rows, incomplete: Rows, *, has_grids: bool, merged: Collection[int] = (), unlisted: int = 0
    ) -> None:
        self.rows = rows
        self.unlisted = unlisted
        self._incomplete = len(incomplete)
        self._missing_left_out = np.isnan(incomplete.columns).sum(axis=1)
        self._has_grids = has_grids
        self._merged = merged

    def sums_at(self, model: TableModel) -> Floats:
        """Return one array with the description of the rows, followed by the derivatives at the model."""
        if model.basis is None:
            # The first model has no design columns yet. The server chooses them from the pooled descriptions.
            return self.description.packed()
        # Only a site's rules need the ``Support``, so it is dropped.
        derivatives = derivatives_of(self.rows, model.basis, model.vector, Support())
        return np.append(self.description.packed(), packed_step(self.rows, model, derivatives))

    @cached_property
    def description(self) -> Description:
        """The counts and sums of the rows."""
        return self._describe(self.rows, Totals())

    def _describe(self, rows: Rows, totals: Totals) -> Description:
        """Describe the rows. ``totals`` is all zeros, unless a site counts itself there as withholding its sums."""
        tallies = tuple(self._tally(rows, index) for index in range(len(rows.columns)))
        return Description(rows.formula, totals._replace(rows=len(rows), incomplete=self._incomplete), tallies)

    def _tally(self, rows: Rows, index: int) -> VariableSums:
        """Return the sums of one variable: counts if it has levels, and otherwise moments."""
        variable = rows.formula.variables[index]
        is_filled = ~np.isnan(rows.columns[index])
        values = rows.columns[index][is_filled]
        standardised = counts = np.zeros(0)
        if variable.levels:
            counts = np.bincount(variable.codes(values), minlength=len(variable.levels)).astype(np.float64)
        else:
            standardised = variable.standardised(values)
            # The label follows the inputs, and needs no histogram.
            if self._has_grids and index < len(rows.formula.inputs):
                counts = counts_on(grid_of(variable), self._for_grid(values, rows.persons[is_filled]))
        return VariableSums(
            variable,
            # Added up over all contributors, this counts those who may have replaced values of the variable.
            merging=len(rows) > 0 and index in self._merged,
            missing=len(rows) - len(values) + self._missing_left_out[index],
            filled=len(values),
            total=float(standardised.sum()),
            squares=float((standardised**2).sum()),
            counts=counts,
        )

    def _for_grid(self, numbers: Floats, persons: Persons) -> Floats:
        """Return the numbers for a histogram. A site overrides this to move rare numbers to more common values."""
        return numbers
