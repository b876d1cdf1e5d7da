"""Replace the learning rate in an optimizer model, where it is a raw float32 initializer of the graph.

``browser_client/src/training/learning_rate.ts`` does the same without the package onnx. Shared test vectors check that
both produce the same bytes.
"""

from __future__ import annotations

import numpy as np
from google.protobuf.message import DecodeError
from onnx import TensorProto, load_model_from_string

from fedbus.artifacts.errors import OptimizerModelError

_HINT = "rebuild the artifacts"


def with_learning_rate(optimizer_model: bytes, initializer: str, learning_rate: float) -> bytes:
    """Return the optimizer model with another learning rate. Only the rate's four bytes change.

    `initializer` is the name of the initializer with the rate, which the manifest contains as
    `optimizer.learning_rate_initializer`. Raises OptimizerModelError when the model cannot be read or has no raw
    float32 [1] initializer of that name, or the rate is not a positive finite float32.
    """
    # Check the rate after rounding it to float32, where a tiny one becomes 0 and a huge one overflows.
    with np.errstate(over="ignore"):
        rate = np.array(learning_rate, "<f4")
    if not 0 < rate < np.inf:
        raise OptimizerModelError(f"the learning rate {learning_rate} is not a positive finite number")
    try:
        model = load_model_from_string(optimizer_model)
    except DecodeError:
        raise OptimizerModelError("the optimizer model is not an ONNX model", hint=_HINT) from None
    for tensor in model.graph.initializer:
        is_one_float = tensor.data_type == TensorProto.FLOAT and tensor.dims == [1] and len(tensor.raw_data) == 4
        before = tensor.SerializeToString()
        if tensor.name == initializer and is_one_float and before in optimizer_model:
            tensor.raw_data = rate.tobytes()
            return optimizer_model.replace(before, tensor.SerializeToString())
    raise OptimizerModelError(f"the optimizer model has no float32 [1] initializer {initializer!r}", hint=_HINT)
