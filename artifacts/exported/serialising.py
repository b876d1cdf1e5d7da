"""Serialise an ONNX model without copying its large weights into it.

onnx copies a whole model whenever it merges, checks or serialises one, which takes seconds for a large model. So the
weights stay beside the model, and their memory goes straight into the file. In protobuf's wire format, a message is a
sequence of fields in any order, and a nested message or a string of bytes is its tag, its length and its content.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import numpy as np
from numpy.typing import NDArray
from onnx import GraphProto, ModelProto, TensorProto, helper
from onnx.checker import MAXIMUM_PROTOBUF

from fedbus.artifacts.errors import ModelExportError
from fedbus.artifacts.exported.constants import Constants
from fedbus.data.wording import size_text

_Pieces = list[bytes | NDArray[Any]]
"""Consecutive parts of a file."""
_WITH_LENGTH = 2
"""Protobuf's wire type of a field that begins with its length."""


def serialise(model: Any, constants: Constants) -> Iterator[bytes | memoryview]:
    """Return the pieces of a model's file, with the constants as its initializers. This takes the model apart.

    Raises:
        ModelExportError: the file would be larger than protobuf allows.
    """
    tensors: _Pieces = []
    for name, values in constants.items():
        tensors += _field(GraphProto.INITIALIZER_FIELD_NUMBER, _serialise_tensor(name, values))
    graph = _field(ModelProto.GRAPH_FIELD_NUMBER, [model.graph.SerializeToString(), *tensors])
    model.ClearField("graph")
    pieces = [model.SerializeToString(), *graph]
    size = _size_of(pieces)
    if size > MAXIMUM_PROTOBUF:
        raise ModelExportError(
            f"the model has {size_text(size)}, which is too large for an ONNX file", hint="use --format safetensors"
        )
    # A transposed weight has to be copied, but only while it is written.
    return (piece if isinstance(piece, bytes) else piece.ravel().view(np.uint8).data for piece in pieces)


def _size_of(pieces: _Pieces) -> int:
    return sum(len(piece) if isinstance(piece, bytes) else piece.nbytes for piece in pieces)


def _serialise_tensor(name: str, values: NDArray[Any]) -> _Pieces:
    header = TensorProto(name=name, dims=values.shape, data_type=helper.np_dtype_to_tensor_dtype(values.dtype))
    return [header.SerializeToString(), *_field(TensorProto.RAW_DATA_FIELD_NUMBER, [values])]


def _field(number: int, content: _Pieces) -> _Pieces:
    tag = number << 3 | _WITH_LENGTH
    return [_varint(tag), _varint(_size_of(content)), *content]


def _varint(value: int) -> bytes:
    """Encode a number in groups of seven bits, the lowest first. The eighth bit says that another group follows."""
    encoded = bytearray()
    while value >= 0x80:
        encoded.append(value & 0x7F | 0x80)
        value >>= 7
    encoded.append(value)
    return bytes(encoded)
