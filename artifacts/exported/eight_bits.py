"""Store the weights of an exported model in 8 bits, with the matrix products of an `int8` backbone."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import accumulate
from typing import Any

import numpy as np
from onnx import ModelProto, NodeProto, TensorProto, version_converter
from onnx.helper import make_node

from fedbus.artifacts.exported.constants import Constants
from fedbus.artifacts.graphs import inputs_of, opset_of, replace_all
from fedbus.artifacts.quantize import OPSET, convert_to_float16, convert_to_int8, floats_in, quantize_first_axis

_MINOR_SHARE = 0.05
"""A part with at most this share of all weights keeps more bits. They cost little space, and save accuracy."""


def with_needed_opset(model: ModelProto) -> ModelProto:
    """Return the model with the operators that ``in_eight_bits`` needs. It must still contain its weights."""
    return model if opset_of(model) >= OPSET else version_converter.convert_version(model, OPSET)


def in_eight_bits(model: ModelProto, constants: Constants) -> Constants:
    """Change the nodes of a folded model, and return its new constants."""
    most_minor_values = _MINOR_SHARE * sum(values.size for values in constants.values())
    head = _head(model.graph.node, constants)
    exact = {head: constants[head]} if head and constants[head].size <= most_minor_values else {}
    reduced = {name: values for name, values in constants.items() if name not in exact}

    nodes = convert_to_int8(list(model.graph.node), reduced)
    used = inputs_of(nodes)
    reduced = {name: values for name, values in reduced.items() if name in used}
    large = _without_smallest(_kernels_and_tables(nodes, reduced), reduced, most_minor_values)
    restoring = [node for name in large for node in _store_as_bytes(name, reduced)]
    exact |= {name: reduced.pop(name) for name in _unfit_for_float16(reduced)}
    restoring += convert_to_float16(reduced)
    replace_all(model.graph.node, [*restoring, *nodes])
    return reduced | exact


def _without_smallest(names: Sequence[str], constants: Constants, most_values: float) -> list[str]:
    """Leave out the smallest weights, up to this many values in all. Rounding harms small kernels most."""
    by_size = sorted(names, key=lambda name: constants[name].size)
    totals = accumulate(constants[name].size for name in by_size)
    return [name for name, total in zip(by_size, totals, strict=True) if total > most_values]


def _head(nodes: Sequence[NodeProto], constants: Constants) -> str | None:
    """Return the name of the last weight matrix."""
    factors = [node.input[1] for node in nodes if node.op_type in ("MatMul", "Gemm")]
    return next((name for name in reversed(factors) if name in constants), None)


def _kernels_and_tables(nodes: Sequence[NodeProto], constants: Constants) -> list[str]:
    """Return the names of the weights of convolutions and embeddings."""
    kernels = [node.input[1] for node in nodes if node.op_type == "Conv"]
    tables = [node.input[0] for node in nodes if node.op_type == "Gather"]
    weights = {name for name, values in floats_in(constants).items() if values.ndim > 1}
    return [name for name in dict.fromkeys([*kernels, *tables]) if name in weights]


def _store_as_bytes(name: str, constants: Constants) -> list[Any]:
    """Replace a weight by bytes and scales. Return the nodes that restore it, which onnxruntime runs only once."""
    stored, scales, levels = (f"{name}.{part}" for part in ("bytes", "byte_scales", "levels"))
    constants[stored], constants[scales] = quantize_first_axis(constants.pop(name))
    return [make_node("Cast", [stored], [levels], to=TensorProto.FLOAT), make_node("Mul", [levels, scales], [name])]


def _unfit_for_float16(constants: Constants) -> list[str]:
    """Return the names of the scales, which can be too small for float16, and of constants that are too large."""
    largest = np.finfo(np.float16).max
    too_large = [name for name, values in floats_in(constants).items() if (abs(values) > largest).any()]
    scales = [name for name in constants if name.endswith(".byte_scales")]
    return list(dict.fromkeys([*scales, *too_large]))
