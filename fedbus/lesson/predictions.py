"""Predict the teacher's test photos with each model of a lesson.

The models differ only in their trained part. So the caller computes a photo's ``features`` once, and passes them to
``guesses`` for each model.
"""

from __future__ import annotations

import io
import threading
from collections.abc import Mapping
from pathlib import Path

import numpy as np

from fedbus.agents.core.learning.interfaces import Tensor
from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.runtime.engines import open_engine
from fedbus.artifacts.manifest import artifact_paths, load_manifest
from fedbus.artifacts.model_input import input_of
from fedbus.data.images.decoding import read_image


class PhotoPredictor:
    """The model of an artifacts folder. Its methods block, and may be called from several threads.

    Raises:
        FedbusError: the folder is damaged.
    """

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.manifest = load_manifest(folder)
        self._input = input_of(self.manifest)
        self._task_type = open_task_type(self.manifest.kind, self.manifest.model)
        self._engine = open_engine(self.manifest, artifact_paths(self.manifest, folder))
        self._lock = threading.Lock()

    def features(self, photo: bytes) -> Tensor:
        """Return what the frozen layers compute for an image file. Raise ImageFileError if it is unreadable."""
        image = read_image(io.BytesIO(photo), self._input.image, self._input.resizing)
        with self._lock:
            return self._engine.features(self._task_type.inputs(image[None]))

    def guesses(self, weights: bytes, features: Mapping[str, Tensor]) -> dict[str, int]:
        """Return the predicted class of each photo by its ID. ``weights`` are the trained parameters, as float32."""
        with self._lock:
            # Load the weights. None takes the place of the learning rate, because nothing is trained.
            self._engine.begin(np.frombuffer(weights, np.float32), None)
            outputs = self._engine.predict(np.concatenate(list(features.values())))
        return dict(zip(features, self._task_type.predictions(outputs).tolist(), strict=True))
