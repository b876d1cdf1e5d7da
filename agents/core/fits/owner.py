"""Compute the sums that one owner of rows, a site or a simulated user, sends in each round of a regression.

In each round of a federated regression, the server sends the current model. Every *owner* of rows answers with the
counts and moments of each column, and with the gradient and the Hessian at that model. A site uses a subclass with
privacy *rules*, which protect values that few of its rows have. A *gap* is a missing value.
"""

from __future__ import annotations

from collections.abc import Collection
from functools import cached_property

import numpy as np

from fedbus.agents.core.fits.description import Description, Tally, Totals
from fedbus.agents.core.fits.families import family_of
from fedbus.agents.core.fits.interface import Floats
from fedbus.agents.core.fits.knots import counts_on, grid_of
from fedbus.agents.core.fits.model import TableModel
from fedbus.agents.core.fits.row_support import Support
from fedbus.agents.core.fits.study import Rows


class Owner:
    """The rows of an owner without rules, such as a simulated user.

    Args:
        rows: the rows that the fit uses.
        incomplete: those that it leaves out because of a gap.
        has_grids: whether to count each numeric input on a fixed grid, as a histogram. A fit with curves needs that.
        merged: the indices of the variables whose values the owner's rules may have changed.
    """

    def __init__(self, rows: Rows, incomplete: Rows, *, has_grids: bool, merged: Collection[int] = ()) -> None:
        self.rows = rows
        self._incomplete = len(incomplete)
        self._gaps_left_out = np.isnan(incomplete.columns).sum(axis=1)
        self._has_grids = has_grids
        self._merged = merged

    def answer(self, model: TableModel) -> Floats:
        """Return one array with the description of the rows, followed by the derivatives at the model."""
        if model.basis is None:
            # The first model has no design columns yet. The server chooses them from the pooled descriptions.
            return self.description.packed()
        # ``Support`` measures on how many rows the derivatives rest. Only a site's rules read it, so it is dropped.
        derivatives = family_of(model.study).derivatives(self.rows, model.basis, model.vector, Support())
        return np.append(self.description.packed(), derivatives.packed())

    @cached_property
    def description(self) -> Description:
        """The counts and sums of the rows."""
        return self._describe(self.rows, Totals())

    def _describe(self, rows: Rows, totals: Totals) -> Description:
        """Describe the rows. In ``totals``, a site's subclass can report that its rules have withheld sums."""
        tallies = tuple(self._tally(rows, index) for index in range(len(rows.columns)))
        return Description(rows.study, totals._replace(rows=len(rows), incomplete=self._incomplete), tallies)

    def _tally(self, rows: Rows, index: int) -> Tally:
        """Return the sums of one variable: counts if it has categories (``levels``), and otherwise moments."""
        variable = rows.study.variables[index]
        values = rows.columns[index]
        values = values[~np.isnan(values)]
        standardised = counts = np.zeros(0)
        if variable.levels:
            counts = np.bincount(variable.codes(values), minlength=len(variable.levels)).astype(np.float64)
        else:
            standardised = variable.standardised(values)
            # The label follows the inputs, and needs no histogram.
            if self._has_grids and index < len(rows.study.inputs):
                counts = counts_on(grid_of(variable), self._for_grid(values))
        return Tally(
            variable,
            merging=len(rows) > 0 and index in self._merged,
            gaps=len(rows) - len(values) + self._gaps_left_out[index],
            filled=len(values),
            total=float(standardised.sum()),
            squares=float((standardised**2).sum()),
            counts=counts,
        )

    def _for_grid(self, numbers: Floats) -> Floats:
        """Return the numbers for a histogram. A site overrides this to move rare numbers to more common values."""
        return numbers
