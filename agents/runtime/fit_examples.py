"""Score the fits of tables with the same code as neural networks.

A *fit*, such as a logistic regression, returns linear *predictors* [outputs, rows]. This module converts them to a
network's outputs, which the code for classification or regression, the *task type*, then scores. That code takes a
numeric label, or *quantity*, as the index of the nearest value on a grid of *levels*.
"""

from __future__ import annotations

from dataclasses import replace

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.fits.calibration import calibration_of
from fedbus.agents.core.fits.families import logits_of
from fedbus.agents.core.fits.formula import Rows
from fedbus.agents.core.fits.interface import Floats
from fedbus.agents.core.fits.model import read_model
from fedbus.agents.core.learning.scores import ModelScores
from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.core.schemas.real_users import ScoreSums
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.runtime.prepared_rows import PreparedRows
from fedbus.artifacts.fit_manifest import FitManifest
from fedbus.artifacts.quantities import standardised_levels
from fedbus.data.user_dataset import decode_examples


def score_sums(manifest: FitManifest, rows: Rows, predictors: Floats) -> ScoreSums:
    """Return the sums from which the scores of classes or of a quantity follow."""
    return open_task_type(manifest.kind, manifest.model).sums(*_outputs_and_labels(manifest, rows, predictors))


def _outputs_and_labels(
    manifest: FitManifest, rows: Rows, predictors: Floats
) -> tuple[NDArray[np.float32], NDArray[np.int64]]:
    """Return what a network would output for these predictors, and the index of each row's class or level."""
    quantity = manifest.model.quantity
    if quantity is None:
        return logits_of(predictors).T.astype(np.float32), rows.labels.astype(np.int64)
    label = rows.formula.label
    levels = standardised_levels(manifest.model.classes, quantity)
    # The fit and the network standardise the label differently, so convert through the label's own unit.
    estimates = (label.centre + label.spread * predictors[0] - quantity.mean) / quantity.deviation
    midpoints = (levels[:-1] + levels[1:]) / 2
    nearest = np.searchsorted(midpoints, (rows.labels - quantity.mean) / quantity.deviation)
    # The task type recovers an estimate from its negative squared distances to the lowest and the highest level.
    outputs = -((estimates[:, None] - levels[[0, -1]]) ** 2)
    return outputs.astype(np.float32), nearest


class FitScorer:
    """Scores the models of a simulated fit on the held-out examples of its dataset."""

    def __init__(self, manifest: FitManifest, dataset: RunDataset, held_out: bytes) -> None:
        examples, labels = decode_examples(held_out, None)
        assert labels is not None, "the run's start has checked the labels"
        self._manifest = manifest
        self._task_type = open_task_type(manifest.kind, manifest.model)
        self._rows = PreparedRows(dataset).rows(examples, labels)

    def scores_now(self, content: bytes) -> ModelScores:
        """Return the scores of a model, with its calibration if it has converged."""
        model = read_model(content)
        predictors = model.predictors(self._rows)
        scores = self._task_type.scores(*_outputs_and_labels(self._manifest, self._rows, predictors))
        return replace(scores, calibration=calibration_of(self._rows, predictors) if model.has_converged else ())
