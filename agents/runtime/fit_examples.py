"""Let the fits of tables share datasets and scores with neural networks.

A *fit*, such as a logistic regression, reads raw ``Rows`` with NaN for each *gap* (missing value). It returns linear
*predictors* [outputs, rows]. A dataset that was prepared for networks instead has standardised values, and a fill value
in each gap. It stores a numeric label, or *quantity*, as the index of the nearest value on a grid of *levels*.

This module restores rows from such a dataset. It also converts predictors to a network's outputs, so that the same
code, the model's *task type*, scores both.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.fits.calibration import calibration_of
from fedbus.agents.core.fits.families import logits_of
from fedbus.agents.core.fits.interface import Floats
from fedbus.agents.core.fits.model import read_model
from fedbus.agents.core.fits.study import Rows, study_of
from fedbus.agents.core.learning.scores import ModelScores
from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.core.schemas.real_users import ScoreSums
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.artifacts.fit_manifest import FitManifest
from fedbus.artifacts.quantities import standardised_levels
from fedbus.data.tables.encode import positions_of
from fedbus.data.tables.filled_gaps import GAP_TOLERANCE, encoded_gaps
from fedbus.data.tables.schema import CategoryColumn, QuantityLabel, TableSchema
from fedbus.data.user_dataset import decode_examples


class PreparedRows:
    """Restores the rows of a prepared table. Its quantities stay rounded to their levels."""

    def __init__(self, dataset: RunDataset) -> None:
        assert dataset.table is not None
        self._label = dataset.table.label
        self._scaling = dataset.scaling
        self._study = study_of(dataset.table, dataset.scaling)
        self._gaps = _recognisable(encoded_gaps(dataset.table, dataset.scaling), dataset.table)
        """The fill value that marks a gap, by position in an encoded row."""

    def rows(self, examples: NDArray[Any], labels: NDArray[np.int64]) -> Rows:
        """Return the rows of encoded examples [n, values] with these indices of classes or levels."""
        values = examples.astype(np.float64)
        for position, gap in self._gaps.items():
            is_gap = np.abs(examples[:, position] - np.float32(gap)) < GAP_TOLERANCE
            values[is_gap, position] = np.nan
        if self._scaling is not None:
            values = values * self._scaling.deviation + self._scaling.mean
        outcomes = np.array(self._label.levels)[labels] if isinstance(self._label, QuantityLabel) else labels
        return Rows.of_encoded(self._study, values, outcomes)


def _recognisable(gaps: dict[int, float], table: TableSchema) -> dict[int, float]:
    """Remove from ``gaps`` the fill values that cannot be told from real values, and return it.

    A gap is filled with its column's mean. If that has at most one decimal, such as 2 for the doses 1, 2 and 3, real
    values probably equal it, and must not be taken for gaps.
    """
    for column, positions in positions_of(table.columns):
        if not isinstance(column, CategoryColumn) and column.gap is not None and column.gap == round(column.gap, 1):
            for position in range(positions.start, positions.stop):
                del gaps[position]
    return gaps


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
    label = rows.study.label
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

    def scores_now(self, content: NDArray[np.float32]) -> ModelScores:
        """Return the scores of a model, with its calibration if it has converged.

        ``content`` is the serialised model. It is viewed as float32 only because callers pass all models that way.
        """
        model = read_model(content.tobytes())
        predictors = model.predictors(self._rows)
        scores = self._task_type.scores(*_outputs_and_labels(self._manifest, self._rows, predictors))
        return replace(scores, calibration=calibration_of(self._rows, predictors) if model.has_converged else ())
