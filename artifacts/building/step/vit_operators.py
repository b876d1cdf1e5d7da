"""Replace operators in the int8 graph of a Vision Transformer by ones that onnxruntime computes faster.

The results change far less than they do by the rounding to int8. `engines/thinned.py` changes the number of tokens in
this graph, also in released clients. So the first layer norm stays, by which it finds the encoder, and no new node
reshapes a value or has a fixed number of tokens.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import Any

import numpy as np
from numpy.typing import NDArray
from onnx import NodeProto, numpy_helper
from onnx.helper import make_node

from fedbus.artifacts.graphs import attributes_of, needed_nodes

_Arrays = Mapping[str, NDArray[Any]]


def is_vit(weights: Collection[str]) -> bool:
    """Return whether these are the names of the weights of transformers' ViT."""
    return {"vit.embeddings.cls_token", "vit.layers.0.layernorm_before.weight"} <= set(weights)


def with_faster_operators(nodes: list[NodeProto], constants: _Arrays, outputs: Iterable[str]) -> list[NodeProto]:
    """Return the nodes of a ViT that compute these outputs, with faster layer norms, attention and GELU."""
    masks = _empty_masks(nodes, constants)
    first_norm = next(filter(_is_norm_in_encoder, nodes), None)
    new_nodes = []
    for node in nodes:
        if _is_norm_in_encoder(node) and node is not first_norm:
            new_nodes += _instance_norm(node)
        elif node.op_type == "Gelu":
            # This differs by less than 0.0005, and the bytes that follow have steps of at least 0.005.
            new_nodes.append(make_node("Gelu", node.input, node.output, approximate="tanh"))
        elif node.op_type == "Add" and node.input[1] in masks:
            new_nodes.append(make_node("Identity", node.input[:1], node.output))
        else:
            new_nodes.append(node)
    return needed_nodes(new_nodes, outputs)


def _empty_masks(nodes: list[NodeProto], constants: _Arrays) -> set[str]:
    """Return the names of attention masks that are zero everywhere. transformers makes one for every image."""
    all_true = set()
    zeros = set()
    for name, value in constants.items():
        if value.dtype == bool and value.all():
            all_true.add(name)
        elif value.size == 1 and not value.any():
            zeros.add(name)
    for node in nodes:
        if node.op_type in ("Expand", "Slice"):
            for uniform in (all_true, zeros):
                if node.input[0] in uniform:
                    uniform.add(node.output[0])
        elif node.op_type == "Where" and node.input[0] in all_true and node.input[1] in zeros:
            zeros.add(node.output[0])
    return zeros - constants.keys()


def _is_norm_in_encoder(node: NodeProto) -> bool:
    """Return whether a node is a layer norm of the encoder, with gains and offsets."""
    if node.op_type != "LayerNormalization" or len(node.input) != 3:
        return False
    return bool(node.input[1].startswith("vit.layers."))


def _instance_norm(layer_norm: NodeProto) -> list[NodeProto]:
    """Return nodes for a layer norm of [images, tokens, width], which take each token for a channel.

    onnxruntime 1.19 computes an instance norm with vector instructions, and a layer norm without them.
    """
    tokens, gain, offset = layer_norm.input
    result = layer_norm.output[0]
    steps = ("count", "ones", "zeros", "standard", "amplified")
    count, ones, zeros, standard, amplified = (f"{result}.{name}" for name in steps)
    epsilon = attributes_of(layer_norm)["epsilon"]
    return [
        make_node("Shape", [tokens], [count], start=1, end=2),
        make_node("ConstantOfShape", [count], [ones], value=numpy_helper.from_array(np.ones(1, np.float32))),
        make_node("ConstantOfShape", [count], [zeros]),
        make_node("InstanceNormalization", [tokens, ones, zeros], [standard], epsilon=epsilon),
        make_node("Mul", [standard, gain], [amplified]),
        make_node("Add", [amplified, offset], [result]),
    ]
