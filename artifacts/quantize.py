"""Store a model's frozen layers in fewer bytes: with float16 weights, or with matrix products in int8.

This implements `--backbone-dtype`, which shortens the download of clients. It rewrites a finished ONNX graph. New
values are named after the one that they derive from, such as `NAME.scales`, and the functions find them by these names.
"""

from __future__ import annotations

from copy import deepcopy
from pathlib import Path
from typing import Any

import numpy as np
import onnx
from numpy.typing import NDArray
from onnx import TensorProto, numpy_helper
from onnx.helper import make_node

from fedbus.artifacts.graphs import attributes_of, inputs_of, replace_all
from fedbus.artifacts.manifest import ReducedAs

_Arrays = dict[str, NDArray[Any]]

OPSET = 18
"""The oldest version of ONNX's operators in which the new nodes are valid."""
_MAX_BYTE = 255
_ZERO_POINT = 128
"""The largest byte, and the byte that represents zero between positive and negative activations."""
_LEAST_RESULTS = {"Gelu": (-0.17, 32), "Relu": (0.0, 0)}
"""Operators whose results are hardly ever negative: their least result, and the byte that represents zero.

Their zero is a low byte, which leaves more bytes for positive results. Most results are near zero, so a byte has to
represent zero exactly. Otherwise, all of these results would have the same rounding error, which adds up."""
_WEIGHT_LEVELS = (64, 80, 96, 116)
"""Integers to which a column's largest weight may be scaled. A larger one rounds more finely, but more pairs of weights
then exceed `_MAX_PAIR_SUM` and have to shrink."""
_MAX_PAIR_SUM = 128
"""Largest sum of two adjacent weights in a column, if they have the same sign.

x86 CPUs without VNNI add the products of two weights and two activations in 16 bits: 128 * 255 just fits.
"""
_CACHED_VALUES = 1 << 17
"""Number of weights to quantize at once."""
_LARGE_TABLE = 1 << 26
"""Number of values above which a table of embeddings is stored as int8. Those for many languages have 100 million."""
_SMALLEST_SCALE = np.float32(1e-30)
"""It avoids a division by zero for rows and columns of zeros."""
# Constants that all quantized matrix products of a model share.
_SHARED_CONSTANTS: _Arrays = {
    "bytes.one": np.array(1, np.float32),
    "bytes.last_axis": np.array([-1], np.int64),
}


def write_quantized(exact: Path, path: Path, stored: ReducedAs) -> None:
    """Write the float32 model `exact` with smaller weights, which are stored in the model file itself.

    "float16" stores all weights except vectors as float16. onnxruntime converts them back to float32 when it opens a
    session.

    "int8" also quantizes both factors of products with a weight matrix. onnxruntime recognises them by their operators
    DequantizeLinear and multiplies bytes. Each column of the matrix has its own scale. Each row of activations gets its
    scale at runtime, so an example does not depend on the others in its batch. Large tables of embeddings become bytes
    too, with a scale for each row.
    """
    onnx.save(quantized(onnx.load(exact, load_external_data=False), stored, weights_folder=exact.parent), path)


def quantized(
    model: onnx.ModelProto, stored: ReducedAs, *, weights_folder: Path = Path(), weights: _Arrays | None = None
) -> onnx.ModelProto:
    """Change a model in place as `write_quantized` describes, and return it.

    Args:
        weights_folder: has the files of weights to which the model refers.
        weights: the values of those inputs of the model that become constants.
    """
    graph = model.graph
    weights = weights or {}
    constants = {tensor.name: _values_of(tensor, weights_folder) for tensor in graph.initializer} | weights
    replace_all(graph.input, [value for value in graph.input if value.name not in weights])
    nodes = list(graph.node)
    if stored == "int8":
        nodes = _convert_tables(convert_to_int8(nodes, constants), constants)
    used = inputs_of(nodes)
    constants = {name: value for name, value in constants.items() if name in used}
    replace_all(graph.node, [*convert_to_float16(constants), *nodes])
    replace_all(graph.initializer, (numpy_helper.from_array(value, name) for name, value in constants.items()))
    return model


def _values_of(tensor: TensorProto, folder: Path) -> NDArray[Any]:
    """Return the values of a constant, which may be in a file of weights in the folder."""
    # onnx reads the bytes into the tensor. A copy frees them at once, whereas the model would keep all weights twice.
    return numpy_helper.to_array(deepcopy(tensor), str(folder))


def floats_in(constants: _Arrays) -> _Arrays:
    """Return the constants that are float32."""
    return {name: value for name, value in constants.items() if value.dtype == np.float32}


def convert_to_float16(constants: _Arrays) -> list[Any]:
    """Convert constants with several axes to float16. Return nodes that convert them back under their old names."""
    large = [name for name, value in floats_in(constants).items() if value.ndim > 1]
    for name in large:
        # Values outside float16's range become infinite. The build's comparison with float32 then rejects the model.
        with np.errstate(over="ignore"):
            constants[f"{name}.float16"] = constants.pop(name).astype(np.float16)
    return [make_node("Cast", [f"{name}.float16"], [name], to=TensorProto.FLOAT) for name in large]


def convert_to_int8(nodes: list[Any], constants: _Arrays) -> list[Any]:
    """Return the nodes with products by weight matrices in int8. Add the quantized weights to `constants`."""
    matrices = {name: value for name, value in floats_in(constants).items() if value.ndim == 2}
    # The transpose of a weight matrix is a weight matrix too. Its node is dropped below if nothing else reads it.
    all_transposes = [node for node in nodes if node.op_type == "Transpose"]
    transposes = [node for node in all_transposes if node.input[0] in matrices]
    matrices |= {node.output[0]: matrices[node.input[0]].T for node in transposes}
    constants |= _SHARED_CONSTANTS
    makers = {name: node.op_type for node in nodes for name in node.output}
    new_nodes: list[Any] = []
    rounded: set[str] = set()
    for node in nodes:
        if node.op_type not in ("MatMul", "Gemm") or node.input[1] not in matrices:
            new_nodes.append(node)
            continue
        source = node.input[0]
        result = node.output[0]
        if source not in rounded:
            rounded.add(source)
            new_nodes += _quantize_rows(source, makers.get(source, ""), constants)
        # Gemm comes only from torch's linear layers, which set no attribute except transB.
        weights = matrices[node.input[1]]
        if attributes_of(node).get("transB"):
            weights = weights.T
        constants[f"{result}.weights"], constants[f"{result}.scales"] = quantize_columns(weights)
        optional_bias = node.input[2:]
        new_nodes += _int8_matmul(source, result, *optional_bias)
    used = inputs_of(new_nodes)
    unused = {node.output[0] for node in transposes} - used
    return [node for node in new_nodes if node.output[0] not in unused]


def _convert_tables(nodes: list[Any], constants: _Arrays) -> list[Any]:
    """Return the nodes with look-ups in large tables in int8. Add the quantized tables to `constants`."""
    new_nodes: list[Any] = []
    for node in nodes:
        takes_rows = node.op_type == "Gather" and not attributes_of(node).get("axis")
        table = constants.get(node.input[0]) if takes_rows else None
        if table is None or table.dtype != np.float32 or table.ndim != 2 or table.size <= _LARGE_TABLE:
            new_nodes.append(node)
            continue
        name, ids = node.input
        constants[f"{name}.bytes"], scales = quantize_first_axis(table)
        constants[f"{name}.scales"] = scales.ravel()
        new_nodes += _int8_lookup(name, ids, node.output[0])
    return new_nodes


def quantize_first_axis(weights: NDArray[np.float32]) -> tuple[NDArray[np.int8], NDArray[np.float32]]:
    """Return weights as int8, and a scale for each index of their first axis, with as many axes as the weights."""
    largest = np.abs(weights).max(tuple(range(1, weights.ndim)), keepdims=True)
    scales = largest.clip(min=_SMALLEST_SCALE) / np.iinfo(np.int8).max
    return np.rint(weights / scales).astype(np.int8), scales


def _int8_lookup(table: str, ids: str, result: str) -> list[Any]:
    """Return nodes that convert only the chosen rows to float32, so that the table also stays small in memory."""
    rows, levels, scales, column = (f"{result}.{name}" for name in ("rows", "levels", "row_scales", "column"))
    return [
        make_node("Gather", [f"{table}.bytes", ids], [rows]),
        make_node("Cast", [rows], [levels], to=TensorProto.FLOAT),
        make_node("Gather", [f"{table}.scales", ids], [scales]),
        make_node("Unsqueeze", [scales, "bytes.last_axis"], [column]),
        make_node("Mul", [levels, column], [result]),
    ]


def quantize_columns(weights: NDArray[np.float32]) -> tuple[NDArray[np.int8], NDArray[np.float32]]:
    """Return a matrix as int8, and the scale of each column. Each uses the best of the `_WEIGHT_LEVELS`."""
    # Blocks of this size stay in the processor's cache.
    count = max(1, _CACHED_VALUES // len(weights))
    blocks = [_quantize_block(weights.T[start : start + count]) for start in range(0, weights.shape[1], count)]
    return np.concatenate([values for values, _ in blocks]).T, np.concatenate([scales for _, scales in blocks])


def _quantize_block(columns: NDArray[np.float32]) -> tuple[NDArray[np.int8], NDArray[np.float32]]:
    """Quantize columns, given as rows [n, inputs]. For each, keep the scale with the least squared error."""
    columns = np.ascontiguousarray(columns)
    largest = np.maximum(np.abs(columns).max(1), _SMALLEST_SCALE)
    values = np.zeros(columns.shape, np.int8)
    scales = np.ones_like(largest)
    least_error = np.full_like(largest, np.inf)
    for levels in _WEIGHT_LEVELS:
        scale = largest / np.float32(levels)
        scaled = columns / scale[:, None]
        rounded = np.rint(scaled)
        if 2 * levels > _MAX_PAIR_SUM:
            _limit_pairs(rounded)
        # The scaled weights are no longer needed, so their memory takes the rounding errors.
        scaled -= rounded
        error = np.einsum("ij,ij->i", scaled, scaled) * scale**2
        better = error < least_error
        values[better] = rounded[better]
        scales[better] = scale[better]
        least_error[better] = error[better]
    return values, scales


def _limit_pairs(rounded: NDArray[np.float32]) -> None:
    """Shrink adjacent weights [n, inputs] in place if their sum exceeds `_MAX_PAIR_SUM`. Each gives up half."""
    paired = rounded.shape[1] // 2 * 2
    first = rounded[:, 0:paired:2]
    second = rounded[:, 1:paired:2]
    # No single weight exceeds the limit, so the two of such a pair have the same sign.
    is_too_large = np.abs(first + second) > _MAX_PAIR_SUM
    # np.nonzero is much slower with two axes.
    too_large = np.unravel_index(np.flatnonzero(is_too_large), first.shape)
    excess = np.abs(first[too_large] + second[too_large]) - _MAX_PAIR_SUM
    first[too_large] -= np.copysign(np.floor(excess / 2), first[too_large])
    second[too_large] -= np.copysign(np.ceil(excess / 2), second[too_large])


def _quantize_rows(source: str, maker: str, constants: _Arrays) -> list[Any]:
    """Return nodes that divide each row of the activations `source` by a scale of its own, and round it to bytes.

    The nodes compute `SOURCE.rounded` and `SOURCE.scale`, which `_int8_matmul` reads. Their constants are added to
    `constants`. `maker` is the type of the operator that computes the activations, such as "Relu".
    """
    size, largest, step, scale, scaled = (f"{source}.{name}" for name in ("size", "largest", "step", "scale", "scaled"))
    least, zero = _LEAST_RESULTS.get(maker, (None, _ZERO_POINT))
    kind = maker if least is not None else "any"
    # The scale maps a row's largest value to `_MAX_BYTE`. But the byte 0 stands for -zero * scale, and has to reach
    # down to the operator's least result, which gives the scale a lower limit.
    smallest = max(-least / zero, _SMALLEST_SCALE) if least else _SMALLEST_SCALE
    constants |= {
        f"bytes.{kind}.zero": np.array(zero, np.uint8),
        f"bytes.{kind}.step": np.array(1 / (_MAX_BYTE - zero), np.float32),
        f"bytes.{kind}.smallest": np.array(smallest, np.float32),
    }
    if least is None:
        find_largest = [
            make_node("Abs", [source], [size]),
            make_node("ReduceMax", [size, "bytes.last_axis"], [largest]),
        ]
    else:
        find_largest = [make_node("ReduceMax", [source, "bytes.last_axis"], [largest])]
    return [
        *find_largest,
        make_node("Mul", [largest, f"bytes.{kind}.step"], [step]),
        make_node("Max", [step, f"bytes.{kind}.smallest"], [scale]),
        make_node("Div", [source, scale], [scaled]),
        make_node("QuantizeLinear", [scaled, "bytes.one", f"bytes.{kind}.zero"], [f"{source}.bytes"]),
        make_node("DequantizeLinear", [f"{source}.bytes", "bytes.one", f"bytes.{kind}.zero"], [f"{source}.rounded"]),
    ]


def _int8_matmul(source: str, result: str, *bias: str) -> list[Any]:
    """Return nodes that multiply quantized activations by quantized weights. The result is float32 as before."""
    weights, product, whole = (f"{result}.{name}" for name in ("matrix", "product", "whole"))
    return [
        make_node("DequantizeLinear", [f"{result}.weights", f"{result}.scales"], [weights], axis=1),
        make_node("MatMul", [f"{source}.rounded", weights], [product]),
        make_node("Mul", [product, f"{source}.scale"], [whole if bias else result]),
        *(make_node("Add", [whole, name], [result]) for name in bias),
    ]
