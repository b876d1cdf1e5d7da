"""Convert a fit's predictions to a network's outputs, so that the same task types score both."""

from __future__ import annotations

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.artifacts.fit_manifest import FitManifest
from fedbus.artifacts.regression_targets import standardised_levels
from fedbus.statistics.fits.formula import Rows


def outputs_and_labels(
    manifest: FitManifest, rows: Rows, predictions: Floats
) -> tuple[NDArray[np.float32], NDArray[np.int64]]:
    """Return the outputs for ``Family.predictions``, and the index of each row's class or nearest level."""
    target_scale = manifest.model.quantity
    if target_scale is None:
        return predictions.T.astype(np.float32), rows.labels.astype(np.int64)
    levels = standardised_levels(manifest.model.classes, target_scale)
    estimates = (predictions - target_scale.mean) / target_scale.deviation
    midpoints = (levels[:-1] + levels[1:]) / 2
    nearest = np.searchsorted(midpoints, (rows.labels - target_scale.mean) / target_scale.deviation)
    # The task type recovers an estimate from its negative squared distances to the lowest and the highest level.
    outputs = -((estimates[:, None] - levels[[0, -1]]) ** 2)
    return outputs.astype(np.float32), nearest
