"""Serialise an ONNX model without copying its large weights into it.

onnx copies a whole model whenever it merges, checks or serialises one, which takes seconds for a large model. So the
weights stay beside the model, and their memory goes straight into the file. In protobuf's wire format, a message is a
sequence of fields in any order, and a nested message or a string of bytes is its tag, its length and its content.
"""

from __future__ import annotations

from typing import Any

import numpy as np
from numpy.typing import NDArray
from onnx import GraphProto, ModelProto, TensorProto, helper
from onnx.checker import MAXIMUM_PROTOBUF

from fedbus.artifacts.errors import ModelExportError
from fedbus.artifacts.exported.constants import Constants
from fedbus.data.wording import size_text

Pieces = list[bytes | memoryview]
"""Consecutive parts of a file."""
_WITH_LENGTH = 2
"""Protobuf's wire type of a field that begins with its length."""


def serialise(model: Any, constants: Constants) -> Pieces:
    """Return the file of a model, with the constants as its initializers. This takes the model apart.

    Raises:
        ModelExportError: the file would be larger than protobuf allows.
    """
    tensors: Pieces = []
    for name, values in constants.items():
        tensors += _field(GraphProto.INITIALIZER_FIELD_NUMBER, _serialise_tensor(name, values))
    graph = _field(ModelProto.GRAPH_FIELD_NUMBER, [model.graph.SerializeToString(), *tensors])
    model.ClearField("graph")
    pieces = [model.SerializeToString(), *graph]
    size = sum(map(len, pieces))
    if size > MAXIMUM_PROTOBUF:
        raise ModelExportError(
            f"the model has {size_text(size)}, which is too large for an ONNX file", hint="use --format safetensors"
        )
    return pieces


def _serialise_tensor(name: str, values: NDArray[Any]) -> Pieces:
    header = TensorProto(name=name, dims=values.shape, data_type=helper.np_dtype_to_tensor_dtype(values.dtype))
    content = values.ravel().view(np.uint8).data
    return [header.SerializeToString(), *_field(TensorProto.RAW_DATA_FIELD_NUMBER, [content])]


def _field(number: int, content: Pieces) -> Pieces:
    tag = number << 3 | _WITH_LENGTH
    return [_varint(tag), _varint(sum(map(len, content))), *content]


def _varint(value: int) -> bytes:
    """Encode a number in groups of seven bits, the lowest first. The eighth bit says that another group follows."""
    encoded = bytearray()
    while value >= 0x80:
        encoded.append(value & 0x7F | 0x80)
        value >>= 7
    encoded.append(value)
    return bytes(encoded)
