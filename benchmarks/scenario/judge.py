"""Score heads on photos that a run does not evaluate."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

import numpy as np
from numpy.typing import NDArray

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
        self._engine = open_remembering(manifest, files, choice=choose(offered=manifest.engines))

    def photos_in(self, shard: bytes) -> NDArray[np.uint8]:
        """Return the prepared images in the stored examples of a user."""
        photos, _ = self._task_type.decode(shard)
        return np.asarray(photos, np.uint8)

    def features(self, images: Iterable[NDArray[np.uint8]]) -> Floats:
        """Return the inputs of the head for prepared images."""
        return np.concatenate([self._engine.features(self._task_type.inputs(image[None])) for image in images])

    def features_of_files(self, photos: Iterable[Path]) -> Floats:
        """Return the inputs of the head for photos, which are prepared as those of a run."""
        return self.features(read_image(photo, self._input.image, self._input.resizing) for photo in photos)

    def accuracy(self, head: Floats, features: Floats, classes: Classes) -> float:
        """Return the share of the photos whose class the model with this head predicts."""
        return float(np.mean(self._logits(head, features).argmax(1) == classes))

    def _logits(self, head: Floats, features: Floats) -> Floats:
        self._engine.begin(head, None)
        return self._engine.predict(features)


def reported_samples(folder: Path) -> dict[int, Path]:
    """Return a photo of each class of ImageNet with an odd number. The even ones helped to choose the defaults."""
    photos = sorted(folder.glob("n*.JPEG"))
    if len(photos) != IMAGENET_CLASSES:
        raise SystemExit(f"{folder} does not have one photo of each class. Name {OTHERS_HELP}.")
    return {number: photo for number, photo in enumerate(photos) if number % 2}
