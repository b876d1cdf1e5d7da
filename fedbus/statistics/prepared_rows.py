"""Restore the raw rows of a table from a dataset that was prepared for neural networks.

A fit reads ``Rows`` with NaN for each missing value. A prepared dataset instead has standardised values, imputed values
in place of missing ones, and the index of the nearest level for a continuous outcome.
"""

from __future__ import annotations

from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.data.dataset import DatasetManifest
from fedbus.data.errors import PreparationError
from fedbus.data.tables.encode import positions_of
from fedbus.data.tables.imputed_values import IMPUTED_TOLERANCE, imputed_values, may_be_measured
from fedbus.data.tables.schema import CategoryColumn, ContinuousLabel, TableSchema
from fedbus.statistics.fits.formula import Rows, formula_of


class PreparedRows:
    """Restores the rows of a prepared table. Its continuous outcomes stay rounded to their levels."""

    def __init__(self, dataset: RunDataset | DatasetManifest) -> None:
        assert dataset.table is not None
        if roles := list(dataset.table.further_outcomes):
            raise PreparationError(f"a prepared table has no {roles[0]}s", hint="name the table itself")
        self._label = dataset.table.label
        self._scaling = dataset.scaling
        self._formula = formula_of(dataset.table, dataset.scaling)
        self._imputed = _recognisable(imputed_values(dataset.table, dataset.scaling), dataset.table)
        """The fill value that marks a missing value, by position in an encoded row."""
        self._fills = imputed_values(dataset.table, dataset.scaling)

    def are_exact(self, examples: NDArray[Any]) -> bool:
        """Return whether no label is rounded, and no value may be an imputed value that ``rows`` takes for a number."""
        doubtful = {position: fill for position, fill in self._fills.items() if position not in self._imputed}
        may_be_filled = any(_is_at(examples[:, position], fill).any() for position, fill in doubtful.items())
        return not may_be_filled and not isinstance(self._label, ContinuousLabel)

    def rows(self, examples: NDArray[Any], labels: NDArray[np.int64]) -> Rows:
        """Return the rows of encoded examples [n, values] with these indices of classes or levels."""
        values = examples.astype(np.float64)
        for position, imputed in self._imputed.items():
            values[_is_at(examples[:, position], imputed), position] = np.nan
        if self._scaling is not None:
            values = values * self._scaling.deviation + self._scaling.mean
        outcomes = np.array(self._label.levels)[labels] if isinstance(self._label, ContinuousLabel) else labels
        return Rows.of_encoded(self._formula, values, label=outcomes)


def _is_at(values: NDArray[Any], fill: float) -> NDArray[np.bool]:
    distances: NDArray[np.floating] = np.abs(values - np.float32(fill))
    return distances < IMPUTED_TOLERANCE


def _recognisable(imputed_at: dict[int, float], table: TableSchema) -> dict[int, float]:
    """Remove from ``imputed_at`` the fill values that cannot be told from real values, and return it.

    Stored datasets and the schemas of sites can have such values.
    """
    for column, positions in positions_of(table.columns):
        if not isinstance(column, CategoryColumn) and column.gap is not None and may_be_measured(column.gap):
            for position in range(positions.start, positions.stop):
                del imputed_at[position]
    return imputed_at
