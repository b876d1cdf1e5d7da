"""Write the ONNX file of `fedbus model export`: a trained model with all its weights, for inference.

The file describes its own input and classes in its metadata.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from fedbus.artifacts.errors import ModelExportError
from fedbus.artifacts.graph_names import INPUTS, PIXELS
from fedbus.artifacts.manifest import TOKENIZER, ArtifactManifest
from fedbus.artifacts.model_specs import ImageSpec, TextClassifierSpec
from fedbus.artifacts.weights import Weights, has_small_backbone
from fedbus.data.tables.schema import Scaling
from fedbus.data.tokens import open_tokenizer, special_tokens

TASK_TYPE_KEY = "fedbus.kind"
MODEL_SPEC_KEY = "fedbus.model"
SCALING_KEY = "fedbus.scaling"
"""Keys of the ONNX file's metadata: the task type; the model's input and classes as JSON (`ModelFacts`); and the
standardisation of its input values as JSON (`Scaling`), if the model has one."""


def inference_model(manifest: ArtifactManifest, files: Mapping[str, Path], weights: Weights) -> bytes:
    """Return the result of `inference_pieces` in one piece."""
    return b"".join(inference_pieces(manifest, files, weights, properties={}))


def inference_pieces(
    manifest: ArtifactManifest,
    files: Mapping[str, Path],
    weights: Weights,
    *,
    scaling: Scaling | None = None,
    eight_bits: bool = False,
    for_web: bool = False,
    outputs: Sequence[int] = (),
    properties: Mapping[str, str],
) -> Iterator[bytes | memoryview]:
    """Return a serialised ONNX model that contains all its weights, in pieces that share their memory.

    The input of an image model is named PIXELS: float32 [n, C, H, W], computed as (uint8/255 - mean) / std. That of
    other models is named INPUTS. The output is LOGITS float32 [n, ...], or ESTIMATE for a regression model.

    Args:
        manifest: the manifest of the artifacts that the model was trained with.
        files: paths of artifact files by their role in the manifest, such as ``eval_model``.
            ``fedbus.artifacts.weights`` lists the roles that are needed.
        weights: all parameters by name.
        scaling: the standardisation of the training data, if any. The exported model then takes raw values and
            standardises them itself.
        eight_bits: whether to store the weights in 8 bits instead of float32.
        for_web: whether a text classifier takes the input that transformers.js passes, instead of INPUTS.
        outputs: the indices of the logits to return, if ``manifest`` names only some of the trained model's classes.
        properties: additional metadata of the ONNX file.

    Raises:
        ModelExportError: the artifacts' graph cannot be read, or a weight is missing.
    """
    # Imported here, because onnx loads slowly.
    import onnx

    from fedbus.artifacts.exported import whole_graph
    from fedbus.artifacts.exported.constants import folded, take_constants
    from fedbus.artifacts.exported.eight_bits import in_eight_bits, with_needed_opset
    from fedbus.artifacts.exported.serialising import serialise

    source = PIXELS if isinstance(manifest.model, ImageSpec) else INPUTS
    # Only artifacts for the package onnxruntime-training have an `eval_model`. Others have a `predict` graph.
    build = whole_graph.whole_eval_model if "eval_model" in files else whole_graph.whole_predict_model
    # A head was trained on the features of the clients' backbone, so that one gives exactly the run's answers.
    reuses_backbone = eight_bits and "prefix" in files and has_small_backbone(manifest)
    if reuses_backbone:
        files = {role: path for role, path in files.items() if role != "exact_prefix"}
    quantises = eight_bits and not reuses_backbone
    # Building can add to them.
    weights = dict(weights)
    try:
        model = build(manifest, files, weights, source)
    except (OSError, ValueError, KeyError, onnx.checker.ValidationError) as error:
        raise ModelExportError(f"the graph of the artifacts cannot be used: {error}", hint="build them again") from None
    if quantises:
        model = with_needed_opset(model)
    if scaling is not None:
        whole_graph.add_standardisation(model, source, scaling)
        properties = {**properties, SCALING_KEY: scaling.model_dump_json()}
    if for_web and isinstance(manifest.model, TextClassifierSpec):
        _, closing = special_tokens(open_tokenizer(files[TOKENIZER]))
        whole_graph.take_token_ids(model, manifest.model, closing)
    if outputs:
        whole_graph.keep_outputs(model, outputs)
    whole_graph.return_estimate(model, manifest.model)
    constants = folded(model, take_constants(model.graph, weights))
    if quantises:
        constants = in_eight_bits(model, constants)
    whole_graph.drop_notes(model)
    model.producer_name = "fedbus"
    onnx.helper.set_model_props(
        model, {TASK_TYPE_KEY: manifest.kind, MODEL_SPEC_KEY: manifest.model.model_dump_json(), **properties}
    )
    return serialise(model, constants)
