"""Score heads on photos that a run does not evaluate, and train the head with which its results are compared."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

import numpy as np
from numpy.typing import NDArray
from scipy.optimize import minimize
from scipy.special import log_softmax

from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.runtime.engines import choose, open_remembering
from fedbus.artifacts.manifest import artifact_paths, load_manifest
from fedbus.artifacts.model_input import read_model_input
from fedbus.data.images.decoding import read_image

Floats = NDArray[np.float32]
Classes = NDArray[np.int64]
IMAGENET_CLASSES = 1_000
OTHERS_HELP = "a clone of github.com/EliSchwartz/imagenet-sample-images"


class Judge:
    """Runs a model. It shares the results of the frozen layers with simulated runs, through the cache."""

    def __init__(self, artifacts: Path) -> None:
        manifest = load_manifest(artifacts, verify=False)
        self._input = read_model_input(artifacts)
        self._task_type = open_task_type(manifest.kind, manifest.model)
        files = artifact_paths(manifest, artifacts)
        self._engine = open_remembering(manifest, files, choice=choose(offered=manifest.offered))

    def features(self, images: Iterable[NDArray[np.uint8]]) -> Floats:
        """Return the inputs of the head for prepared images."""
        return np.concatenate([self._engine.features(self._task_type.inputs(image[None])) for image in images])

    def features_of_files(self, photos: Iterable[Path]) -> Floats:
        """Return the inputs of the head for photos, which are prepared as those of a run."""
        return self.features(read_image(photo, self._input.image, self._input.resizing) for photo in photos)

    def accuracy(self, head: Floats, features: Floats, classes: Classes) -> float:
        """Return the share of the photos whose class the model with this head predicts."""
        return float(np.mean(self._logits(head, features).argmax(1) == classes))

    def restricted_accuracy(self, head: Floats, features: Floats, classes: Classes) -> float:
        """Return the accuracy of a model that may only choose among the classes that these photos have."""
        allowed = np.unique(classes)
        predicted = allowed[self._logits(head, features)[:, allowed].argmax(1)]
        return float(np.mean(predicted == classes))

    def _logits(self, head: Floats, features: Floats) -> Floats:
        self._engine.begin(head, None)
        return self._engine.predict(features)


def reported_samples(folder: Path) -> dict[int, Path]:
    """Return a photo of each class of ImageNet with an odd number. The even ones helped to choose the defaults."""
    photos = sorted(folder.glob("n*.JPEG"))
    if len(photos) != IMAGENET_CLASSES:
        raise SystemExit(f"{folder} does not have one photo of each class. Name {OTHERS_HELP}.")
    return {number: photo for number, photo in enumerate(photos) if number % 2}


def logistic_regression(features: Floats, labels: Classes, classes: int) -> Floats:
    """Return the head that minimises the cross-entropy plus half its squared norm, as its weights and then biases."""
    inputs = np.column_stack([features, np.ones(len(features))])
    targets = np.eye(classes)[labels]

    def loss_and_gradient(flat: NDArray[np.float64]) -> tuple[float, NDArray[np.float64]]:
        logs = log_softmax(inputs @ flat.reshape(classes, -1).T, axis=1)
        gradient = (np.exp(logs) - targets).T @ inputs
        return flat @ flat / 2 - np.sum(targets * logs), gradient.ravel() + flat

    start = np.zeros(classes * inputs.shape[1])
    head = minimize(loss_and_gradient, start, jac=True, method="L-BFGS-B").x.reshape(classes, -1)
    return np.concatenate([head[:, :-1].ravel(), head[:, -1]], dtype=np.float32)
