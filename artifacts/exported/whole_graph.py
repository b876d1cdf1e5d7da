"""Combine the artifacts' graphs and weights into one ONNX model, from raw inputs to logits or to a regression target.

For training, a model is spread over several files, and takes its parameters as inputs. These functions undo that for an
export. `files` has the paths of the artifact files by role. `weights` has the trained and the frozen tensors by name,
and `source` is the name of the exported model's input.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import numpy as np
import onnx
from onnx import TensorProto, compose, helper, numpy_helper

from fedbus.artifacts import graph_names as names
from fedbus.artifacts.errors import ModelExportError
from fedbus.artifacts.exported.constants import refer_to_weight
from fedbus.artifacts.graph_names import ESTIMATE, LOGITS
from fedbus.artifacts.graphs import rename_values, replace_all
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.artifacts.model_specs import ModelFacts, TextClassifierSpec, target_scale_in
from fedbus.artifacts.regression_targets import standardised_levels
from fedbus.artifacts.weights import Weights
from fedbus.data.tables.schema import Scaling
from fedbus.data.wording import some_of

_TOKEN_IDS = "input_ids"
_LARGE_TENSOR_BYTES = 1 << 16


def whole_eval_model(manifest: ArtifactManifest, files: Mapping[str, Path], weights: Weights, source: str) -> Any:
    """Return the artifacts' `eval_model` with its weights, from the input `source` to logits.

    In the artifacts, this graph computes logits and loss for onnxruntime's training build. The loss is removed. Raises
    ModelExportError when a weight is missing.
    """
    whole = onnx.load(files["eval_model"])
    whole.graph.initializer.extend(numpy_helper.from_array(value, name) for name, value in weights.items())
    inputs = {value.name for value in whole.graph.input} - weights.keys()
    # This removes the nodes of the loss. Parameters, which were graph inputs, are initializers now.
    model = onnx.utils.Extractor(whole).extract_model([source], [LOGITS])
    # Any input besides the examples and the labels (`manifest.inputs`) is a parameter for which no weight was given.
    if missing := sorted(inputs - {source, *manifest.inputs}):
        raise ModelExportError(f"the graph needs weights that are missing: {some_of(missing)}")
    model.ir_version = whole.ir_version
    return model


def whole_predict_model(manifest: ArtifactManifest, files: Mapping[str, Path], weights: Weights, source: str) -> Any:
    """Return the graph `predict` with its weights, from the input `source` to logits.

    This is for artifacts without an eval model. Their graph `predict` contains only the trained part of the model, so
    the frozen backbone, if there is one, is put in front of it. If the backbone is stored as float16 or int8, its
    float32 version `exact_prefix` is used. Large tensors inside the backbone's graph are added to `weights`.
    """
    model = _with_weights(files["predict"], weights)
    # The graph takes all trained tensors as one flat input. Turn that input into a constant.
    parameters = np.concatenate([weights[tensor.name].reshape(-1) for tensor in manifest.trainable])
    model.graph.initializer.append(numpy_helper.from_array(parameters, names.PARAMETERS))
    replace_all(model.graph.input, (value for value in model.graph.input if value.name != names.PARAMETERS))
    if prefix := files.get("exact_prefix", files.get("prefix")):
        frozen = _without_large_tensors(_with_weights(prefix, weights), weights)
        model = compose.merge_models(frozen, model, [(names.FEATURES, names.FEATURES)], prefix1="frozen.")
    rename_values(model.graph, {model.graph.input[0].name: source, model.graph.output[0].name: LOGITS})
    return model


def drop_notes(model: Any) -> None:
    """Remove what the build and the merging of graphs have left behind, and what other tools stumble over.

    Quantisers refuse a domain that is listed twice, and recorded shapes of the weights that they transpose. torch's
    notes name folders of the machine that built the model.
    """
    versions = {opset.domain: opset.version for opset in model.opset_import}
    replace_all(model.opset_import, (helper.make_opsetid(*opset) for opset in versions.items()))
    graph = model.graph
    graph.ClearField("value_info")
    for part in (graph, *graph.node, *graph.input, *graph.output):
        part.ClearField("metadata_props")
        part.ClearField("doc_string")


def add_standardisation(model: Any, source: str, scaling: Scaling) -> None:
    """Insert (source - mean) / deviation before the model, computed in float64 as for the training data."""
    graph = model.graph
    make_node = onnx.helper.make_node
    standardised = "scaling.out"
    for node in graph.node:
        node.input[:] = [standardised if name == source else name for name in node.input]
    scaling_nodes = [
        make_node("Cast", [source], ["scaling.raw"], to=onnx.TensorProto.DOUBLE),
        make_node("Sub", ["scaling.raw", "scaling.mean"], ["scaling.centred"]),
        make_node("Div", ["scaling.centred", "scaling.deviation"], ["scaling.exact"]),
        make_node("Cast", ["scaling.exact"], [standardised], to=onnx.TensorProto.FLOAT),
    ]
    replace_all(graph.node, [*scaling_nodes, *graph.node])
    graph.initializer.extend(
        numpy_helper.from_array(np.array(values, np.float64), name)
        for name, values in (("scaling.mean", scaling.mean), ("scaling.deviation", scaling.deviation))
    )


def keep_outputs(model: Any, outputs: Sequence[int]) -> None:
    """Let a classifier return only the logits with these indices."""
    graph = model.graph
    rename_values(graph, {LOGITS: "offered.all"})
    graph.initializer.append(numpy_helper.from_array(np.array(outputs, np.int64), "offered.outputs"))
    graph.node.append(helper.make_node("Gather", ["offered.all", "offered.outputs"], [LOGITS], axis=1))
    graph.output[0].name = LOGITS
    graph.output[0].type.tensor_type.shape.dim[1].dim_value = len(outputs)


def take_token_ids(model: Any, spec: TextClassifierSpec, closing: Sequence[int]) -> None:
    """Let a text classifier take the `input_ids` of Hugging Face's tokenizers: int64, and of any length.

    `closing` are the special tokens at the end of every text. transformers.js cuts them off a long text, so the graph
    puts them back.
    """
    graph = model.graph
    source = graph.input[0].name
    nodes = [
        helper.make_node("Pad", [_TOKEN_IDS, "tokens.margins", "tokens.padding"], ["tokens.padded"]),
        helper.make_node("Slice", ["tokens.padded", "tokens.start", "tokens.end", "tokens.axis"], ["tokens.cut"]),
        helper.make_node("Gather", ["tokens.cut", "tokens.last_position"], ["tokens.last"], axis=1),
        helper.make_node("Equal", ["tokens.last", "tokens.padding"], ["tokens.is_short"]),
        helper.make_node("Less", ["tokens.positions", "tokens.first_closing"], ["tokens.is_text"]),
        helper.make_node("Or", ["tokens.is_short", "tokens.is_text"], ["tokens.stays"]),
        helper.make_node("Where", ["tokens.stays", "tokens.cut", "tokens.closing"], ["tokens.closed"]),
        helper.make_node("Cast", ["tokens.closed"], [source], to=TensorProto.FLOAT),
    ]
    replace_all(graph.node, [*nodes, *graph.node])
    first_closing = spec.tokens - len(closing)
    constants = {
        "margins": [0, 0, 0, spec.tokens],
        "padding": spec.padding,
        "start": [0],
        "end": [spec.tokens],
        "axis": [1],
        "last_position": [spec.tokens - 1],
        "positions": range(spec.tokens),
        "first_closing": first_closing,
        "closing": [spec.padding] * first_closing + list(closing),
    }
    graph.initializer.extend(
        numpy_helper.from_array(np.array(value, np.int64), f"tokens.{name}") for name, value in constants.items()
    )
    replace_all(graph.input, [helper.make_tensor_value_info(_TOKEN_IDS, TensorProto.INT64, ["texts", "length"])])


def _with_weights(path: Path, weights: Weights) -> Any:
    """Load a model and replace its initializers by the weights of the same names.

    The large ones, which the artifacts store in another file, only refer to their weights. `take_constants` finds them.
    """
    model = onnx.load(path, load_external_data=False)
    for tensor in model.graph.initializer:
        if tensor.data_location == TensorProto.EXTERNAL:
            if tensor.name not in weights:
                raise ModelExportError(f"the graph needs weights that are missing: {tensor.name}")
            refer_to_weight(tensor)
        elif tensor.name in weights:
            tensor.CopyFrom(numpy_helper.from_array(weights[tensor.name], tensor.name))
    return model


def _without_large_tensors(model: Any, weights: Weights) -> Any:
    """Move a model's large tensors into the weights. Merging it would otherwise copy them several times."""
    for tensor in model.graph.initializer:
        if tensor.ByteSize() >= _LARGE_TENSOR_BYTES and tensor.HasField("raw_data"):
            weights[tensor.name] = numpy_helper.to_array(tensor)
            tensor.ClearField("raw_data")
            tensor.data_location = TensorProto.EXTERNAL
            refer_to_weight(tensor)
    # Only a new message frees the memory of cleared fields.
    return onnx.ModelProto.FromString(model.SerializeToString())


def return_estimate(model: Any, spec: ModelFacts) -> None:
    """Change a regression model in place, so that it returns its estimate, float32 [n]. Leave a classifier unchanged.

    The outputs for the first and the last level determine the estimate; see `TargetScale`.
    """
    target_scale = target_scale_in(spec)
    if target_scale is None:
        return
    levels = standardised_levels(spec.classes, target_scale).astype(np.float64)
    low = levels[0]
    high = levels[-1]
    graph = model.graph
    original_nodes = len(model.graph.node)
    outputs = model.graph.output[0].name

    def add(operator: str, *inputs: str, result: str = "", **attributes: Any) -> str:
        name = result or f"quantity.step_{len(graph.node) - original_nodes}"
        graph.node.append(helper.make_node(operator, inputs, [name], **attributes))
        return name

    def distance_from(level: str) -> str:
        output = add("Gather", outputs, level, axis=1)
        return add("Sqrt", add("Neg", add("Cast", output, to=TensorProto.DOUBLE)))

    # The same computation as `standardised_estimates` in `fedbus.artifacts.regression_targets`.
    from_low = distance_from("quantity.first")
    from_high = distance_from("quantity.last")
    is_below = add("Greater", from_high, add("Max", from_low, "quantity.range"))
    offset = add("Where", is_below, add("Neg", from_low), from_low)
    standardised = add("Add", offset, "quantity.low")
    scaled = add("Mul", standardised, "quantity.deviation")
    add("Cast", add("Add", scaled, "quantity.mean"), to=TensorProto.FLOAT, result=ESTIMATE)
    constants = {
        "first": np.array(0, np.int64),
        "last": np.array(len(levels) - 1, np.int64),
        "range": high - low,
        "low": low,
        "deviation": np.float64(target_scale.deviation),
        "mean": np.float64(target_scale.mean),
    }
    graph.initializer.extend(
        numpy_helper.from_array(np.asarray(value), f"quantity.{name}") for name, value in constants.items()
    )
    replace_all(graph.output, [helper.make_tensor_value_info(ESTIMATE, TensorProto.FLOAT, ["n"])])
