"""Keep a graph's constants as arrays beside it, and compute in advance what follows from them alone.

In the artifacts, a weight reaches its layer through nodes that cut it from the flat parameters, or transpose it.
Quantisers only recognise a weight that is a direct input of its layer.
"""

from __future__ import annotations

from typing import Any

import numpy as np
from numpy.typing import NDArray
from onnx import GraphProto, ModelProto, NodeProto, TensorProto, numpy_helper
from onnx.reference import ReferenceEvaluator

from fedbus.artifacts.graphs import inputs_of, opset_of, replace_all
from fedbus.artifacts.weights import Weights

Constants = dict[str, NDArray[Any]]
"""The values of a graph's initializers by name."""
_IN_MEMORY = "#"
"""Start of the location of external data that are in memory. onnx's checker then looks for no file."""
_REARRANGING = {"Constant", "Identity", "Reshape", "Slice", "Split", "Squeeze", "Transpose", "Unsqueeze"}
"""Operators that only move values, so that computing them in advance changes no bit of the result."""


def refer_to_weight(tensor: TensorProto) -> None:
    """Let a tensor with external data stand for the weight of its present name, even if it is renamed later."""
    del tensor.external_data[:]
    tensor.external_data.add(key="location", value=_IN_MEMORY + tensor.name)


def take_constants(graph: GraphProto, weights: Weights) -> Constants:
    """Remove the initializers from a graph, and return their values. Those of ``refer_to_weight`` are not copied."""

    def values_of(tensor: TensorProto) -> NDArray[Any]:
        if tensor.data_location == TensorProto.EXTERNAL:
            return weights[tensor.external_data[0].value.removeprefix(_IN_MEMORY)]
        return numpy_helper.to_array(tensor)

    constants = {tensor.name: values_of(tensor) for tensor in graph.initializer}
    graph.ClearField("initializer")
    return constants


def folded(model: ModelProto, constants: Constants) -> Constants:
    """Remove the nodes that only rearrange constants, and return the constants that the other nodes read."""
    known = dict(constants)
    kept = []
    for node in model.graph.node:
        # An optional input that is left out has an empty name.
        reads_only_constants = known.keys() >= set(node.input) - {""}
        if node.op_type in _REARRANGING and reads_only_constants:
            known |= _results(node, known, opset_of(model))
        else:
            kept.append(node)
    replace_all(model.graph.node, kept)
    used = inputs_of(kept)
    return {name: values for name, values in known.items() if name in used}


def _results(node: NodeProto, known: Constants, opset: int) -> Constants:
    inputs = {name: known[name] for name in node.input if name}
    results: Any = ReferenceEvaluator(node, opsets={"": opset}).run(None, inputs)
    return dict(zip(node.output, map(np.asarray, results), strict=True))
