"""Convert the rows of a table between the standardised values that a run stores, and the units that people know."""

from __future__ import annotations

from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.schemas.run_dataset import RunDataset

_RELATIVE_ERROR = 2 * float(np.finfo(np.float32).eps)
"""Twice the error of a value that was rounded to float32 before and after its standardisation."""
_SMALLEST = float(np.finfo(np.float32).tiny)


def columns_of(dataset: RunDataset) -> tuple[str, ...]:
    """Return the names of the values in a row, if the run knows any."""
    if dataset.table:
        return dataset.table.value_names
    return dataset.scaling.columns if dataset.scaling else ()


def in_original_units(examples: NDArray[Any], dataset: RunDataset) -> NDArray[Any]:
    """Return a copy of stored examples, without their standardisation."""
    if dataset.scaling is None:
        return examples.copy()
    offsets = examples * np.array(dataset.scaling.deviation)
    values = offsets + dataset.scaling.mean
    # Round the error away. Otherwise, an age of 60 could come back as 60.000002, and pass the rule ``age > 60``.
    error = _RELATIVE_ERROR * np.maximum(abs(offsets), abs(values))
    decimals = np.floor(-np.log10(np.maximum(error, _SMALLEST)))
    rounded: NDArray[np.float64] = np.round(values * 10**decimals) / 10**decimals
    return rounded


def standardised(examples: NDArray[Any], dataset: RunDataset) -> NDArray[Any]:
    """Return examples as the run's model takes them."""
    if dataset.scaling is None:
        return examples
    values: NDArray[np.float64] = (examples - np.array(dataset.scaling.mean)) / dataset.scaling.deviation
    return values.astype(np.float32)
