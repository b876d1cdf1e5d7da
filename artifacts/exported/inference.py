"""Write the ONNX file of `fedbus model export`: a trained model with all its weights, for inference.

The file describes its own input and classes in its metadata.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from fedbus.artifacts.errors import ModelExportError
from fedbus.artifacts.graph_names import INPUTS, PIXELS
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.artifacts.model_specs import ImageSpec
from fedbus.artifacts.weights import Weights
from fedbus.data.tables.schema import Scaling

TASK_TYPE_KEY = "fedbus.kind"
MODEL_SPEC_KEY = "fedbus.model"
SCALING_KEY = "fedbus.scaling"
"""Keys of the ONNX file's metadata: the task type; the model's input and classes as JSON (`ModelFacts`); and the
standardisation of its input values as JSON (`Scaling`), if the model has one."""


def inference_model(
    manifest: ArtifactManifest,
    files: Mapping[str, Path],
    weights: Weights,
    *,
    scaling: Scaling | None = None,
    **properties: str,
) -> bytes:
    """Return the result of `inference_pieces` in one piece."""
    return b"".join(inference_pieces(manifest, files, weights, scaling=scaling, **properties))


def inference_pieces(
    manifest: ArtifactManifest,
    files: Mapping[str, Path],
    weights: Weights,
    *,
    scaling: Scaling | None = None,
    **properties: str,
) -> list[bytes | memoryview]:
    """Return a serialised ONNX model that contains all its weights, in pieces that share their memory.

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
    from fedbus.artifacts.exported.serialising import serialise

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
    whole_graph.return_quantity(model, manifest.model)
    model.producer_name = "fedbus"
    onnx.helper.set_model_props(
        model, {TASK_TYPE_KEY: manifest.kind, MODEL_SPEC_KEY: manifest.model.model_dump_json(), **properties}
    )
    return serialise(model, weights)
