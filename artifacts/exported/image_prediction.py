"""Predict with an image model that `fedbus model export` has written as ONNX, so that models can be compared."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray
from pydantic import ValidationError

from fedbus.artifacts.errors import ModelExportError
from fedbus.artifacts.exported.inference import MODEL_SPEC_KEY, TASK_TYPE_KEY
from fedbus.artifacts.graph_names import LOGITS, PIXELS
from fedbus.artifacts.model_specs import ImageSpec
from fedbus.artifacts.pixels import pixel_table, to_pixel_values
from fedbus.artifacts.task_type_names import DEFAULT_TASK_TYPE

# Largest number of input values in a forward pass with more than one image, to limit its memory.
_BATCH_VALUES = 1 << 17


class InferenceModel:
    """An image model that ``inference_model`` exported, ready for predictions.

    ``facts`` describes its input and classes, and ``kind`` is its task type. Both come from the file's metadata. A file
    without a task type there is taken for "image-classification".
    """

    def __init__(self, model: bytes | Path) -> None:
        """Open the model. Raises ModelExportError unless it is an ONNX file with the metadata of an image model."""
        # Imported here, because onnxruntime loads slowly.
        from fedbus.artifacts.engines.sessions import InferenceSession, ort

        try:
            self._session: Any = InferenceSession(str(model) if isinstance(model, Path) else model)
            properties: Mapping[str, str] = self._session.get_modelmeta().custom_metadata_map
            self.kind = properties.get(TASK_TYPE_KEY, DEFAULT_TASK_TYPE)
            self.facts = ImageSpec.model_validate_json(properties.get(MODEL_SPEC_KEY, ""))
        except (OSError, ort.Fail, ort.InvalidGraph, ort.InvalidProtobuf, ort.NoSuchFile, ort.InvalidArgument):
            raise ModelExportError(f"{_name(model)} is not an ONNX model that onnxruntime can open") from None
        except ValidationError:
            if self.kind != DEFAULT_TASK_TYPE:
                raise ModelExportError(
                    f"{_name(model)} is a model for {self.kind}, and only ONNX files of image models can be opened",
                    hint="export it with --format raw, and give its parameters.f32 together with --artifacts; a linear "
                    "or additive model predicts with the program in its README.md",
                ) from None
            raise ModelExportError(
                f"{_name(model)} has no metadata about its input images", hint="write it with fedbus model export"
            ) from None

    def logits(self, images: NDArray[np.uint8]) -> NDArray[np.float32]:
        """Return logits float32 [n, classes] for uint8 images [n, H, W, C]."""
        table = pixel_table(self.facts.mean, self.facts.std)
        size = max(1, _BATCH_VALUES // images[0].size)
        batches = (to_pixel_values(images[start : start + size], table) for start in range(0, len(images), size))
        return np.concatenate([self._session.run([LOGITS], {PIXELS: batch})[0] for batch in batches])


def _name(model: bytes | Path) -> str:
    return str(model) if isinstance(model, Path) else "the model"
