"""Define the ONNX graphs that train a linear head of any size by SGD, without writing its weights in each step.

With the cross-entropy, a step on n examples adds ``changes' @ features`` to the weights, and the sum of the rows of
``changes`` to the bias. Here ``changes`` [n, classes] is the gradient of the outputs times minus the learning rate. An
engine can therefore keep the features and changes of its steps as *pending* rows, and apply them all at the end.
Meanwhile, the outputs for the features x are

    x @ weights' + bias + (x @ pending_features' + 1) @ pending_changes

Apart from rounding, the result is that of the model's own step. Browsers get the same graphs as generated constants.
"""

from __future__ import annotations

MIN_HEAD_CLASSES = 256
"""Fewest classes of a head that is trained in this way. A smaller head is as quick to write as the pending rows."""
MAX_PENDING_ROWS = 128
"""Pending rows above which an engine applies them before its next step, because each row makes a step slower."""

_VERSIONS = '<ir_version: 8, opset_import: ["" : 13]>'
_HEAD = "float[classes, width] weights, float[classes] bias"
_PENDING = "float[rows, width] pending_features, float[rows, classes] pending_changes"
_OUTPUTS = """
    by_class = Gemm <transB = 1> (weights, features)
    by_example = Transpose (by_class)
    similarities = Gemm <transB = 1> (features, pending_features, one)
    offsets = Gemm (similarities, pending_changes, bias)
    outputs = Add (by_example, offsets)
"""
"""The formula above. The weights are the left factor of their product, because onnxruntime copies the right one."""

HEAD_PREDICT = f"""
predict ({_HEAD}, float[n, width] features) => (float[n, classes] outputs) {{
    outputs = Gemm <transB = 1> (features, weights, bias)
}}"""
"""The outputs of a head without pending rows, by the same operator as in the model's own graph."""

HEAD_OUTPUTS = f"""
outputs ({_HEAD}, {_PENDING}, float[n, width] features) => (float[n, classes] outputs) <float one = {{1}}> {{
    {_OUTPUTS}
}}"""
"""The outputs of a head with its pending rows."""

HEAD_STEP = f"""
step ({_HEAD}, {_PENDING}, float[n, width] features, float[n, classes] targets, float learning_rate)
    => (float loss, float[n, classes] changes) <float one = {{1}}, int64[1] of_classes = {{1}}> {{
    {_OUTPUTS}

    total = ReduceSum <keepdims = 0> (targets)
    shares = Div (targets, total)
    logarithms = LogSoftmax (outputs)
    terms = Mul (shares, logarithms)
    likelihood = ReduceSum <keepdims = 0> (terms)
    loss = Neg (likelihood)

    probabilities = Exp (logarithms)
    share_of_example = ReduceSum (shares, of_classes)
    predicted = Mul (probabilities, share_of_example)
    errors = Sub (shares, predicted)
    changes = Mul (errors, learning_rate)
}}"""
"""The loss and the changes of a step. An example weighs as much as the sum of its targets."""

HEAD_APPLY = f"""
apply ({_HEAD}, {_PENDING}) => (float[count] parameters) <int64[1] of_rows = {{0}}, int64[1] flat = {{-1}}> {{
    new_weights = Gemm <transA = 1> (pending_changes, pending_features, weights)
    flat_weights = Reshape (new_weights, flat)
    bias_change = ReduceSum <keepdims = 0> (pending_changes, of_rows)
    new_bias = Add (bias, bias_change)
    parameters = Concat <axis = 0> (flat_weights, new_bias)
}}"""
"""The trainable parameters after the pending steps."""


def serialized(graph: str) -> bytes:
    """Return the ONNX file for one of this module's graphs."""
    # Imported here, because onnx loads slowly.
    from onnx.parser import parse_model

    content: bytes = parse_model(_VERSIONS + graph).SerializeToString()
    return content
