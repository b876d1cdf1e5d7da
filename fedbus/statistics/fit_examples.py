"""Score the fits of simulated users on the server."""

from __future__ import annotations

from dataclasses import replace

from fedbus.agents.core.learning.scores import ModelScores
from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.artifacts.fit_manifest import FitManifest
from fedbus.data.user_dataset import decode_examples
from fedbus.statistics.fits.families import family_of
from fedbus.statistics.fits.model import read_model
from fedbus.statistics.fits.network_outputs import outputs_and_labels
from fedbus.statistics.prepared_rows import PreparedRows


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
        family = family_of(model.formula)
        rows = self._rows
        scores = self._task_type.scores(*outputs_and_labels(self._manifest, rows, family.predictions(model, rows)))
        groups = family.calibration(model, rows, training=rows[:0], min_count=1) if model.has_converged else ()
        return replace(scores, calibration=tuple(groups))
