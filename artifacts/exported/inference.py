"""Define the ONNX file that `fedbus model export` writes: a trained model with all its weights, for inference.

The file describes its own input and classes in its metadata. `inference_model` writes it, and `InferenceModel` opens
that of an image model again, so that fedbus can compare exported models.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray
from pydantic import ValidationError

from fedbus.artifacts.errors import ModelExportError
from fedbus.artifacts.graph_names import INPUTS, LOGITS, PIXELS
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.artifacts.model_specs import ImageSpec
from fedbus.artifacts.pixels import pixel_table, to_pixel_values
from fedbus.artifacts.task_type_names import DEFAULT_TASK_TYPE
from fedbus.artifacts.weights import Weights
from fedbus.data.tables.schema import Scaling

TASK_TYPE_KEY = "fedbus.kind"
MODEL_SPEC_KEY = "fedbus.model"
SCALING_KEY = "fedbus.scaling"
"""Keys of the ONNX file's metadata: the task type; the model's input and classes as JSON (`ModelFacts`); and the
standardisation of its input values as JSON (`Scaling`), if the model has one."""

# Largest number of input values in a forward pass with more than one image, to limit its memory.
_BATCH_VALUES = 1 << 17


def inference_model(
    manifest: ArtifactManifest,
    files: Mapping[str, Path],
    weights: Weights,
    *,
    scaling: Scaling | None = None,
    **properties: str,
) -> bytes:
    """Return a serialised ONNX model that contains all its weights.

    The input of an image model is named PIXELS: float32 [n, C, H, W], computed as (uint8/255 - mean) / std. That of
    other models is named INPUTS. The output is LOGITS float32 [n, ...], or QUANTITY for a regression model.

    Args:
        manifest: the manifest of the artifacts that the model was trained with.
        files: paths of artifact files by their role in the manifest, such as ``eval_model``.
            ``fedbus.artifacts.weights`` lists the roles that are needed.
        weights: all parameters by name.
        scaling: the standardisation of the training data, if any. The exported model then takes raw values and
            standardises them itself.
        **properties: additional metadata of the ONNX file.

    Raises:
        ModelExportError: the artifacts' graph cannot be read, or a weight is missing.
    """
    # Imported here, because onnx loads slowly.
    import onnx

    from fedbus.artifacts.exported import whole_graph

    source = PIXELS if isinstance(manifest.model, ImageSpec) else INPUTS
    # Only artifacts for the package onnxruntime-training have an `eval_model`. Others have a `predict` graph.
    build = whole_graph.whole_eval_model if "eval_model" in files else whole_graph.whole_predict_model
    try:
        model = build(manifest, files, weights, source)
    except (OSError, ValueError, KeyError, onnx.checker.ValidationError) as error:
        raise ModelExportError(f"the graph of the artifacts cannot be used: {error}", hint="build them again") from None
    if scaling is not None:
        whole_graph.add_standardisation(model, source, scaling)
        properties[SCALING_KEY] = scaling.model_dump_json()
    # This changes the output of a regression model, and leaves a classifier as it is.
    whole_graph.return_quantity(model, manifest.model)
    model.producer_name = "fedbus"
    onnx.helper.set_model_props(
        model, {TASK_TYPE_KEY: manifest.kind, MODEL_SPEC_KEY: manifest.model.model_dump_json(), **properties}
    )
    return bytes(model.SerializeToString())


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
