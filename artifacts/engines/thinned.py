"""Make the frozen layers of a Vision Transformer skip patches, for the setting ``corrections``."""

from __future__ import annotations

from pathlib import Path

import numpy as np
import onnx
from onnx import helper, numpy_helper

from fedbus.artifacts.graphs import attributes_of, needed_nodes, replace_all
from fedbus.artifacts.model_specs import ImageSpec


def kept_tokens(rows: int, columns: int) -> list[int]:
    """Return the class token, and the tokens of every second patch, like the white squares of a chessboard."""
    return [0, *(1 + patch for patch in range(rows * columns) if sum(divmod(patch, columns)) % 2 == 0)]


def thinned_prefix(prefix: Path, images: ImageSpec) -> bytes:
    """Return the ONNX model ``prefix`` of a ViT, changed so that its encoder gets only the ``kept_tokens``."""
    model = onnx.load(prefix)
    graph, nodes = model.graph, list(model.graph.node)
    makers = {node.output[0]: node for node in nodes}
    constants = {tensor.name: tensor for tensor in graph.initializer}
    constants |= {node.output[0]: node.attribute[0].t for node in nodes if node.op_type == "Constant"}
    patch, _ = attributes_of(next(node for node in nodes if node.op_type == "Conv"))["strides"]
    added = {"thinned.kept": kept_tokens(images.height // patch, images.width // patch)}
    start = next(at for at, node in enumerate(nodes) if node.op_type == "LayerNormalization")
    tokens = nodes[start].input[0]
    for node in nodes[start:]:
        node.input[:] = ["thinned.tokens" if name == tokens else name for name in node.input]
        if node.op_type == "Reshape":
            # These split and join the heads. A 0 keeps the extent of the input, unless an attribute forbids that.
            shape = [0, 0, *numpy_helper.to_array(constants[node.input[1]])[2:]]
            node.input[1] = f"thinned.{node.output[0]}"
            added[node.input[1]] = shape
            del node.attribute[:]
        elif node.op_type == "Softmax" and (masked := makers[node.input[0]]).op_type == "Add":
            # The attention mask has a row for each token, and hides nothing.
            node.input[0] = masked.input[0]
    nodes.insert(start, helper.make_node("Gather", [tokens, "thinned.kept"], ["thinned.tokens"], axis=1))
    replace_all(graph.node, needed_nodes(nodes, [graph.output[0].name]))
    used = {name for node in graph.node for name in node.input}
    replace_all(graph.initializer, (tensor for tensor in graph.initializer if tensor.name in used))
    graph.initializer.extend(numpy_helper.from_array(np.array(v, np.int64), name) for name, v in added.items())
    del graph.value_info[:]
    return bytes(model.SerializeToString())
