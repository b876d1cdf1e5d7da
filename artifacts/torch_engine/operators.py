"""Compute ONNX's operators (opset 20) with torch.

``graph.py`` runs a training graph by calling the function in ``OPERATORS`` for each node, with the inputs by position
and the attributes by name. A function has to work under ``torch.func.vmap``. It must not convert a tensor's values to
Python numbers, which fails under vmap and would wait for the GPU. And it must not make a tensor on another device than
that of its inputs.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial, reduce
from math import ceil, prod
from typing import Any

import numpy as np
import torch
from onnx.helper import tensor_dtype_to_np_dtype
from torch import Tensor
from torch.nn import functional as nn

Ints = Sequence[int]
_REDUCTIONS: dict[str, Callable[..., Tensor]] = {
    "ReduceSum": torch.sum,
    "ReduceMean": torch.mean,
    "ReduceMax": torch.amax,
    "ReduceMin": torch.amin,
    "ReduceL2": torch.linalg.vector_norm,
    "ReduceLogSumExp": torch.logsumexp,
}
PLAIN_INPUTS: dict[str, Ints] = {
    **dict.fromkeys(("Reshape", "Expand", "Tile", "Squeeze", "Unsqueeze", "Split", *_REDUCTIONS), (1,)),
    **dict.fromkeys(("CumSum", "Trilu", "TopK"), (1,)),
    "ConstantOfShape": (0,),
    "Range": (0, 1, 2),
    "Slice": (1, 2, 3, 4),
    "Pad": (1, 2, 3),
}
"""Positions of the inputs that an operator takes as Python numbers or lists, such as shapes and axes."""
USUAL_ATTRIBUTES: dict[str, Any] = {
    **dict.fromkeys(("storage_order", "select_last_index", "batch_dims", "training_mode", "exclusive", "reverse"), 0),
    **dict.fromkeys(("stash_type", "saturate", "sorted"), 1),
    "auto_pad": "NOTSET",
}
"""Attributes of which only one value is supported, with that value. They are not passed to the functions."""


def _cast(x: Tensor, *, to: int) -> Tensor:
    kind = torch.from_numpy(np.zeros(0, tensor_dtype_to_np_dtype(to))).dtype
    return x.to(type_on(x.device, kind))


def type_on(device: torch.device, kind: torch.dtype) -> torch.dtype:
    """Return the type that stands for another on a device. Apple's GPUs have no float64."""
    return torch.float32 if kind == torch.float64 and device.type == "mps" else kind


def _reduce(
    function: Callable[..., Tensor], x: Tensor, axes: Ints = (), *, keepdims: int = 1, noop_with_empty_axes: int = 0
) -> Tensor:
    if not x.ndim or (not axes and noop_with_empty_axes):
        return x
    return function(x, dim=tuple(axes or range(x.ndim)), keepdim=bool(keepdims))


def _gemm(
    a: Tensor, b: Tensor, c: Tensor | None = None, *, alpha: float = 1, beta: float = 1,
    transA: int = 0, transB: int = 0,
) -> Tensor:  # fmt: skip
    product = (a.T if transA else a) @ (b.T if transB else b)
    product = product if alpha == 1 else alpha * product
    return product if c is None else torch.add(product, c, alpha=beta)


def _clip(x: Tensor, low: Tensor | None = None, high: Tensor | None = None) -> Tensor:
    return x if low is None and high is None else x.clamp(low, high)


def _reshape(x: Tensor, shape: Ints, *, allowzero: int = 0) -> Tensor:
    if not allowzero:
        # A 0 keeps the size of the input's axis.
        shape = [x.shape[axis] if extent == 0 else extent for axis, extent in enumerate(shape)]
    return x.reshape(shape)


def _split(x: Tensor, sizes: Ints | None = None, *, axis: int = 0, num_outputs: int = 1) -> Any:
    if sizes:
        return x.split(sizes, axis)
    return x.split(ceil(x.shape[axis] / num_outputs), axis)


def _slice(x: Tensor, starts: Ints, ends: Ints, axes: Ints | None = None, steps: Ints | None = None) -> Tensor:
    axes = axes or range(len(starts))
    steps = steps or [1] * len(ends)
    for axis, start, end, step in zip(axes, starts, ends, steps, strict=True):
        if step < 0:
            # torch has no negative steps, so mirror both the axis and the range.
            x = x.flip(axis)
            start = -1 - start
            end = -1 - end
            step = -step
        earlier_axes = [slice(None)] * (axis % x.ndim)
        within_bounds = slice(start, end, step).indices(x.shape[axis])
        x = x[(*earlier_axes, slice(*within_bounds))]
    return x


def _unsqueeze(x: Tensor, axes: Ints | int) -> Tensor:
    listed = np.ravel(axes)
    new_rank = x.ndim + len(listed)
    for axis in sorted((listed % new_rank).tolist()):
        x = x.unsqueeze(axis)
    return x


def _gather(x: Tensor, indices: Tensor, *, axis: int = 0) -> Tensor:
    axis %= x.ndim
    # The indices are flattened, because torch converts a scalar index to a Python number, and so waits for the GPU.
    before: list[Any] = [slice(None)] * axis
    taken = x[(*before, indices.reshape(-1))]
    return taken.reshape((*x.shape[:axis], *indices.shape, *x.shape[axis + 1 :]))


def _coordinates(indices: Tensor) -> tuple[Tensor, ...]:
    """Convert ONNX's indices [..., k] into k flat tensors, one for each indexed axis, as torch takes them."""
    return indices.reshape(-1, indices.shape[-1]).unbind(1)


def _gather_nd(x: Tensor, indices: Tensor) -> Tensor:
    return x[_coordinates(indices)].reshape((*indices.shape[:-1], *x.shape[indices.shape[-1] :]))


def _scatter_nd(x: Tensor, indices: Tensor, updates: Tensor, *, reduction: str = "none") -> Tensor:
    rows = updates.reshape(-1, *x.shape[indices.shape[-1] :])
    return x.index_put(_coordinates(indices), rows, accumulate=reduction == "add")


def _scatter(x: Tensor, indices: Tensor, updates: Tensor, *, axis: int = 0, reduction: str = "none") -> Tensor:
    scatter = torch.scatter_add if reduction == "add" else torch.scatter
    return scatter(x, axis, indices % x.shape[axis], updates)


def _pad(x: Tensor, pads: Ints, value: Any = None, axes: Ints | None = None, *, mode: str = "constant") -> Tensor:
    listed = [axis % x.ndim for axis in axes or range(x.ndim)]
    # ONNX lists the widths before all axes, and then those after them.
    pairs = zip(pads[: len(listed)], pads[len(listed) :], strict=True)
    widths = {axis: pair for axis, pair in zip(listed, pairs, strict=True) if any(pair)}
    if not widths:
        return x
    # torch takes the widths of the last axis first. Modes other than "constant" need widths for all axes after those
    # of batch and channels, even if they are 0.
    first = min(widths) if mode == "constant" else min(2, *widths)
    flat = [width for axis in reversed(range(first, x.ndim)) for width in widths.get(axis, (0, 0))]
    if mode == "constant":
        return nn.pad(x, flat, value=np.ravel(value or 0)[0].item())
    return nn.pad(x, flat, {"edge": "replicate", "wrap": "circular"}.get(mode, mode))


def _padded(x: Tensor, pads: Ints, fill: float) -> tuple[Tensor, Ints]:
    """Return the images, and the padding to pass to torch's convolution or pooling.

    Those can only pad both ends of an axis equally. So unequal ``pads`` are applied here, and the padding left is 0.
    """
    rank = x.ndim - 2
    if pads and pads[:rank] != pads[rank:]:
        return _pad(x, pads, fill, range(2, x.ndim)), [0] * rank
    return x, pads[:rank] or [0] * rank


def _conv(
    transposed: bool, x: Tensor, weight: Tensor, bias: Tensor | None = None, *, group: int = 1, pads: Ints = (),
    strides: Ints = (1,), dilations: Ints = (1,), output_padding: Ints = (0,), kernel_shape: Ints = (),
) -> Tensor:  # fmt: skip
    rank = x.ndim - 2
    if transposed and pads[:rank] != pads[rank:]:
        # The padding of a transposed convolution crops its result, which negative widths do here.
        whole = torch.convolution(x, weight, bias, strides, [0], dilations, True, output_padding, group)
        return _pad(whole, [-width for width in pads], 0, range(2, x.ndim))
    x, padding = _padded(x, pads, 0)
    return torch.convolution(x, weight, bias, strides, padding, dilations, transposed, output_padding, group)


def _max_pool(
    x: Tensor, *, kernel_shape: Ints, strides: Ints = (1,), pads: Ints = (), dilations: Ints = (1,), ceil_mode: int = 0
) -> Any:
    x, padding = _padded(x, pads, -np.inf)
    return getattr(nn, f"max_pool{x.ndim - 2}d")(x, kernel_shape, strides, padding, dilations, bool(ceil_mode))


def _average_pool(
    x: Tensor, *, kernel_shape: Ints, strides: Ints = (1,), pads: Ints = (), ceil_mode: int = 0,
    count_include_pad: int = 0,
) -> Any:  # fmt: skip
    # torch's exporter writes the same padding for both ends, and more at the second one only for ``ceil_mode``.
    pool = getattr(nn, f"avg_pool{x.ndim - 2}d")
    return pool(x, kernel_shape, strides, pads[: x.ndim - 2] or 0, bool(ceil_mode), bool(count_include_pad))


def _along(values: Tensor, x: Tensor, axis: int = 1) -> Tensor:
    """Return a vector in the shape that applies it along an axis of ``x``."""
    return values.reshape(-1, *[1] * (x.ndim - 1 - axis % x.ndim)) if values.ndim else values


def _batch_norm(
    x: Tensor, scale: Tensor, bias: Tensor, mean: Tensor, variance: Tensor, *, epsilon: float = 1e-5,
    momentum: float = 0,
) -> Tensor:  # fmt: skip
    return (x - _along(mean, x)) * _along(scale * (variance + epsilon).rsqrt(), x) + _along(bias, x)


def _instance_norm(x: Tensor, scale: Tensor, bias: Tensor, *, epsilon: float = 1e-5) -> Tensor:
    return nn.layer_norm(x, x.shape[2:], eps=epsilon) * _along(scale, x) + _along(bias, x)


def _layer_norm(x: Tensor, scale: Tensor, bias: Tensor | None = None, *, axis: int = -1, epsilon: float = 1e-5) -> Any:
    return torch.native_layer_norm(x, x.shape[axis:], scale, bias, epsilon)


def _quantize(x: Tensor, scale: Tensor, zero: Tensor, *, axis: int = 1) -> Tensor:
    limits = torch.iinfo(zero.dtype)
    levels = (x / _along(scale, x, axis)).round() + _along(zero, x, axis)
    return levels.clamp(limits.min, limits.max).to(zero.dtype)


def _dequantize(x: Tensor, scale: Tensor, zero: Tensor | None = None, *, axis: int = 1) -> Tensor:
    levels = x.float()
    if zero is not None:
        levels = levels - _along(zero, x, axis)
    return levels * _along(scale, x, axis)


_TORCH_NAMESAKES = "Abs Add Asinh Atan Ceil Cos Erf Exp Floor Greater IsNaN Less Log MatMul Mul Neg Reciprocal Relu"
_TORCH_NAMESAKES += " Round Sigmoid Sign Sin Sqrt Sub Tanh Where"
OPERATORS: dict[str, Callable[..., Any]] = {
    **{name: getattr(torch, name.lower()) for name in _TORCH_NAMESAKES.split()},
    **{name: getattr(torch, f"logical_{name.lower()}") for name in ("And", "Not", "Or", "Xor")},
    **{name: getattr(nn, name.lower()) for name in ("Celu", "Elu", "HardSwish", "Mish", "Selu", "Softplus")},
    **{name: partial(_reduce, function) for name, function in _REDUCTIONS.items()},
    "ArgMax": lambda x, *, axis=0, keepdims=1: x.argmax(axis, bool(keepdims)),
    "ArgMin": lambda x, *, axis=0, keepdims=1: x.argmin(axis, bool(keepdims)),
    "AveragePool": _average_pool,
    "BatchNormalization": _batch_norm,
    "Cast": _cast,
    "CastLike": lambda x, other: x.to(other.dtype),
    "Clip": _clip,
    "Concat": lambda *parts, axis: torch.cat(parts, axis),
    "ConstantOfShape": lambda shape, *, value=0.0: torch.as_tensor(value, device="cpu").reshape(()).expand(shape),
    "Conv": partial(_conv, False),
    "ConvTranspose": partial(_conv, True),
    "CumSum": lambda x, axis: x.cumsum(axis, dtype=x.dtype),
    "DequantizeLinear": _dequantize,
    "Div": lambda a, b: torch.div(a, b, rounding_mode=None if a.is_floating_point() else "trunc"),
    "Einsum": lambda *factors, equation: torch.einsum(equation, *factors),
    "Equal": torch.eq,
    "Expand": lambda x, shape: x.expand(np.broadcast_shapes(tuple(x.shape), tuple(shape))),
    "Flatten": lambda x, *, axis=1: x.reshape(prod(x.shape[:axis]), prod(x.shape[axis:])),
    "Gather": _gather,
    "GatherElements": lambda x, indices, *, axis=0: x.gather(axis, indices % x.shape[axis]),
    "GatherND": _gather_nd,
    "Gelu": nn.gelu,
    "Gemm": _gemm,
    "GlobalAveragePool": lambda x: x.mean(tuple(range(2, x.ndim)), keepdim=True),
    "GreaterOrEqual": torch.ge,
    "HardSigmoid": lambda x, *, alpha=0.2, beta=0.5: (alpha * x + beta).clamp(0, 1),
    "Identity": lambda x: x,
    "InstanceNormalization": _instance_norm,
    "IsInf": lambda x, *, detect_negative=1, detect_positive=1: (
        (x.isneginf() & bool(detect_negative)) | (x.isposinf() & bool(detect_positive))
    ),
    "LayerNormalization": _layer_norm,
    "LeakyRelu": lambda x, *, alpha=0.01: nn.leaky_relu(x, alpha),
    "LessOrEqual": torch.le,
    "LogSoftmax": lambda x, *, axis=-1: x.log_softmax(axis),
    "Max": lambda *values: reduce(torch.maximum, values),
    "MaxPool": _max_pool,
    "Min": lambda *values: reduce(torch.minimum, values),
    "Mod": lambda a, b, *, fmod=0: a.fmod(b) if fmod else a.remainder(b),
    "Pad": _pad,
    "Pow": lambda x, exponent: x.pow(exponent).to(x.dtype),
    "PRelu": lambda x, slope: torch.where(x < 0, slope * x, x),
    "QuantizeLinear": _quantize,
    "Range": partial(torch.arange, device="cpu"),
    "Reshape": _reshape,
    "ScatterElements": _scatter,
    "ScatterND": _scatter_nd,
    "Shape": lambda x, *, start=0, end=None: torch.from_numpy(np.array(x.shape[start:end], np.int64)),
    "Slice": _slice,
    "Softmax": lambda x, *, axis=-1: x.softmax(axis),
    "Split": _split,
    "Squeeze": lambda x, axes=None: x.squeeze() if axes is None else x.squeeze(axes),
    "Tile": torch.tile,
    "TopK": lambda x, count, *, axis=-1, largest=1: tuple(
        part.narrow(axis, 0, count[0]) for part in x.sort(dim=axis, descending=bool(largest), stable=True)
    ),
    "Transpose": lambda x, *, perm=None: x.permute(perm or list(range(x.ndim))[::-1]),
    "Trilu": lambda x, diagonal=0, *, upper=1: x.triu(diagonal) if upper else x.tril(diagonal),
    "Unsqueeze": _unsqueeze,
}
"""The functions by the operator's name. ``graph.py`` adds ``Constant`` and ``Scan``."""
