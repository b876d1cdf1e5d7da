"""Measure the scale of a dataset's labels if they are a quantity, such as a price, and not classes.

A model for such data learns (quantity - mean) / deviation, so that its learning rate does not depend on the unit. The
build records both numbers in the manifest. Despite its name, `dataset.images` lists examples of any kind.
"""

from __future__ import annotations

import numpy as np

from fedbus.artifacts.model_specs import QuantitySpec
from fedbus.data.dataset import DatasetManifest
from fedbus.data.tables.schema import SPREAD


def quantity_of(dataset: DatasetManifest) -> QuantitySpec | None:
    """Return mean and standard deviation of the labels, or None if the labels of a dataset are not quantities."""
    if dataset.quantity is None:
        return None
    if not dataset.images:
        # The examples stay at sites. Their schema has a range that reaches `SPREAD` deviations from the mean.
        low = dataset.quantity.low
        high = dataset.quantity.high
        mean = (low + high) / 2
        deviation = abs(high - low) / (2 * SPREAD)
    else:
        labels = [float(entry.label) for entry in dataset.images if entry.label is not None]
        # Without labels, the levels to which they would be rounded show the range of the quantity.
        values = np.array(labels or dataset.quantity.levels, np.float64)
        mean = float(values.mean())
        deviation = float(values.std())
    # Equal labels must not cause a division by zero.
    return QuantitySpec(mean=mean, deviation=deviation or 1.0)
