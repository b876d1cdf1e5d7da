"""Read a training step's ONNX graph with a fixed batch size, and write a changed graph node by node.

With a fixed batch size, the shapes of all values are known. Everything that the graph computes from shapes alone then
becomes a constant.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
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
    for given in fixed.graph.input:
        for extent in given.type.tensor_type.shape.dim:
            if extent.dim_param:
                extent.dim_value = batch
    weights = {tensor.name: tensor for tensor in model.graph.initializer if _is_large(tensor)}
    constants = {
        tensor.name: numpy_helper.to_array(tensor) for tensor in model.graph.initializer if tensor.name not in weights
    }
    nodes = needed_nodes(fixed.graph.node, outputs)
    while True:
        shapes = _inferred_shapes(fixed, nodes, constants)
        known = _known_nodes(nodes, constants, shapes)
        if not known:
            break
        constants |= _evaluated(known, constants, shapes, model.opset_import)
        nodes = [node for node in nodes if node.output[0] not in constants]
    nodes = needed_nodes(nodes, outputs)
    if unknown := [name for node in nodes for name in node.output if name and name not in shapes]:
        raise NotBatchableError(f"the shape of {unknown[0]} is not known for a batch of {batch} examples")
    return StaticGraph(
        tuple(Node(node.op_type, tuple(node.input), tuple(node.output), attributes_of(node)) for node in nodes),
        tuple(given.name for given in model.graph.input),
        shapes,
        constants,
        weights,
        next(entry.version for entry in model.opset_import if not entry.domain),
    )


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


def _known_nodes(
    nodes: Sequence[NodeProto], constants: Mapping[str, Array], shapes: Mapping[str, Shape]
) -> list[NodeProto]:
    """Return the nodes whose results are constants that can be computed now, in order."""
    names, known = set(constants), []
    for node in nodes:
        small = all(int(np.prod(shapes.get(name, ()))) <= _FOLDED_VALUES for name in node.output)
        constant = small and all(not name or name in names for name in node.input)
        # A shape can be known without the value, and a value computed here has no known shape yet.
        if node.input[0] in shapes if node.op_type == "Shape" else constant:
            known.append(node)
            names.update(node.output)
    return known


def _evaluated(
    nodes: Sequence[NodeProto], constants: dict[str, Array], shapes: Mapping[str, Shape], opsets: Any
) -> dict[str, Array]:
    """Return the results of nodes with constant inputs, by name."""
    values = {}
    for node in nodes:
        if node.op_type == "Shape":
            span = attributes_of(node)
            values[node.output[0]] = np.array(shapes[node.input[0]], np.int64)[span.get("start", 0) : span.get("end")]
    others = [node for node in nodes if node.op_type != "Shape"]
    if not others:
        return values
    used = {name for node in others for name in node.input}
    given = [numpy_helper.from_array(value, name) for name, value in (constants | values).items() if name in used]
    names = [name for node in others for name in node.output if name]
    results = [helper.make_empty_tensor_value_info(name) for name in names]
    graph = helper.make_graph(others, "constants", [], results, given)
    model = helper.make_model(graph, opset_imports=opsets, ir_version=IR_VERSION)
    options = session_options(1)
    options.log_severity_level = 3
    options.graph_optimization_level = ort.GraphOptimizationLevel.ORT_DISABLE_ALL
    session = InferenceSession(model.SerializeToString(), options)
    return values | dict(zip(names, map(np.asarray, session.run(names, {})), strict=True))


class GraphBuilder:
    """Collects the nodes and constants of a graph, without repeated values and without reshapes of reshapes.

    Args:
        weights: large constants, by name. The graph contains those that its nodes use.
        opset: version of ONNX's standard operators.
    """

    def __init__(self, weights: Mapping[str, TensorProto], opset: int) -> None:
        self._weights = weights
        self._opset = opset
        self._nodes: list[NodeProto] = []
        self._constants: dict[str, Array] = {}
        self._known: dict[Any, tuple[str, ...]] = {}
        self._reshaped: dict[str, str] = {}
        self._in_loops: set[str] = set()

    def constant(self, value: Array) -> str:
        """Return the name of a constant."""
        value = np.asarray(value)
        key = (value.dtype.str, value.shape, value.tobytes())
        if key not in self._known:
            self._known[key] = (f"constant_{len(self._constants)}",)
            self._constants[self._known[key][0]] = value
        return self._known[key][0]

    def add(self, kind: str, inputs: Sequence[str], attributes: Mapping[str, Any] | None = None) -> str:
        """Add a node with one output, and return the output's name."""
        return self.add_all(kind, inputs, attributes, 1)[0]

    def add_all(
        self, kind: str, inputs: Sequence[str], attributes: Mapping[str, Any] | None, outputs: int
    ) -> tuple[str, ...]:
        """Add a node, and return the names of its outputs."""
        attributes = dict(sorted((attributes or {}).items()))
        key = (kind, tuple(inputs), repr(attributes), outputs)
        if key not in self._known:
            names = tuple(f"{kind}_{len(self._nodes)}" + (f"_{at}" if at else "") for at in range(outputs))
            # onnxruntime derives the names of fused nodes from these, and they have to be unique.
            self._nodes.append(helper.make_node(kind, list(inputs), list(names), name=names[0], **attributes))
            self._known[key] = names
        return self._known[key]

    def add_loop(self, node: Node, scanned: Sequence[str]) -> tuple[str, ...]:
        """Run a node for each index of the first axis of the inputs `scanned`. Return its stacked outputs."""
        inner = {name: f"{name}_in_{len(self._nodes)}" for name in (*scanned, *node.output)}
        inputs, outputs = ([inner.get(name, name) for name in names] for names in (node.input, node.output))
        body = helper.make_graph(
            [helper.make_node(node.kind, inputs, outputs, **node.attributes)],
            "loop",
            [helper.make_empty_tensor_value_info(inner[name]) for name in scanned],
            [helper.make_empty_tensor_value_info(name) for name in outputs],
        )
        self._in_loops.update(inputs)
        return self.add_all("Scan", scanned, {"body": body, "num_scan_inputs": len(scanned)}, len(outputs))

    def reshape(self, name: str, shape: Sequence[int]) -> str:
        """Return a value with another shape. At most one extent is -1, which stands for the remaining one."""
        source = self._reshaped.get(name, name)
        result = self.add("Reshape", [source, self.constant(np.array(shape, np.int64))])
        self._reshaped[result] = source
        return result

    def model(self, inputs: Mapping[str, Sequence[int | str]], outputs: Mapping[str, str]) -> onnx.ModelProto:
        """Return the model.

        Args:
            inputs: the names of the model's inputs, with their shapes. All are float32.
            outputs: the names of the model's outputs, with the values that they return.
        """
        nodes = [*self._nodes, *(helper.make_node("Identity", [value], [name]) for name, value in outputs.items())]
        used = {name for node in nodes for name in node.input} | self._in_loops
        constants = [numpy_helper.from_array(value, name) for name, value in self._constants.items() if name in used]
        weights = [tensor for name, tensor in self._weights.items() if name in used]
        given = [helper.make_tensor_value_info(name, TensorProto.FLOAT, shape) for name, shape in inputs.items()]
        results = [helper.make_tensor_value_info(name, TensorProto.FLOAT, None) for name in outputs]
        graph = helper.make_graph(nodes, "step", given, results, [*constants, *weights])
        model: onnx.ModelProto = helper.make_model(
            graph, opset_imports=[helper.make_opsetid("", self._opset)], ir_version=IR_VERSION, producer_name="fedbus"
        )
        return model
