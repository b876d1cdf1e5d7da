"""Replace the learning rate in an optimizer model.

The learning rate is a raw float32 initializer of the model's graph. A walk over the protobuf fields finds its four
bytes (encoding: https://protobuf.dev/programming-guides/encoding/; field numbers: onnx.proto, IR version 10). The
browser has no onnx package, so ``browser_client/src/training/learning_rate.ts`` implements the same walk. Shared test
vectors check that both produce the same bytes.
"""

from __future__ import annotations

import math
import struct
from collections.abc import Iterator

from fedbus.artifacts.errors import OptimizerModelError

# Field numbers of ModelProto, GraphProto and TensorProto, and the number of the data type float32.
_MODEL_GRAPH = 7
_GRAPH_INITIALIZER = 5
_TENSOR_DIMS = 1
_TENSOR_TYPE = 2
_TENSOR_NAME = 8
_TENSOR_RAW = 9
_FLOAT = 1
# Wire types of protobuf.
_VARINT = 0
_EIGHT_BYTES = 1
_LENGTH = 2
_FOUR_BYTES = 5
# Maximum bytes of a varint, because each byte stores 7 of at most 64 bits.
_LONGEST_VARINT = 10
_HINT = "rebuild the artifacts"
ByteRange = tuple[int, int]
"""Start and end of a byte range; the end is exclusive."""


def with_learning_rate(optimizer_model: bytes, initializer: str, learning_rate: float) -> bytes:
    """Return the optimizer model with another learning rate. The same arguments always give the same bytes.

    `initializer` is the name of the initializer with the rate, which the manifest contains as
    `optimizer.learning_rate_initializer`. Raises OptimizerModelError when the model cannot be read or has no raw
    float32 [1] initializer of that name, or the rate is not a positive finite float32.
    """
    # Check the rate after rounding it to float32, where a tiny one becomes 0 and a huge one overflows.
    try:
        rate = struct.pack("<f", learning_rate)
    except OverflowError:
        rate = struct.pack("<f", math.inf)
    if not 0 < struct.unpack("<f", rate)[0] < math.inf:
        raise OptimizerModelError(f"the learning rate {learning_rate} is not a positive finite number")
    offset = _find_initializer(optimizer_model, initializer)
    return optimizer_model[:offset] + rate + optimizer_model[offset + 4 :]


def _find_initializer(model: bytes, name: str) -> int:
    """Return the offset of the initializer's four bytes."""
    for model_field, graph_span in _fields(model, (0, len(model))):
        if model_field != _MODEL_GRAPH or isinstance(graph_span, int):
            continue
        for field, span in _fields(model, graph_span):
            if field == _GRAPH_INITIALIZER and not isinstance(span, int):
                offset = _raw_float(model, span, name.encode())
                if offset is not None:
                    return offset
    raise OptimizerModelError(f"the optimizer model has no float32 [1] initializer {name!r}", hint=_HINT)


def _raw_float(model: bytes, tensor: ByteRange, name: bytes) -> int | None:
    """Return the offset of a tensor's raw value if the tensor is a float32 [1] with this name, else None."""
    name_matches = False
    data_type = 0
    dims: list[int] = []
    raw = None
    for field, value in _fields(model, tensor):
        if isinstance(value, int):
            if field == _TENSOR_TYPE:
                data_type = value
            elif field == _TENSOR_DIMS:
                dims.append(value)
        elif field == _TENSOR_NAME:
            name_matches = model[slice(*value)] == name
        elif field == _TENSOR_RAW:
            raw = value
    if not name_matches or data_type != _FLOAT or dims != [1] or raw is None:
        return None
    start, end = raw
    return start if end - start == 4 else None


def _fields(model: bytes, span: ByteRange) -> Iterator[tuple[int, int | ByteRange]]:
    """Yield the field number and value of each field in a protobuf message.

    The value is a number for varints and a span for length-delimited fields. Fixed-size fields are skipped. Raises
    OptimizerModelError when the bytes are not a protobuf message.
    """
    offset, end = span
    while offset < end:
        key, offset = _varint(model, offset, end)
        number = key >> 3
        wire = key & 7
        if wire == _VARINT:
            value, offset = _varint(model, offset, end)
            yield number, value
            continue
        if wire == _LENGTH:
            size, offset = _varint(model, offset, end)
        elif wire in (_EIGHT_BYTES, _FOUR_BYTES):
            size = 8 if wire == _EIGHT_BYTES else 4
        else:
            raise OptimizerModelError("the optimizer model is not an ONNX model", hint=_HINT)
        if size > end - offset:
            raise OptimizerModelError("the optimizer model is not an ONNX model: it is truncated", hint=_HINT)
        if wire == _LENGTH:
            yield number, (offset, offset + size)
        offset += size


def _varint(model: bytes, offset: int, end: int) -> tuple[int, int]:
    """Return the varint at an offset, and the offset after it."""
    value = 0
    for index in range(_LONGEST_VARINT):
        if offset + index >= end:
            break
        byte = model[offset + index]
        value |= (byte & 0x7F) << (7 * index)
        if byte < 0x80:
            return value, offset + index + 1
    raise OptimizerModelError("the optimizer model is not an ONNX model: it has an invalid varint", hint=_HINT)
