"""Make the frozen layers of a Vision Transformer skip patches of an image, which saves that share of their work.

Clients train on several augmented copies of each misclassified image. The run setting ``corrections`` may let them pass
these copies through the thinned layers. A *thinning* of 2 or 4 keeps half or a quarter of the patches.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import numpy as np
import onnx
from onnx import helper, numpy_helper

from fedbus.artifacts.graphs import attributes_of, needed_nodes, replace_all
from fedbus.artifacts.model_specs import ImageSpec

_KEEPS_PATCH: dict[int, Callable[[int, int], bool]] = {
    # These are the white squares of a chessboard.
    2: lambda row, column: (row + column) % 2 == 0,
    4: lambda row, column: row % 2 == 0 and column % 2 == 0,
}
"""For each thinning, whether it keeps the patch in a row and column."""


def kept_tokens(rows: int, columns: int, thinning: int = 2) -> list[int]:
    """Return the class token, and the tokens of the patches that a thinning keeps."""
    tokens = [0]
    for patch in range(rows * columns):
        row, column = divmod(patch, columns)
        if _KEEPS_PATCH[thinning](row, column):
            tokens.append(1 + patch)
    return tokens


def thinned_prefix(prefix: Path, images: ImageSpec, thinning: int = 2) -> bytes:
    """Return the ONNX model ``prefix`` of a ViT, changed so that its encoder gets only the ``kept_tokens``."""
    model = onnx.load(prefix)
    graph = model.graph
    nodes = list(model.graph.node)
    makers = {node.output[0]: node for node in nodes}
    constants = {tensor.name: tensor for tensor in graph.initializer}
    constants |= {node.output[0]: node.attribute[0].t for node in nodes if node.op_type == "Constant"}
    patch_embedding = next(node for node in nodes if node.op_type == "Conv")
    patch_side, _ = attributes_of(patch_embedding)["strides"]
    new_constants = {"thinned.kept": kept_tokens(images.height // patch_side, images.width // patch_side, thinning)}

    # The encoder begins at the first layer norm. From there on, no node may depend on the number of tokens.
    start = next(index for index, node in enumerate(nodes) if node.op_type == "LayerNormalization")
    tokens = nodes[start].input[0]
    for node in nodes[start:]:
        node.input[:] = ["thinned.tokens" if name == tokens else name for name in node.input]
        if node.op_type == "Reshape":
            # These nodes split and join the attention heads. In the new shape, 0 takes the numbers of images and tokens
            # from the input. The attribute `allowzero` would turn that off, so it is deleted.
            shape = [0, 0, *numpy_helper.to_array(constants[node.input[1]])[2:]]
            node.input[1] = f"thinned.{node.output[0]}"
            new_constants[node.input[1]] = shape
            del node.attribute[:]
        elif node.op_type == "Softmax" and makers[node.input[0]].op_type == "Add":
            # Bypass the attention mask. It is sized for all tokens, and masks nothing in an image.
            add_mask = makers[node.input[0]]
            node.input[0] = add_mask.input[0]
    nodes.insert(start, helper.make_node("Gather", [tokens, "thinned.kept"], ["thinned.tokens"], axis=1))

    # Drop what is no longer used, and the recorded shapes, which are wrong now.
    replace_all(graph.node, needed_nodes(nodes, [graph.output[0].name]))
    used = {name for node in graph.node for name in node.input}
    # `replace_all` would copy the weights.
    for index in reversed(range(len(graph.initializer))):
        if graph.initializer[index].name not in used:
            del graph.initializer[index]
    for name, integers in new_constants.items():
        graph.initializer.append(numpy_helper.from_array(np.array(integers, np.int64), name))
    del graph.value_info[:]
    return bytes(model.SerializeToString())
