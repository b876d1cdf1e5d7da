"""Read a training step's ONNX graph with a fixed batch size, so that `batching.py` can rewrite it for many users.

The rewriting needs the shape of every value. With a fixed batch size, all shapes can be inferred. Everything that the
graph computes from shapes alone then becomes a constant.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

import numpy as np
import onnx
from numpy.typing import NDArray
from onnx import NodeProto, TensorProto, helper, numpy_helper, shape_inference

from fedbus.artifacts.engines.sessions import InferenceSession, ort, session_options
from fedbus.artifacts.graphs import IR_VERSION, attributes_of, needed_nodes

Array = NDArray[Any]
Shape = tuple[int, ...]
_FOLDED_VALUES = 1 << 18
"""Compute constants up to this number of values when the graph is read. onnxruntime folds larger ones itself."""
_USUAL_BATCH = 16
"""The batch size whose shapes guide the rewriting of a graph for any size. With 1, batches could pass for scalars."""


class NotBatchableError(Exception):
    """The graph cannot compute steps for several users at once, so they have to be trained one by one."""


@dataclass(frozen=True)
class Node:
    """An operator with its attributes by name. An input that is left out has an empty name."""

    kind: str
    input: tuple[str, ...]
    output: tuple[str, ...]
    attributes: Mapping[str, Any]


@dataclass(frozen=True)
class StaticGraph:
    """A graph whose values all have known shapes.

    Attributes:
        nodes: the operators that the outputs need and that depend on an input or a large constant, in order.
        inputs: names of the graph's inputs.
        shapes: the shape of each value by name.
        constants: the constants with a known value.
        weights: the large constants. Their values can be in another file.
        opset: version of ONNX's standard operators.
    """

    nodes: tuple[Node, ...]
    inputs: tuple[str, ...]
    shapes: Mapping[str, Shape]
    constants: Mapping[str, Array]
    weights: Mapping[str, TensorProto]
    opset: int


def with_batch_size(model: onnx.ModelProto, batch: int, outputs: Sequence[str]) -> StaticGraph:
    """Return the part of a model that computes `outputs` for batches of this size.

    Raises:
        NotBatchableError: the shape of a value depends on more than the batch size, or the model has a loop.
    """
    if any(node.op_type == "Scan" for node in model.graph.node):
        raise NotBatchableError("the model has a recurrent layer")
    fixed = onnx.ModelProto()
    fixed.CopyFrom(model)
    for graph_input in fixed.graph.input:
        for extent in graph_input.type.tensor_type.shape.dim:
            # The batch size is the only symbolic extent.
            if extent.dim_param:
                extent.dim_value = batch
    weights = {tensor.name: tensor for tensor in model.graph.initializer if _is_large(tensor)}
    constants = {
        tensor.name: numpy_helper.to_array(tensor) for tensor in model.graph.initializer if tensor.name not in weights
    }
    nodes = needed_nodes(fixed.graph.node, outputs)
    # New constants let onnx infer more shapes, and those give more constants. Repeat until nothing changes.
    while True:
        shapes = _inferred_shapes(fixed, nodes, constants)
        foldable = _foldable_nodes(nodes, constants, shapes)
        if not foldable:
            break
        constants |= _evaluated(foldable, constants, shapes, model.opset_import)
        nodes = [node for node in nodes if node.output[0] not in constants]
    nodes = needed_nodes(nodes, outputs)
    for name in _output_names(nodes):
        if name not in shapes:
            raise NotBatchableError(f"the shape of {name} is not known for a batch of {batch} examples")
    return StaticGraph(
        _plain_nodes(nodes),
        tuple(graph_input.name for graph_input in model.graph.input),
        shapes,
        constants,
        weights,
        next(entry.version for entry in model.opset_import if not entry.domain),
    )


def with_any_batch_size(model: onnx.ModelProto, outputs: Sequence[str]) -> StaticGraph:
    """Return the nodes that compute `outputs` for any batch, with the shapes and constants of a usual one.

    Every constant that depends on the batch size is also the result of a node, which takes precedence.

    Raises:
        NotBatchableError: as `with_batch_size`.
    """
    usual = with_batch_size(model, _USUAL_BATCH, outputs)
    operators = []
    for node in needed_nodes(model.graph.node, outputs):
        is_known = node.op_type == "Constant" and node.output[0] in usual.constants
        if not is_known:
            operators.append(node)
    return replace(usual, nodes=_plain_nodes(operators))


def _plain_nodes(nodes: Sequence[NodeProto]) -> tuple[Node, ...]:
    return tuple(Node(node.op_type, tuple(node.input), tuple(node.output), attributes_of(node)) for node in nodes)


def _output_names(nodes: Sequence[NodeProto]) -> list[str]:
    """Return the results of nodes, without the empty names that stand for omitted ones."""
    return [name for node in nodes for name in filter(None, node.output)]


def _is_large(tensor: TensorProto) -> bool:
    external = tensor.data_location == TensorProto.EXTERNAL
    return external or int(np.prod(tuple(tensor.dims))) > _FOLDED_VALUES


def _inferred_shapes(
    model: onnx.ModelProto, nodes: Sequence[NodeProto], constants: Mapping[str, Array]
) -> dict[str, Shape]:
    """Return the shapes that are known, by the values' names."""
    named = [numpy_helper.from_array(value, name) for name, value in constants.items()]
    weights = [tensor for tensor in model.graph.initializer if tensor.name not in constants]
    graph = helper.make_graph(nodes, "step", model.graph.input, [], [*named, *weights])
    whole = helper.make_model(graph, opset_imports=model.opset_import, ir_version=model.ir_version)
    inferred = shape_inference.infer_shapes(whole).graph
    shapes = {name: value.shape for name, value in constants.items()}
    shapes |= {tensor.name: tuple(tensor.dims) for tensor in weights}
    for value in (*inferred.input, *inferred.value_info):
        kind = value.type.tensor_type
        if kind.HasField("shape") and all(extent.HasField("dim_value") for extent in kind.shape.dim):
            shapes[value.name] = tuple(extent.dim_value for extent in kind.shape.dim)
    return shapes


def _foldable_nodes(
    nodes: Sequence[NodeProto], constants: Mapping[str, Array], shapes: Mapping[str, Shape]
) -> list[NodeProto]:
    """Return the nodes whose results are constants that can be computed now, in order."""
    available = set(constants)
    foldable = []
    for node in nodes:
        if node.op_type == "Shape":
            # This needs only the input's shape. If that is still unknown, a later pass of shape inference may find it.
            can_fold = node.input[0] in shapes
        else:
            is_small = all(int(np.prod(shapes.get(name, ()))) <= _FOLDED_VALUES for name in node.output)
            can_fold = is_small and available.issuperset(filter(None, node.input))
        if can_fold:
            foldable.append(node)
            available.update(node.output)
    return foldable


def _evaluated(
    nodes: Sequence[NodeProto], constants: dict[str, Array], shapes: Mapping[str, Shape], opsets: Any
) -> dict[str, Array]:
    """Return the results of foldable nodes by name. Shape nodes are looked up, and onnxruntime runs the others."""
    values = {}
    for node in nodes:
        if node.op_type == "Shape":
            span = attributes_of(node)
            values[node.output[0]] = np.array(shapes[node.input[0]], np.int64)[span.get("start", 0) : span.get("end")]
    others = [node for node in nodes if node.op_type != "Shape"]
    if not others:
        return values
    used = {name for node in others for name in node.input}
    inputs = [numpy_helper.from_array(value, name) for name, value in (constants | values).items() if name in used]
    names = _output_names(others)
    results = [helper.make_empty_tensor_value_info(name) for name in names]
    graph = helper.make_graph(others, "constants", [], results, inputs)
    model = helper.make_model(graph, opset_imports=opsets, ir_version=IR_VERSION)
    options = session_options(1)
    # Log only errors.
    options.log_severity_level = 3
    options.graph_optimization_level = ort.GraphOptimizationLevel.ORT_DISABLE_ALL
    session = InferenceSession(model.SerializeToString(), options)
    return values | dict(zip(names, map(np.asarray, session.run(names, {})), strict=True))
