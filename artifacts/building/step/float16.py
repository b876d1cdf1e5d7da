"""Convert a graph of the training step to float16 for GPUs. Its parameters stay float32.

onnxruntime's converter does the work. This module tells it which nodes must stay in float32. They carry no marks, so
they are found by what they depend on: the update, for example, is everything downstream of the finished gradient.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

import onnx
from onnx import GraphProto, NodeProto, TensorProto, numpy_helper
from onnx.helper import make_attribute, make_tensor, make_tensor_value_info

from fedbus.artifacts import graph_names as names
from fedbus.artifacts.engines.sessions import float16_converter
from fedbus.artifacts.graphs import attributes_of, needed_nodes, replace_all

GRADIENT_SCALE = 1024.0
"""The loss is multiplied by this factor before backpropagation, and the gradient divided by it afterwards.

Otherwise small gradients would become zero in float16. Multiplying by a power of two is exact in float32.
"""
_FLOAT32_OPERATORS = ("LayerNormalization", "ScatterND")
"""Operators that stay in float32. LayerNormalization saves float32 statistics for its gradient. ScatterND does not
support float16 on all backends."""
# Casts to these types stay in float32. Their inputs can be token ids, and float16 represents integers exactly only up
# to 2,048.
_INTEGERS = (TensorProto.INT32, TensorProto.INT64)


def write_float16(exact: Path, path: Path) -> None:
    """Write a copy of the float32 model `exact` to `path` that computes in float16. Inputs and outputs stay float32.

    The loss, and the update of parameters and optimizer state, are also computed in float32 (Micikevicius et al. 2018,
    "Mixed Precision Training"). Both models share the constants in the weights file, which stay float32.
    """
    convert_float_to_float16 = float16_converter()
    model = onnx.load(exact, load_external_data=False)
    graph = model.graph
    for number, node in enumerate(graph.node):
        # The converter takes the nodes to skip by name, so each needs a unique one.
        node.name = f"node_{number}"
        for attribute in node.attribute:
            # The converter does not convert constants that are stored as plain floats.
            if attribute.name == "value_float":
                attribute.CopyFrom(make_attribute("value", make_tensor("", TensorProto.FLOAT, (), [attribute.f])))
    # Turn external constants into inputs, so that the converter leaves them in float32.
    external = [tensor for tensor in graph.initializer if tensor.data_location == TensorProto.EXTERNAL]
    for tensor in external:
        graph.initializer.remove(tensor)
        graph.input.append(make_tensor_value_info(tensor.name, tensor.data_type, list(tensor.dims)))
    converted = convert_float_to_float16(
        model, keep_io_types=True, node_block_list=[node.name for node in _float32_nodes(graph)]
    )
    _read_ids_directly(converted.graph)
    # Turn the external constants back from inputs into initializers.
    external_names = {tensor.name for tensor in external}
    replace_all(converted.graph.input, (value for value in converted.graph.input if value.name not in external_names))
    converted.graph.initializer.extend(external)
    onnx.save(converted, path)


def _read_ids_directly(graph: GraphProto) -> None:
    """Let casts to integers read the values from before the converter's casts to float16 and back.

    Otherwise token ids above 2,048 would be rounded.
    """
    casts = [node for node in graph.node if node.op_type == "Cast"]
    sources = {node.output[0]: node.input[0] for node in casts if attributes_of(node)["to"] not in _INTEGERS}
    for node in casts:
        while attributes_of(node)["to"] in _INTEGERS and node.input[0] in sources:
            node.input[0] = sources[node.input[0]]


def _float32_nodes(graph: GraphProto) -> list[NodeProto]:
    """Return the nodes that must compute in float32."""
    loss_nodes = _needed_for(graph, names.LOSS) & _depending_on(graph, names.OUTPUTS)
    loss_and_update = loss_nodes | _update_nodes(graph)
    constants = {tensor.name: tensor for tensor in graph.initializer}
    return [
        node
        for node in graph.node
        if node.name in loss_and_update
        or node.op_type in _FLOAT32_OPERATORS
        or (node.op_type == "Cast" and attributes_of(node)["to"] in _INTEGERS)
        or _adds_at_indices(node)
        or _is_over_batch(node, constants)
    ]


def _update_nodes(graph: GraphProto) -> set[str]:
    """Return the names of the nodes that update parameters, optimizer state and running statistics."""
    gradient = _scaled_gradient(graph)
    if gradient is None:
        return set()
    # The update of running statistics depends on the features, but not on the gradient.
    beside_gradient = _needed_for(graph, names.NEW_PARAMETERS) - _needed_for(graph, gradient)
    return _depending_on(graph, gradient) | (beside_gradient & _depending_on(graph, names.FEATURES))


def _scaled_gradient(graph: GraphProto) -> str | None:
    """Return the name of the gradient before the division by GRADIENT_SCALE, or None if the graph has no gradient."""
    scales = {
        tensor.name
        for tensor in graph.initializer
        if tensor.data_type == TensorProto.FLOAT
        and not tensor.dims
        and numpy_helper.to_array(tensor) == 1 / GRADIENT_SCALE
    }
    divisions = [
        node
        for node in needed_nodes(graph.node, [names.NEW_PARAMETERS])
        if node.op_type == "Mul" and scales & {*node.input}
    ]
    if not divisions:
        return None
    # The model itself may multiply by the same number, but only before the gradient is complete. So take the last node.
    return next((name for name in divisions[-1].input if name not in scales), None)


def _adds_at_indices(node: NodeProto) -> bool:
    """Return whether a node adds values at indices, which onnxruntime cannot do in float16."""
    return node.op_type == "ScatterElements" and any(attribute.s == b"add" for attribute in node.attribute)


def _is_over_batch(node: NodeProto, constants: Mapping[str, TensorProto]) -> bool:
    """Return whether a node averages over the batch, as in batch norms. Such long sums are inaccurate in float16."""
    # The second input of ReduceMean lists the axes to reduce, and axis 0 is the batch.
    if node.op_type != "ReduceMean" or len(node.input) < 2 or node.input[1] not in constants:
        return False
    return 0 in numpy_helper.to_array(constants[node.input[1]])


def _needed_for(graph: GraphProto, value: str) -> set[str]:
    """Return the names of the nodes that compute a value."""
    return {node.name for node in needed_nodes(graph.node, [value])}


def _depending_on(graph: GraphProto, value: str) -> set[str]:
    """Return the names of the nodes that depend on a value."""
    dependent = {value}
    nodes = set()
    for node in graph.node:
        if dependent & {*node.input}:
            dependent |= {*node.output}
            nodes.add(node.name)
    return nodes
