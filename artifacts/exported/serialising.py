"""Serialise an ONNX model without copying its large weights into it.

onnx copies a whole model whenever it merges, checks or serialises one, which takes seconds for a large model. So the
model only names these weights, and their memory goes straight into the file. In protobuf's wire format, a message is a
sequence of fields in any order, and a nested message or a string of bytes is its tag, its length and its content.
"""

from __future__ import annotations

from typing import Any

import numpy as np
from onnx import GraphProto, ModelProto, TensorProto, helper
from onnx.checker import MAXIMUM_PROTOBUF

from fedbus.artifacts.errors import ModelExportError
from fedbus.artifacts.weights import Weights
from fedbus.data.wording import size_text

Pieces = list[bytes | memoryview]
"""Consecutive parts of a file."""
_IN_MEMORY = "#"
"""Start of the location of external data that are in memory. onnx's checker then looks for no file."""
_WITH_LENGTH = 2
"""Protobuf's wire type of a field that begins with its length."""


def refer_to_weight(tensor: TensorProto) -> None:
    """Let a tensor with external data stand for the weight of its present name, even if it is renamed later."""
    del tensor.external_data[:]
    tensor.external_data.add(key="location", value=_IN_MEMORY + tensor.name)


def serialise(model: Any, weights: Weights) -> Pieces:
    """Return the file of a model, with the weights that its tensors refer to. This takes the model apart.

    Raises:
        ModelExportError: the file would be larger than protobuf allows.
    """
    tensors: Pieces = []
    for tensor in model.graph.initializer:
        tensors += _field(GraphProto.INITIALIZER_FIELD_NUMBER, _serialise_tensor(tensor, weights))
    model.graph.ClearField("initializer")
    graph = _field(ModelProto.GRAPH_FIELD_NUMBER, [model.graph.SerializeToString(), *tensors])
    model.ClearField("graph")
    pieces = [model.SerializeToString(), *graph]
    size = sum(map(len, pieces))
    if size > MAXIMUM_PROTOBUF:
        raise ModelExportError(
            f"the model has {size_text(size)}, which is too large for an ONNX file", hint="use --format safetensors"
        )
    return pieces


def _serialise_tensor(tensor: TensorProto, weights: Weights) -> Pieces:
    if tensor.data_location != TensorProto.EXTERNAL:
        return [tensor.SerializeToString()]
    values = weights[tensor.external_data[0].value.removeprefix(_IN_MEMORY)]
    header = TensorProto(name=tensor.name, dims=values.shape, data_type=helper.np_dtype_to_tensor_dtype(values.dtype))
    content = np.ascontiguousarray(values).data.cast("B")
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
