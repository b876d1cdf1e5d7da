"""Each operator computes the same for many users at once as for one after the other."""

from __future__ import annotations

import numpy as np
import onnx
import pytest
from numpy.typing import NDArray
from onnx import parser

from fedbus.artifacts.engines.batching import batch_users
from fedbus.artifacts.engines.sessions import InferenceSession
from fedbus.artifacts.engines.static_graph import with_batch_size

USERS = 3
OPERATORS = {
    "broadcasting": "y = Add(a, b)",
    "a shared operand": "y = Mul(a, s)",
    "a choice": "c = Greater(a, s)  y = Where(c, a, b)",
    "a reshape": "n = Constant <value_ints = [-1, 2]> ()  y = Reshape(a, n)",
    "a shape that follows from another": "n = Shape(a)  c = ConstantOfShape(n)  e = Shape(c)  y = Reshape(a, e)",
    "a transposition": "y = Transpose <perm = [2, 0, 1]> (a)",
    "a default transposition": "y = Transpose(a)",
    "a concatenation with a shared value": "y = Concat <axis = -1> (a, s)",
    "an expansion": "n = Constant <value_ints = [5, 2, 3, 4]> ()  y = Expand(b, n)",
    "a slice": "i = Constant <value_ints = [1]> ()  e = Constant <value_ints = [3]> ()  y = Slice(a, i, e, i)",
    "padding": "n = Constant <value_ints = [0, 1, 0, 2, 0, 0]> ()  y = Pad(a, n)",
    "a sum over an axis": "n = Constant <value_ints = [-2]> ()  y = ReduceSum <keepdims = 0> (a, n)",
    "a mean over everything": "y = ReduceMean(a)",
    "a row of a shared table": "i = Cast <to = 7> (w)  y = Gather(s, i)",
    "a row of the users' tables": "i = Cast <to = 7> (w)  y = Gather(a, i)",
    "a fixed row": "i = Constant <value_ints = [1, 0]> ()  y = Gather <axis = 1> (a, i)",
    "a softmax": "y = Softmax <axis = 1> (a)",
    "a layer norm": "y = LayerNormalization(a, v, v)",
    "a layer norm with the users' own scale": "y = LayerNormalization(a, b, b)",
    "a product with shared weights": "t = Transpose <perm = [0, 2, 1]> (s)  y = MatMul(a, t)",
    "a product with the users' weights": "t = Transpose <perm = [0, 2, 1]> (a)  y = MatMul(s, t)",
    "a product with a vector": "y = MatMul(a, b)",
    "Gemm with shared weights": "y = Gemm <transB = 1, alpha = 0.5> (m, r, h)",
    "Gemm with the users' weights": "y = Gemm <transA = 1, beta = 2.0> (m, m, b)",
    "a convolution with shared weights": "y = Conv(p, f)",
    "a convolution with the users' weights": "y = Conv(p, p, w)",
    "shared images and the users' weights": "y = ConvTranspose(q, p)",
    "columns that differ between users": "i = Cast <to = 7> (w)  y = Gather <axis = 1> (a, i)",
    "rows that are added to a table of zeros": """
        c = Cast <to = 7> (w)  n = Constant <value_ints = [2, 1]> ()  i = Reshape(c, n)
        e = Shape(a)  z = ConstantOfShape(e)  y = ScatterND <reduction = "add"> (z, i, a)""",
    "an operator without a rule": "y = Det(m)",
    "an operator without a rule, with two results": "k = Constant <value_ints = [2]> ()  y, i = TopK(a, k)",
    "pooling": "y = MaxPool <kernel_shape = [2, 2], strides = [2, 2]> (p)",
    "a split": "y, z = Split <axis = 1, num_outputs = 2> (a)",
}
"""The users have their own a [2, 3, 4], b [4], m [4, 4], p [2, 3, 4, 4] and w [2] with numbers of rows. The others are
shared."""
SHAPES = {
    "a": (2, 3, 4), "b": (4,), "m": (4, 4), "p": (2, 3, 4, 4), "w": (2,),
    "s": (2, 3, 4), "v": (4,), "r": (5, 4), "h": (5,), "f": (2, 3, 2, 2), "q": (1, 2, 3, 3),
}  # fmt: skip
OWN = ("a", "b", "m", "p", "w")


def model_of(operators: str) -> onnx.ModelProto:
    given = ", ".join(f"float[{','.join(map(str, shape))}] {name}" for name, shape in SHAPES.items())
    text = f'<ir_version: 10, opset_import: ["" : 20]> step ({given}) => (float y) {{ {operators} }}'
    model: onnx.ModelProto = parser.parse_model(text)
    return model


def results(model: onnx.ModelProto, feeds: dict[str, NDArray[np.float32]]) -> NDArray[np.float32]:
    session = InferenceSession(model.SerializeToString())
    names = {given.name for given in session.get_inputs()}
    (result,) = session.run(["y"], {name: value for name, value in feeds.items() if name in names})
    return np.asarray(result)


@pytest.mark.parametrize("operators", OPERATORS.values(), ids=OPERATORS)
def test_an_operator_for_many_users_equals_that_for_each_user(operators: str) -> None:
    random = np.random.default_rng(6)
    feeds = {
        name: random.standard_normal((USERS, *shape) if name in OWN else shape).astype(np.float32)
        for name, shape in SHAPES.items()
    }
    feeds["w"] = np.array([[0, 1], [1, 1], [1, 0]], np.float32)
    model = model_of(operators)
    together = results(batch_users(with_batch_size(model, 1, ["y"]), OWN, ["y"]), feeds)
    for user in range(USERS):
        alone = results(model, {name: value[user] if name in OWN else value for name, value in feeds.items()})
        np.testing.assert_allclose(together[user], alone, rtol=1e-5, atol=1e-6)
