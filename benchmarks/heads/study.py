"""Prepare a data set for its encoder, and score heads on its held-out examples."""

from __future__ import annotations

import csv
import warnings
from collections.abc import Sequence
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
from scipy.special import softmax

import fedbus
from benchmarks import needs
from benchmarks.heads.sources import Example, Source
from fedbus.agents.core.learning.features import UserFeatures
from fedbus.agents.core.learning.integer_sums import Floats, Integers
from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.runtime.driver import without_waiting
from fedbus.agents.runtime.engines import choose, open_remembering
from fedbus.api.run_settings import request_of
from fedbus.artifacts.manifest import artifact_paths, load_manifest
from fedbus.data.dataset import HELD_OUT, USERS, Dataset, load_dataset
from fedbus.preparing.models.pretrained import build_pretrained
from fedbus.preparing.preparer import RunPreparer
from fedbus.simulation.simulate import SimulationOptions, simulate

ANSWERS, TESTED = 1_500, 800
"""Examples from which answers are drawn, and further ones that measure the heads."""
CALIBRATION_GROUPS = 8


class Score(NamedTuple):
    """Accuracy and expected calibration error, in percent."""

    accuracy: float
    calibration_error: float


def write_examples(examples: Sequence[Example], stem: Path) -> Path:
    """Write texts as a table, or photos in a folder for each class. Return the path."""
    if isinstance(examples[0].content, str):
        with stem.with_suffix(".csv").open("w", encoding="utf-8", newline="") as file:
            csv.writer(file).writerows([("text", "label"), *examples])
        return stem.with_suffix(".csv")
    for number, (content, label) in enumerate(examples):
        assert isinstance(content, bytes)
        (stem / label).mkdir(parents=True, exist_ok=True)
        (stem / label / f"{number}.{'png' if content[1:4] == b'PNG' else 'jpg'}").write_bytes(content)
    return stem


class Study:
    """One data set with its encoder.

    Attributes:
        examples: the examples from which answers are drawn. ``users`` has them as a dataset.
        features: their features, in the order of ``users``.
    """

    def __init__(self, source: Source, clones: Path, folder: Path) -> None:
        examples = source.examples(clones)
        self.folder = folder
        self.examples = examples[:ANSWERS]
        self.classes = sorted({example.label for example in examples})
        self.artifacts = build_pretrained(source.encoder, self.classes, takes_texts=True, report=print)
        answers = write_examples(self.examples, folder / "answers")
        tested = write_examples(examples[ANSWERS : ANSWERS + TESTED], folder / "tested")
        fedbus.prepare(answers, folder / "data", held_out=tested, artifacts=self.artifacts)
        self.users = load_dataset(folder / "data" / USERS)
        self.held_out = load_dataset(folder / "data" / HELD_OUT)
        self.features = self._features_of(self.users)
        self._tested = self._features_of(self.held_out)

    def _features_of(self, dataset: Dataset) -> Floats:
        manifest = load_manifest(self.artifacts)
        files = artifact_paths(manifest, self.artifacts)
        engine = open_remembering(manifest, files, choice=choose(offered=manifest.engines))
        task_type = open_task_type(manifest.kind, manifest.model)
        return UserFeatures(task_type, engine, dataset.examples).at(slice(None)).astype(np.float64)

    def simulate(self, partition: str, **settings: Any) -> tuple[Score, Score]:
        """Return the scores of the base model and of the last one in a simulated run with class sums."""
        settings |= {"strategy": "class-sums", "sources": {"partition": partition}}
        run = RunPreparer().prepare(request_of(settings, self.folder / "data" / USERS, self.artifacts))
        result = simulate("bench", run.config, run.sources, SimulationOptions(workers=1))
        assert result.finished.status == "completed", result.finished.reason
        assert result.finished.final_model is not None
        first = without_waiting(result.bus.objects.get(result.started.base_model))
        last = without_waiting(result.bus.objects.get(result.finished.final_model))
        return self.score(first), self.score(last)

    def weights_of(self, model: bytes) -> tuple[Floats, Floats]:
        """Return the weights and the biases of a head."""
        classes = len(self.classes)
        width = self.features.shape[1]
        weights, biases = np.split(np.frombuffer(model, "<f4").astype(np.float64), [classes * width])
        return weights.reshape(classes, width), biases if biases.size else np.zeros(classes)

    def score(self, model: bytes) -> Score:
        """Score a head."""
        weights, biases = self.weights_of(model)
        return self._score(softmax(self._tested @ weights.T + biases, axis=1))

    def pooled(self, answers: Integers) -> Score:
        """Score scikit-learn's logistic regression with its default penalty, on the features of these examples."""
        regression = needs.sklearn("linear_model").LogisticRegression(max_iter=1_000)
        with warnings.catch_warnings():
            # It takes many classes among few answers for a regression target.
            warnings.filterwarnings("ignore", "The number of unique classes")
            regression.fit(self.features[answers], self.users.labels[answers])
        probabilities = np.zeros((len(self._tested), len(self.classes)))
        probabilities[:, regression.classes_] = regression.predict_proba(self._tested)
        return self._score(probabilities)

    def _score(self, probabilities: Floats) -> Score:
        is_right = probabilities.argmax(axis=1) == self.held_out.labels
        shown = probabilities.max(axis=1)
        groups = np.array_split(np.argsort(shown), CALIBRATION_GROUPS)
        errors = [abs(shown[group].mean() - is_right[group].mean()) for group in groups]
        return Score(100 * float(is_right.mean()), 100 * float(np.mean(errors)))
