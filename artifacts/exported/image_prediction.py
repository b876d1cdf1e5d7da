"""Predict with an image model that `fedbus model export` has written as ONNX, so that models can be compared."""

from __future__ import annotations

from pathlib import Path

import numpy as np
from numpy.typing import NDArray

from fedbus.artifacts.errors import ModelExportError
from fedbus.artifacts.exported.session import ExportedSession
from fedbus.artifacts.model_specs import ImageSpec
from fedbus.artifacts.pixels import pixel_table, to_pixel_values


class InferenceModel:
    """An exported image model. ``facts`` describes its input and classes, and ``kind`` is its task type."""

    def __init__(self, model: bytes | Path) -> None:
        """Open the model. Raises ModelExportError unless it is an ONNX file with the metadata of an image model."""
        self._session = ExportedSession(model)
        self.kind = self._session.kind
        if not isinstance(self._session.facts, ImageSpec):
            raise ModelExportError(
                f"{self._session.name} is a model for {self.kind}, and only ONNX files of image models can be opened",
                hint="export it with --format raw, and give its parameters.f32 together with --artifacts; a linear "
                "or additive model predicts with fedbus model predict",
            )
        self.facts = self._session.facts

    def logits(self, images: NDArray[np.uint8]) -> NDArray[np.float32]:
        """Return logits float32 [n, classes] for uint8 images [n, H, W, C]."""
        table = pixel_table(self.facts.mean, self.facts.std)
        size = self._session.batch_size
        batches = (to_pixel_values(images[start : start + size], table) for start in range(0, len(images), size))
        return np.concatenate([self._session.run(batch) for batch in batches])
