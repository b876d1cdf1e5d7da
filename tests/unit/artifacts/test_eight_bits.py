"""Folding the constants of an exported graph, and storing them in fewer bits, keeps what it computes."""

from __future__ import annotations

from collections import Counter

import numpy as np
from onnx import ModelProto, TensorProto, helper, numpy_helper
from onnx.helper import make_node
from onnxruntime import InferenceSession

from fedbus.artifacts.exported.constants import Constants, folded, refer_to_weight, take_constants
from fedbus.artifacts.exported.eight_bits import in_eight_bits
from fedbus.artifacts.graphs import IR_VERSION, needed_nodes, rename_values


def _model(*nodes: object, input_type: int = TensorProto.FLOAT) -> ModelProto:
    x, y = (helper.make_tensor_value_info(*value, None) for value in (("x", input_type), ("y", TensorProto.FLOAT)))
    graph = helper.make_graph(nodes, "test", [x], [y])
    return helper.make_model(graph, opset_imports=[helper.make_opsetid("", 18)], ir_version=IR_VERSION)


def _run(model: ModelProto, constants: Constants, x: np.ndarray) -> np.ndarray:
    model.graph.initializer.extend(numpy_helper.from_array(values, name) for name, values in constants.items())
    return InferenceSession(model.SerializeToString(), providers=["CPUExecutionProvider"]).run(None, {"x": x})[0]


def test_only_nodes_that_rearrange_constants_are_folded_and_a_renamed_weight_keeps_its_values() -> None:
    model = _model(
        make_node("Reshape", ["flat", "shape"], ["rows"]),
        make_node("Transpose", ["rows"], ["matrix"]),
        make_node("Neg", ["matrix"], ["negated"]),
        make_node("Transpose", ["x"], ["turned"]),
        make_node("MatMul", ["turned", "negated"], ["y"]),
    )
    weight = TensorProto(name="flat", data_location=TensorProto.EXTERNAL)
    refer_to_weight(weight)
    model.graph.initializer.extend([weight, numpy_helper.from_array(np.array([2, 3]), "shape")])
    rename_values(model.graph, {"flat": "renamed", "matrix": "weights"})
    assert [node.op_type for node in needed_nodes(model.graph.node, ["negated"])] == ["Reshape", "Transpose", "Neg"]

    constants = folded(model, take_constants(model.graph, {"flat": np.arange(6, dtype=np.float32)}))
    assert ([node.op_type for node in model.graph.node], [*constants]) == (["Neg", "Transpose", "MatMul"], ["weights"])
    assert _run(model, constants, np.array([[1], [10], [100]], np.float32)).tolist() == [[-210, -543]]


def test_large_weights_become_bytes_and_the_head_and_extreme_constants_stay_exact() -> None:
    generator = np.random.default_rng(0)
    shapes = {"table": (40, 16), "small": (3, 16), "hidden": (24, 16), "bias": (24,), "head": (24, 2)}
    weights = {name: generator.normal(size=shape).astype(np.float32) for name, shape in shapes.items()}
    # The scale of this row is too small for float16, and the mask too large.
    weights["table"][39] *= 1e-7
    weights["mask"] = np.array([[0, -1e9]], np.float32)
    model = _model(
        make_node("Gather", ["table", "x"], ["words"]),
        make_node("Gather", ["small", "x"], ["places"]),
        make_node("Add", ["words", "places"], ["sum"]),
        make_node("Gemm", ["sum", "hidden", "bias"], ["linear"], transB=1),
        make_node("Relu", ["linear"], ["active"]),
        make_node("MatMul", ["active", "head"], ["logits"]),
        make_node("Add", ["logits", "mask"], ["y"]),
        input_type=TensorProto.INT64,
    )
    constants = in_eight_bits(model, dict(weights))
    by_type = Counter[str]()
    for values in constants.values():
        by_type[values.dtype.name] += values.size
    assert (by_type["int8"], by_type["float16"]) == (40 * 16 + 24 * 16, 3 * 16)
    assert {name for name in weights if constants.get(name) is weights[name]} == {"bias", "head", "mask"}

    x = np.array([2, 0, 1])
    table, small, hidden, bias, head, mask = weights.values()
    expected = np.maximum((table[x] + small[x]) @ hidden.T + bias, 0) @ head + mask
    np.testing.assert_allclose(_run(model, constants, x), expected, atol=0.5, rtol=1e-6)
