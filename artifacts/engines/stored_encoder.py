"""Read the weights of a Vision Transformer from the int8 graph of its frozen layers, which ``quantize.py`` wrote.

The graph is traced from a ViT, or written from an encoder. Both have their products and norms in the same order.
"""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
import onnx
from numpy.typing import NDArray
from onnx import helper, numpy_helper
from pydantic import BaseModel, PositiveInt, ValidationError

from fedbus.artifacts.engines.sessions import Floats, InferenceSession, session_options
from fedbus.artifacts.graph_names import INPUTS
from fedbus.artifacts.graphs import IR_VERSION, attributes_of, inputs_of, needed_nodes
from fedbus.artifacts.manifest import ENCODER_KEY, ArtifactManifest
from fedbus.artifacts.pooling import Pooling

_LINEARS = 6
_NORMS = 2
"""The numbers of linear layers and of norms in a transformer's layer."""


class _Sizes(BaseModel):
    """What a manifest says about the encoder."""

    num_hidden_layers: PositiveInt
    num_attention_heads: PositiveInt
    pooling: Pooling = "class"


class Linear(NamedTuple):
    """A linear layer: its weights [inputs, outputs], and a scale and a bias for each output."""

    weights: NDArray[np.int8]
    scales: Floats
    bias: Floats | None


class Norm(NamedTuple):
    """A layer norm."""

    weight: Floats
    bias: Floats
    epsilon: float


class StoredLayer(NamedTuple):
    """A transformer's layer. The queries include the scale of the attention's scores."""

    attention_norm: Norm
    mlp_norm: Norm
    queries: Linear
    keys: Linear
    values: Linear
    out: Linear
    up: Linear
    down: Linear


@dataclass(frozen=True)
class StoredEncoder:
    """The frozen layers of a Vision Transformer with GELU, in int8.

    Attributes:
        image_shape: channels, height and width of an input.
        patches: embeds a patch, [width, channels, side, side].
        positions: the tokens of an image of zeros, [tokens, width]. A class token is the first one.
        norm: the final norm, which the pooling by attention lacks.
    """

    image_shape: tuple[int, ...]
    patches: Floats
    positions: Floats
    layers: list[StoredLayer]
    norm: Norm | None
    heads: int
    pooling: Pooling


def read_stored_encoder(prefix: Path, manifest: ArtifactManifest) -> StoredEncoder | None:
    """Return the weights in the graph ``prefix``, or None unless it has the manifest's layers in int8."""
    try:
        sizes = _Sizes.model_validate(manifest.base.get(ENCODER_KEY) or manifest.base.get("config"))
    except ValidationError:
        return None
    model = onnx.load(prefix, format="protobuf", load_external_data=False)
    graph = model.graph
    constants = {tensor.name: tensor for tensor in graph.initializer}
    norm_nodes = [node for node in graph.node if node.op_type == "LayerNormalization"]
    linears = _linears(graph, constants)
    count = sizes.num_hidden_layers
    heads = sizes.num_attention_heads
    if len(linears) != _LINEARS * count or len(norm_nodes) < _NORMS * count:
        return None
    norms = [_norm(node, constants) for node in norm_nodes]
    layers = []
    for number in range(count):
        attention_norm, mlp_norm = norms[_NORMS * number :][:_NORMS]
        layer = StoredLayer(attention_norm, mlp_norm, *linears[_LINEARS * number :][:_LINEARS])
        layers.append(_with_scaled_queries(layer, heads))
    final_norm = norms[-1] if len(norms) > _NORMS * count else None
    shape = manifest.model.input_shape
    patches, positions = _embedding(model, norm_nodes[0].input[0], shape)
    return StoredEncoder(shape, patches, positions, layers, final_norm, heads, sizes.pooling)


def _linears(graph: onnx.GraphProto, constants: dict[str, Any]) -> list[Linear]:
    """Return the linear layers in the order of their use. The weights of a product are named after its result."""
    biases = {node.input[0]: constants.get(node.input[1]) for node in graph.node if node.op_type == "Add"}
    linears = []
    for node in graph.node:
        if node.op_type == "DequantizeLinear" and node.input[0] in constants:
            weights, scales = (numpy_helper.to_array(constants[name]) for name in node.input)
            bias = biases.get(node.input[0].removesuffix(".weights"))
            linears.append(Linear(weights, scales, None if bias is None else numpy_helper.to_array(bias)))
    return linears


def _norm(node: onnx.NodeProto, constants: dict[str, Any]) -> Norm:
    weight, bias = (numpy_helper.to_array(constants[name]) for name in node.input[1:])
    return Norm(weight, bias, attributes_of(node)["epsilon"])


def _with_scaled_queries(layer: StoredLayer, heads: int) -> StoredLayer:
    """Move the scale of the scores into the queries. A written graph has done so, and has no bias of the keys."""
    weights, scales, bias = layer.queries
    if layer.keys.bias is None or bias is None:
        return layer
    factor = np.float32((len(scales) // heads) ** -0.5)
    return layer._replace(queries=Linear(weights, scales * factor, bias * factor))


def _embedding(model: onnx.ModelProto, tokens: str, image_shape: tuple[int, ...]) -> tuple[Floats, Floats]:
    """Run the nodes that compute the ``tokens`` on an image of zeros. Return the patches' weights and the tokens."""
    nodes = needed_nodes(model.graph.node, [tokens])
    used = inputs_of(nodes)
    constants = [tensor for tensor in model.graph.initializer if tensor.name in used]
    convolution = next(node for node in nodes if node.op_type == "Conv")
    outputs = [helper.make_empty_tensor_value_info(name) for name in (convolution.input[1], tokens)]
    graph = helper.make_graph(nodes, "embedding", model.graph.input, outputs, constants)
    start = helper.make_model(graph, opset_imports=model.opset_import, ir_version=IR_VERSION)
    session = InferenceSession(start.SerializeToString(), session_options(threads=1))
    patches, positions = session.run(None, {INPUTS: np.zeros((1, *image_shape), np.float32)})
    return patches, positions.reshape(-1, len(patches))
