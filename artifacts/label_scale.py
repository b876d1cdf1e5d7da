"""Measure the scale of a dataset's labels if they are a regression target.

A model for such data learns (target - mean) / deviation, so that its learning rate does not depend on the unit. The
build records both numbers in the manifest.
"""

from __future__ import annotations

import numpy as np

from fedbus.artifacts.model_specs import TargetScale
from fedbus.data.dataset import DatasetManifest
from fedbus.data.tables.schema import SPREAD


def target_scale_of(dataset: DatasetManifest) -> TargetScale | None:
    """Return mean and standard deviation of the labels, or None if they are not regression targets."""
    if dataset.continuous_label is None:
        return None
    if not dataset.entries:
        # The examples stay at sites, which report only sums. So `low` and `high` are no extremes: they were set to the
        # mean minus and plus `SPREAD` deviations, which is undone here.
        low = dataset.continuous_label.low
        high = dataset.continuous_label.high
        mean = (low + high) / 2
        deviation = abs(high - low) / (2 * SPREAD)
    else:
        labels = [float(entry.label) for entry in dataset.entries if entry.label is not None]
        # The levels stand in if no example has a label.
        values = np.array(labels or dataset.continuous_label.levels, np.float64)
        mean = float(values.mean())
        deviation = float(values.std())
    # Equal labels must not cause a division by zero.
    return TargetScale(mean=mean, deviation=deviation or 1.0)
