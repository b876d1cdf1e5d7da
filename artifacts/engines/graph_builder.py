"""Write a new ONNX graph node by node.

Values are passed around by their names, which the builder chooses. Adding the same node or constant again returns the
name of the first one, so callers need not keep track of what exists.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import numpy as np
import onnx
from onnx import NodeProto, TensorProto, helper, numpy_helper

from fedbus.artifacts.engines.static_graph import Array, Node
from fedbus.artifacts.graphs import IR_VERSION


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
        self._constant_names: dict[Any, str] = {}
        """The name of each constant, by its type, shape and bytes."""
        self._output_names: dict[Any, tuple[str, ...]] = {}
        """The outputs of each node, by its operator, inputs and attributes."""
        self._reshaped: dict[str, str] = {}
        """The original of each reshaped value."""
        self._in_loops: set[str] = set()
        """The values that the bodies of loops read. They are used, although no outer node has them as an input."""

    def constant(self, value: Array) -> str:
        """Return the name of a constant."""
        value = np.asarray(value)
        key = (value.dtype.str, value.shape, value.tobytes())
        if key not in self._constant_names:
            name = f"constant_{len(self._constants)}"
            self._constant_names[key] = name
            self._constants[name] = value
        return self._constant_names[key]

    def add(self, kind: str, inputs: Sequence[str], attributes: Mapping[str, Any] | None = None) -> str:
        """Add a node with one output, and return the output's name. `kind` is an ONNX operator, such as "MatMul"."""
        return self.add_all(kind, inputs, attributes, 1)[0]

    def add_all(
        self, kind: str, inputs: Sequence[str], attributes: Mapping[str, Any] | None, outputs: int
    ) -> tuple[str, ...]:
        """Add a node, and return the names of its outputs. `kind` may begin with a domain and a dot."""
        attributes = dict(sorted((attributes or {}).items()))
        key = (kind, tuple(inputs), repr(attributes), outputs)
        if key not in self._output_names:
            first = f"{kind}_{len(self._nodes)}"
            names = (first, *(f"{first}_{index}" for index in range(1, outputs)))
            domain, _, operator = kind.rpartition(".")
            # onnxruntime derives the names of fused nodes from these, and they have to be unique.
            node = helper.make_node(operator, list(inputs), list(names), name=first, domain=domain, **attributes)
            self._nodes.append(node)
            self._output_names[key] = names
        return self._output_names[key]

    def add_loop(self, node: Node, scanned: Sequence[str]) -> tuple[str, ...]:
        """Run a node for each index of the first axis of the inputs `scanned`. Return its stacked outputs."""
        # The body sees one slice of each scanned input. ONNX forbids it to reuse names of the outer graph, so the
        # slices and outputs get new ones. It reads all other inputs directly from the outer graph.
        inner = {name: f"{name}_in_{len(self._nodes)}" for name in (*scanned, *node.output)}
        inputs = [inner.get(name, name) for name in node.input]
        outputs = [inner[name] for name in node.output]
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
        arguments = [helper.make_tensor_value_info(name, TensorProto.FLOAT, shape) for name, shape in inputs.items()]
        results = [helper.make_tensor_value_info(name, TensorProto.FLOAT, None) for name in outputs]
        graph = helper.make_graph(nodes, "step", arguments, results, [*constants, *weights])
        other_domains = sorted({node.domain for node in nodes} - {""})
        opsets = [helper.make_opsetid("", self._opset), *(helper.make_opsetid(domain, 1) for domain in other_domains)]
        model: onnx.ModelProto = helper.make_model(
            graph, opset_imports=opsets, ir_version=IR_VERSION, producer_name="fedbus"
        )
        return model
