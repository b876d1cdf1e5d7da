"""Run the frozen layers of a Vision Transformer in OpenVINO: products with weights in int8, and the rest in bfloat16.

The weights are those of the artifacts, and each row of activations gets its scale at runtime, as in ``quantize.py``.
The graph is written anew, because OpenVINO runs the artifacts' own graph hardly faster than onnxruntime does.
"""

from __future__ import annotations

import os
import queue
import weakref
from collections.abc import Callable
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import ArrayLike, NDArray

from fedbus.artifacts.engines.sessions import Floats
from fedbus.artifacts.engines.stored_encoder import Linear, Norm, StoredEncoder, StoredLayer
from fedbus.artifacts.engines.thinned import kept_tokens
from fedbus.bus.process.usage_reports import without_openvino_reports

with without_openvino_reports():
    import openvino
    from openvino import opset13 as ops

_TOLERANCE = 0.15
"""Largest relative difference from onnxruntime's features. Rounding to bytes alone causes up to 0.08."""
_STRIP = 64
_MAX_BYTE = 255
_ZERO = 128
_GELU_ZERO = 32
"""The byte that represents zero among activations of both signs, and among the results of GELU."""
_LEAST_GELU = -0.17
_SMALLEST_SCALE = 1e-30
_GELU_LIMIT = 3.7
_GELU_COEFFICIENTS = (-4.8997498e-07, 2.6888838e-05, -6.1750322e-04, 7.8487090e-03, -6.2587761e-02, 3.9647515e-01)
"""Within the limit, the normal distribution function is 1/2 + x p(x²) with this polynomial p, highest power first.

It is the minimax fit that reaches 1 at the limit. GELU is then off by less than 0.0005, a tenth of a byte's step, and
takes a third of the time."""

_Value = Any
"""The result of a node in OpenVINO's graph. Activations are [1, tokens, width]."""


class _Bytes(NamedTuple):
    """Rows of activations as bytes, with the scale of each row, and the byte that represents zero."""

    levels: _Value
    scales: _Value
    zero: int


class OpenvinoEncoder:
    """Computes the features of images one by one, so that they do not depend on each other. It is thread-safe.

    An image has only one thread, because OpenVINO's rounding depends on their number.

    Args:
        callers: the number of threads whose calls can run at the same time. They share the weights. With more than
            one, the encoder does not work in a forked process.
        thinning: the encoder gets one patch in this many.
    """

    def __init__(self, encoder: StoredEncoder, *, callers: int = 1, thinning: int = 1) -> None:
        settings = {
            "NUM_STREAMS": callers,
            "INFERENCE_NUM_THREADS": callers,
            "INFERENCE_PRECISION_HINT": "bf16",
            "ENABLE_HYPER_THREADING": True,
            # Each process would pin its threads to the same first cores.
            "ENABLE_CPU_PINNING": False,
        }
        self._model = openvino.Core().compile_model(_model(encoder, thinning), "CPU", settings)
        self._image_shape = encoder.image_shape
        self._idle: queue.SimpleQueue[Any] = queue.SimpleQueue()
        for _ in range(callers):
            self._idle.put(self._model.create_infer_request())
        _open_encoders.add(self)

    def features(self, inputs: Floats) -> Floats:
        """Return the features float32 [n, features] of images float32 [n, channels, height, width]."""
        request = self._idle.get()
        try:
            return np.concatenate([request.infer(image[None], share_inputs=True)[0] for image in inputs])
        finally:
            self._idle.put(request)

    def check_against(self, reference: Callable[[Floats], Floats]) -> None:
        """Raise RuntimeError, as OpenVINO does, unless another library gives about the same features of an image.

        The graph is precise only if OpenVINO fuses its products, which depends on its version and on the processor.
        """
        image = np.random.default_rng(0).standard_normal((1, *self._image_shape), np.float32)
        expected = reference(image)
        error = np.linalg.norm(self.features(image) - expected) / np.linalg.norm(expected)
        # Written with `not`, so that NaN fails too.
        if not error <= _TOLERANCE:
            raise RuntimeError(f"its features differ by {error:.0%}")


# A forked process lacks OpenVINO's threads, and would wait for them for ever if it freed an encoder. So it keeps all.
_open_encoders = weakref.WeakSet[OpenvinoEncoder]()
_inherited_encoders: list[OpenvinoEncoder] = []
os.register_at_fork(after_in_child=lambda: _inherited_encoders.extend(_open_encoders))


def _model(encoder: StoredEncoder, thinning: int) -> Any:
    image = ops.parameter([1, *encoder.image_shape], np.float32)
    tokens = _embedded(encoder, image, thinning)
    *layers, last = encoder.layers
    for layer in layers:
        tokens = _with_mlp(layer, tokens + _attention(layer, tokens, encoder.heads))
    if encoder.pooling == "class_and_mean":
        tokens = _with_mlp(last, tokens + _attention(last, tokens, encoder.heads))
    else:
        # Only the first token of the last layer is needed.
        change = _attention_of_first(last, tokens, encoder.heads)
        tokens = _with_mlp(last, change if encoder.pooling == "attention" else _first(tokens) + change)
    if encoder.norm is not None:
        tokens = _norm(encoder.norm, tokens)
    if encoder.pooling == "class_and_mean":
        patches = _slice(tokens, 1, len(encoder.positions))
        tokens = ops.concat([_first(tokens), ops.reduce_mean(patches, _integers(1), keep_dims=True)], 1)
    return openvino.Model([_reshaped(tokens, 1, -1)], [image])


def _embedded(encoder: StoredEncoder, image: _Value, thinning: int) -> _Value:
    """Return the tokens of the patches with their positions."""
    width, channels, side, _ = encoder.patches.shape
    rows, columns = (pixels // side for pixels in encoder.image_shape[1:])
    # As in a convolution, pixels that fill no whole patch are left out.
    covered = ops.slice(
        image, _integers(0, 0), _integers(rows * side, columns * side), _integers(1, 1), _integers(2, 3)
    )
    grid = _transposed(_reshaped(covered, channels, rows, side, columns, side), 1, 3, 0, 2, 4)
    weights = ops.constant(encoder.patches.reshape(width, -1))
    tokens = ops.matmul(_reshaped(grid, 1, rows * columns, -1), weights, False, True)
    if encoder.pooling != "attention":
        tokens = ops.concat([_floats(np.zeros(width)), tokens], 1)
    tokens += _floats(encoder.positions)
    if thinning > 1:
        tokens = ops.gather(tokens, _integers(*kept_tokens(rows, columns, thinning)), _integers(1))
    return tokens


def _attention(layer: StoredLayer, tokens: _Value, heads: int) -> _Value:
    width = len(layer.queries.scales)
    # One product for all three takes less time to compile.
    joined = _linear(_joined(layer.queries, layer.keys, layer.values), _bytes(_norm(layer.attention_norm, tokens)))
    parts = ops.split(_reshaped(joined, 1, -1, 3 * heads, width // heads), 2, 3).outputs()
    queries, keys, values = (_transposed(part, 0, 2, 1, 3) for part in parts)
    shares = ops.softmax(ops.matmul(queries, keys, False, True), 3)
    mixed = ops.matmul(shares, values, False, False)
    return _linear(layer.out, _bytes(_reshaped(_transposed(mixed, 0, 2, 1, 3), 1, -1, width)))


def _attention_of_first(layer: StoredLayer, tokens: _Value, heads: int) -> _Value:
    """Return the attention's result for the first token, without the keys and values of all tokens.

    The keys' weights multiply the one query instead, and the values' weights multiply each head's mean of the tokens.
    """
    width = len(layer.queries.scales)

    def by_head(linear: Linear) -> _Value:
        return ops.constant((_by_output(linear.weights) * linear.scales[:, None]).reshape(heads, -1, width))

    normed = _norm(layer.attention_norm, tokens)
    query = _reshaped(_linear(layer.queries, _bytes(_first(normed))), heads, 1, -1)
    # The bias of the keys adds the same to all scores, which the softmax ignores.
    probes = _reshaped(ops.matmul(query, by_head(layer.keys), False, False), 1, heads, width)
    shares = ops.softmax(ops.matmul(probes, normed, False, True), 2)
    means = _reshaped(ops.matmul(shares, normed, False, False), heads, 1, width)
    mixed = _reshaped(ops.matmul(means, by_head(layer.values), False, True), 1, 1, width)
    if layer.values.bias is not None:
        mixed += _floats(layer.values.bias)
    return _linear(layer.out, _bytes(mixed))


def _with_mlp(layer: StoredLayer, tokens: _Value) -> _Value:
    hidden = _gelu(_linear(layer.up, _bytes(_norm(layer.mlp_norm, tokens))))
    return tokens + _linear(layer.down, _bytes_of_gelu(hidden))


def _gelu(values: _Value) -> _Value:
    limited = ops.clamp(values, -_GELU_LIMIT, _GELU_LIMIT)
    squares = limited * limited
    polynomial, *lower = map(_floats, _GELU_COEFFICIENTS)
    for coefficient in lower:
        polynomial = squares * polynomial + coefficient
    return values * (polynomial * limited + _floats(0.5))


def _norm(norm: Norm, rows: _Value) -> _Value:
    standardised = ops.mvn(rows, _integers(-1), True, norm.epsilon, "inside_sqrt")
    return standardised * _floats(norm.weight) + _floats(norm.bias)


def _bytes(rows: _Value) -> _Bytes:
    return _rounded(rows, ops.absolute(rows), _ZERO, _SMALLEST_SCALE)


def _bytes_of_gelu(rows: _Value) -> _Bytes:
    return _rounded(rows, rows, _GELU_ZERO, -_LEAST_GELU / _GELU_ZERO)


def _rounded(rows: _Value, sizes: _Value, zero: int, smallest_scale: float) -> _Bytes:
    """Scale each row so that the largest of its ``sizes`` becomes the largest byte, and round it."""
    largest = ops.reduce_max(sizes, _integers(-1), keep_dims=True)
    scales = ops.maximum(largest * _floats(1 / (_MAX_BYTE - zero)), _floats(smallest_scale))
    ranges = map(_floats, (-zero, _MAX_BYTE - zero, 0, _MAX_BYTE))
    return _Bytes(ops.fake_quantize(rows * (_floats(1) / scales), *ranges, _MAX_BYTE + 1), scales, zero)


def _linear(linear: Linear, rows: _Bytes) -> _Value:
    weights = ops.convert(ops.constant(_by_output(linear.weights)), "f32") * ops.constant(linear.scales[:, None])
    # OpenVINO would turn bytes with a zero in their middle into signed ones, whose products are slower. So the bytes
    # count from 0, and the product's bias takes away what their zeros add.
    of_zeros = rows.zero * linear.weights.sum(0, dtype=np.int32) * linear.scales
    product = (ops.matmul(rows.levels, weights, False, True) + _floats(-of_zeros)) * rows.scales
    return product if linear.bias is None else product + _floats(linear.bias)


def _joined(*linears: Linear) -> Linear:
    """Return one linear layer with the outputs of all."""
    weights, scales, _ = zip(*linears, strict=True)
    biases = [np.zeros_like(linear.scales) if linear.bias is None else linear.bias for linear in linears]
    return Linear(np.hstack(weights), np.hstack(scales), np.hstack(biases))


def _by_output(weights: NDArray[np.int8]) -> NDArray[np.int8]:
    """Transpose weights in strips that stay in the processor's cache. OpenVINO would take half a second longer."""
    transposed = np.empty(weights.shape[::-1], np.int8)
    for start in range(0, len(weights), _STRIP):
        transposed[:, start : start + _STRIP] = weights[start : start + _STRIP].T
    return transposed


def _first(tokens: _Value) -> _Value:
    return _slice(tokens, 0, 1)


def _slice(tokens: _Value, start: int, end: int) -> _Value:
    return ops.slice(tokens, _integers(start), _integers(end), _integers(1), _integers(1))


def _reshaped(values: _Value, *shape: int) -> _Value:
    return ops.reshape(values, _integers(*shape), False)


def _transposed(values: _Value, *order: int) -> _Value:
    return ops.transpose(values, _integers(*order))


def _integers(*values: int) -> _Value:
    return ops.constant(np.array(values, np.int64))


def _floats(values: ArrayLike) -> _Value:
    """Return a constant with the three axes of the activations, which spares OpenVINO to add them."""
    return ops.constant(np.array(values, np.float32, ndmin=3))
