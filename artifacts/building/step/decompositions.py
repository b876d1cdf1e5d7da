"""Decompose torch operators, mostly gradients, into operators that ONNX has.

The gradients of convolutions and of pooling extract windows from the images, and multiply matrices. `winograd.py` has a
faster way for the most common convolutions.

torch's tracer calls each function in place of the operator that the table at the end names, with the same arguments. A
function returns `NotImplemented` to leave the operator as it is. In the `_backward` functions, `gradient` is that of
the operator's result, and `positions` counts its windows per axis.

`images` and `gradient` are [batch, channels, *spatial axes], and a convolution's `weight` is [output channels, input
channels / groups, *spatial axes]. So the spatial axes begin at index 2.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from functools import cache
from math import prod
from typing import Any

import torch
from torch import Tensor
from torch.nn.functional import pad

from fedbus.artifacts.building.step import winograd
from fedbus.artifacts.building.step.windows import extract_windows
from fedbus.artifacts.building.torch_internals import core_aten_decompositions, get_decompositions

aten = torch.ops.aten
_Extents = Sequence[int]
_MOST_PIXELS_IN_TURN = 4
"""Largest pooling window whose pixels are visited in turn. Each pixel adds several operators to the graph."""
_FEWEST_CHANNELS_IN_TURN = 16
"""Fewest channels for that. A pixel's channels are copied together, and shorter blocks are slow to copy."""


def convolution_backward(
    gradient: Tensor,
    images: Tensor,
    weight: Tensor,
    bias_sizes: _Extents | None,
    stride: _Extents,
    padding: _Extents,
    dilation: _Extents,
    transposed: bool,
    output_padding: _Extents,
    groups: int,
    output_mask: Sequence[bool],
) -> tuple[Tensor | None, Tensor | None, Tensor | None]:
    """Replace ``aten.convolution_backward``: return the gradients of input, weight and bias that `output_mask` selects.

    The gradient of a convolution's input is a transposed convolution, and vice versa. The gradient of the weight is the
    product of the input windows with the gradient of the results that the kernel computed from them.
    """
    images_gradient = weight_gradient = bias_gradient = None
    stride, padding, dilation = (_per_axis(values, weight.ndim - 2) for values in (stride, padding, dilation))
    needs_images, needs_weight, needs_bias = output_mask
    is_plain = not transposed and {*stride, *dilation, groups} == {1}
    if is_plain and winograd.saves_time(images, weight):
        of_images, of_weight, of_bias = winograd.gradients(gradient, images, weight, padding)
        images_gradient = of_images if needs_images else None
        weight_gradient = of_weight if needs_weight else None
        bias_gradient = of_bias if needs_bias else None
    else:
        if needs_images and transposed:
            # This is an ordinary convolution: no bias (None), not transposed (False), and no output padding ([0]).
            images_gradient = aten.convolution(gradient, weight, None, stride, padding, dilation, False, [0], groups)
        elif needs_images:
            images_gradient = _input_gradient(gradient, weight, images.shape[2:], stride, padding, dilation, groups)
        if needs_weight:
            inputs, results = (gradient, images) if transposed else (images, gradient)
            weight_gradient = _weight_gradient(inputs, results, weight.shape, stride, padding, dilation, groups)
        if needs_bias:
            bias_gradient = gradient.sum([0, *range(2, gradient.ndim)])
    return images_gradient, weight_gradient, bias_gradient


def _weight_gradient(
    inputs: Tensor,
    results: Tensor,
    shape: _Extents,
    stride: _Extents,
    padding: _Extents,
    dilation: _Extents,
    groups: int,
) -> Tensor:
    """Return the gradient of a kernel with `shape` [output channels, input channels / groups, ...].

    `inputs` are the images, and `results` is the gradient of the convolution's output. For a transposed convolution, it
    is the other way round.
    """
    # With the batch as last axis, extracting windows copies longer contiguous blocks, which is faster.
    # The result is [input channels, values of a window, windows, batch].
    patches = extract_windows(inputs.movedim(0, -1), shape[2:], stride, padding, dilation, results.shape[2:])
    patches = patches.reshape(groups, prod(shape[1:]), -1)
    rows = results.movedim(0, -1).reshape(groups, shape[0] // groups, -1)
    # Transposing the rows is cheaper than transposing the patches, which are larger.
    return torch.bmm(patches, rows.transpose(1, 2)).transpose(1, 2).reshape(shape)


def _input_gradient(
    gradient: Tensor,
    weight: Tensor,
    extents: _Extents,
    stride: _Extents,
    padding: _Extents,
    dilation: _Extents,
    groups: int = 1,
) -> Tensor:
    """Return the gradient of a convolution's input images, whose height and width are `extents`."""
    # With a stride, the last pixels may lie behind the last window. The transposed convolution has to add them.
    missing = []
    for axis, extent in enumerate(extents):
        last_start = (gradient.shape[2 + axis] - 1) * stride[axis]
        window = dilation[axis] * (weight.shape[2 + axis] - 1) + 1
        covered = last_start + window - 2 * padding[axis]
        missing.append(extent - covered)
    output_padding = [max(0, difference) for difference in missing]
    # None is the bias, and True makes the convolution transposed.
    images = aten.convolution(gradient, weight, None, stride, padding, dilation, True, output_padding, groups)
    for axis, (extent, difference) in enumerate(zip(extents, missing, strict=True), 2):
        # The windows of a pooling operator may extend beyond the image. Crop the gradient to the image.
        if difference < 0:
            images = images.narrow(axis, 0, extent)
    result: Tensor = images
    return result


def _per_axis(values: _Extents, rank: int) -> list[int]:
    """Return one number for each axis. torch accepts a single number for all axes."""
    return list(values) * rank if len(values) == 1 else list(values)


def max_pool_backward(
    gradient: Tensor,
    images: Tensor,
    kernel: _Extents,
    stride: _Extents,
    padding: _Extents,
    dilation: _Extents,
    ceil_mode: bool,
    indices: Tensor,
) -> Tensor:
    """Replace ``aten.max_pool2d_with_indices_backward``. The first of several equal maxima gets the gradient."""
    kernel, padding, dilation = (_per_axis(values, rank=2) for values in (kernel, padding, dilation))
    # In torch, an empty stride means that of the kernel's size.
    stride = _per_axis(stride or kernel, rank=2)
    size = math.prod(kernel)
    positions = gradient.shape[-2:]
    windows_touch = stride == kernel and padding == [0, 0] and dilation == [1, 1]
    if windows_touch and images.shape[-2:] == _tiled_extents(positions, kernel):
        if size <= _MOST_PIXELS_IN_TURN and images.ndim == 4 and images.shape[1] >= _FEWEST_CHANNELS_IN_TURN:
            return _max_in_turn_backward(gradient, images, kernel)
        return _max_of_tiles_backward(gradient, images, kernel)
    # Find the maximum of each window again, and give it the window's gradient. A plane is one channel of one image, and
    # `windows` is [values of a window, windows, planes].
    planes = images.reshape(1, -1, *images.shape[-2:]).movedim(1, -1)
    (windows,) = extract_windows(planes, kernel, stride, padding, dilation, positions, pad_value=-math.inf)
    numbers = torch.arange(size).reshape(size, 1, 1)
    is_largest = (windows.argmax(0) == numbers).to(gradient.dtype)
    in_windows = is_largest * gradient.reshape(-1, math.prod(positions)).T
    # Make it [planes, values of a window, *positions], like the gradient of a convolution with `size` output channels.
    in_windows = in_windows.permute(2, 0, 1).reshape(-1, size, *positions)
    # A kernel that moves each value of a window to its position in the image.
    scatter = torch.eye(size).reshape(size, 1, *kernel)
    return _input_gradient(in_windows, scatter, images.shape[-2:], stride, padding, dilation).reshape(images.shape)


def _adaptive_max_pool_backward(gradient: Tensor, images: Tensor, indices: Tensor) -> Any:
    """Replace ``aten.adaptive_max_pool2d_backward`` if the windows tile the image, as a single window does."""
    extents = images.shape[-2:]
    positions = gradient.shape[-2:]
    if any(extent % count for extent, count in zip(extents, positions, strict=True)):
        return NotImplemented
    kernel = [extent // count for extent, count in zip(extents, positions, strict=True)]
    return _max_of_tiles_backward(gradient, images, kernel)


def _max_in_turn_backward(gradient: Tensor, images: Tensor, kernel: _Extents) -> Tensor:
    """Compute the gradient for small windows that tile the image, with few passes through memory.

    Each pixel of a window in turn takes what is left of the window's gradient, if that pixel is a maximum.
    """

    def by_pixel(values: Tensor) -> Tensor:
        """Return [pixels, batch * channels]."""
        return values.reshape(-1, values.shape[2:].numel()).T

    down, across = kernel
    rows, columns = gradient.shape[2:]
    numbers = torch.arange(images.shape[2:].numel())
    # `positions` is [pixels of a window, windows], with the number of each pixel in the image.
    positions = numbers.reshape(rows, down, columns, across).permute(1, 3, 0, 2).reshape(down * across, -1)
    pixels = by_pixel(images)
    largest = by_pixel(aten.max_pool2d_with_indices(images, kernel, kernel)[0])
    left = by_pixel(gradient)
    shares = []
    for turn in range(down * across - 1):
        is_largest = pixels.index_select(0, positions[turn]) == largest
        shares.append(left * is_largest.to(gradient.dtype))
        left = left - shares[-1]
    image_order = numbers.reshape(down, across, rows, columns).permute(2, 0, 3, 1).flatten()
    return torch.cat([*shares, left]).index_select(0, image_order).T.reshape(images.shape)


def _max_of_tiles_backward(gradient: Tensor, images: Tensor, kernel: _Extents) -> Tensor:
    """Compute the gradient for windows that tile the image, without copying values into windows and back."""
    down, across = kernel
    # Each of the `rows` below is one band of an image, `down` pixels high, in which `count` windows lie side by side.
    count = gradient.shape[-1]
    # Multiplying by this matrix repeats the value of each window for all its pixels. Runtimes do this faster than
    # copying or comparing single values.
    repeat = torch.eye(count).repeat_interleave(across, 1).tile(1, down)

    def pooled(values: Tensor) -> Tensor:
        largest: Tensor = aten.max_pool2d_with_indices(values.reshape(images.shape), kernel, kernel)[0]
        return largest

    def over_tiles(values: Tensor) -> Tensor:
        return values.reshape(-1, count) @ repeat

    rows = images.reshape(-1, down * count * across)
    # Number the pixels of a window in descending order. The first maximum then has the highest number of all maxima.
    numbers = torch.arange(down * across, 0, -1.0).reshape(down, across).tile(1, count).reshape(-1)
    # `maxima` has these numbers at each window's maxima, and 0 elsewhere. Pooling it again singles out the first one.
    maxima = (rows == over_tiles(pooled(rows))).to(gradient.dtype) * numbers
    first = (maxima == over_tiles(pooled(maxima))).to(gradient.dtype)
    return (first * over_tiles(gradient)).reshape(images.shape)


def average_pool_backward(
    gradient: Tensor,
    images: Tensor,
    kernel: _Extents,
    stride: _Extents,
    padding: _Extents,
    ceil_mode: bool,
    count_include_pad: bool,
    divisor_override: int | None,
) -> Tensor:
    """Replace ``aten.avg_pool2d_backward``. All values of a window get the same gradient."""
    kernel = _per_axis(kernel, rank=2)
    padding = _per_axis(padding, rank=2)
    stride = _per_axis(stride or kernel, rank=2)
    positions = gradient.shape[-2:]
    if divisor_override:
        gradient = gradient / divisor_override
    else:
        # Divide by the height of each window, and then by its width. Windows at the border can be smaller.
        for axis in (0, 1):
            counted = padding[axis] if count_include_pad else 0
            sizes = _window_sizes(
                positions[axis], kernel[axis], stride[axis], padding[axis], images.shape[axis - 2], counted
            )
            shape = (-1, 1) if axis == 0 else (-1,)
            gradient = gradient / sizes.reshape(shape)
    planes = gradient.reshape(-1, 1, *positions)
    # A kernel of ones spreads each window's gradient over its pixels.
    repeat = torch.ones(1, 1, *kernel)
    return _input_gradient(planes, repeat, images.shape[-2:], stride, padding, dilation=(1, 1)).reshape(images.shape)


def _tiled_extents(positions: _Extents, kernel: _Extents) -> tuple[int, ...]:
    """Return the height and width that this many windows cover if they lie side by side."""
    return tuple(count * size for count, size in zip(positions, kernel, strict=True))


def _window_sizes(count: int, size: int, step: int, edge: int, extent: int, counted: int) -> Tensor:
    """Return the number of values in each window along an axis, including `counted` padding values at each end.

    The `count` windows of `size` values begin `step` values apart. The first begins `edge` values before the image,
    whose size along the axis is `extent`.
    """
    starts = torch.arange(count) * step - edge
    return (starts + size).clamp(max=extent + counted) - starts.clamp(min=-counted)


def _adaptive_average_pool(images: Tensor, positions: _Extents) -> Tensor:
    """Replace ``aten._adaptive_avg_pool2d`` by a matrix product for each axis."""
    down, across = (_mean_matrix(extent, count) for extent, count in zip(images.shape[-2:], positions, strict=True))
    return down @ (images @ across.T)


def _adaptive_average_pool_backward(gradient: Tensor, images: Tensor) -> Tensor:
    """Replace ``aten._adaptive_avg_pool2d_backward`` by a matrix product for each axis."""
    extents = zip(images.shape[-2:], gradient.shape[-2:], strict=True)
    down, across = (_mean_matrix(extent, count) for extent, count in extents)
    return down.T @ (gradient @ across)


def _mean_matrix(extent: int, count: int) -> Tensor:
    """Return the weight of each value in each mean along an axis, float32 [count, extent]."""
    window = torch.arange(count).unsqueeze(1)
    value = torch.arange(extent)
    # As in torch, the start of a window is rounded down and its end up, so adjacent windows can overlap.
    start = window * extent // count
    end = ((window + 1) * extent + count - 1) // count
    return ((start <= value) & (value < end)) / (end - start)


def _threshold_backward(gradient: Tensor, images: Tensor, threshold: float) -> Tensor:
    """Return the gradient of a ReLU as a product, which is several times faster than the operator ``Where``."""
    return gradient * (images > threshold).to(gradient.dtype)


def _hardtanh_backward(gradient: Tensor, images: Tensor, low: float, high: float) -> Tensor:
    return gradient * ((images > low) & (images < high)).to(gradient.dtype)


def _normal_cdf(values: Tensor) -> Tensor:
    """Return the cumulative distribution function of the standard normal distribution."""
    return 0.5 * (values * math.sqrt(0.5)).erf() + 0.5


def _gelu(values: Tensor, approximate: str = "none") -> Any:
    """Return x * cdf(x). The gradient needs the same cdf, so the graph can compute it once for both."""
    return values * _normal_cdf(values) if approximate == "none" else NotImplemented


def _gelu_backward(gradient: Tensor, values: Tensor, approximate: str = "none") -> Any:
    """Multiply the gradient by cdf(x) + x * density(x), the derivative of `_gelu`."""
    if approximate != "none":
        return _TORCH_DECOMPOSITIONS[aten.gelu_backward.default](gradient, values, approximate=approximate)
    scaled = values * math.sqrt(0.5)
    density = (-0.5 * math.log(2 * math.pi) - scaled * scaled).exp()
    return gradient * (_normal_cdf(values) + values * density)


def _layer_norm_backward(
    gradient: Tensor,
    values: Tensor,
    extents: Sequence[int],
    mean: Tensor,
    inverse_deviation: Tensor,
    weight: Tensor | None,
    bias: Tensor | None,
    output_mask: Sequence[bool],
) -> tuple[Tensor | None, Tensor | None, Tensor | None]:
    """Return the gradients of input, weight and bias, with as few passes over the activations as possible."""
    axes = list(range(-len(extents), 0))
    centred = values - mean
    values_gradient = weight_gradient = bias_gradient = None
    needs_values, needs_weight, needs_bias = output_mask
    if needs_values:
        # With g = gradient * weight and the normalised input n, this is (g - mean(g) - n * mean(g * n)) / deviation.
        scaled = gradient if weight is None else gradient * weight
        slope = (scaled * centred).mean(axes, keepdim=True) * inverse_deviation * inverse_deviation
        values_gradient = (scaled - scaled.mean(axes, keepdim=True) - centred * slope) * inverse_deviation
    if needs_weight:
        weight_gradient = (gradient * (centred * inverse_deviation)).reshape(-1, *extents).sum(0)
    if needs_bias:
        bias_gradient = gradient.reshape(-1, *extents).sum(0)
    return values_gradient, weight_gradient, bias_gradient


def _variance_and_mean(
    values: Tensor, axes: Sequence[int] | None = None, *, correction: float = 1, keepdim: bool = False
) -> Any:
    if not axes:
        return NotImplemented
    mean = values.mean(list(axes), keepdim=True)
    centred = values - mean
    count = math.prod(values.shape[axis] for axis in axes)
    variance = (centred * centred).sum(list(axes), keepdim=keepdim) / (count - correction)
    return variance, mean if keepdim else mean.reshape(variance.shape)


def _squeeze(values: Tensor, axes: Sequence[int]) -> Tensor:
    axes = [axis % values.ndim for axis in axes]
    squeezed = {axis for axis in axes if values.shape[axis] == 1}
    return values.reshape([extent for axis, extent in enumerate(values.shape) if axis not in squeezed])


def _slice_backward(gradient: Tensor, extents: Sequence[int], axis: int, start: int, end: int, step: int) -> Any:
    extent = extents[axis]
    # An extent that is no int is the symbolic batch size.
    if step != 1 or not isinstance(extent, int):
        return _TORCH_DECOMPOSITIONS[aten.slice_backward.default](gradient, extents, axis, start, end, step)
    # Pad the gradient with zeros. torch's own decomposition is a scatter, which copies single values.
    if start < 0:
        start %= extent
    before = min(start, extent)
    after = extent - before - gradient.shape[axis]
    # `pad` takes the widths of the last axis first.
    later_axes = len(extents) - axis % len(extents) - 1
    return pad(gradient, [0, 0] * later_axes + [before, after])


# Decompositions from torch. Those in `_OWN_DECOMPOSITIONS` take precedence.
_TORCH_DECOMPOSITIONS = get_decompositions(
    (
        aten.native_group_norm,
        aten.native_group_norm_backward,
        aten.embedding_dense_backward,
        aten.nll_loss_backward,
        aten._softmax_backward_data,
        aten._log_softmax_backward_data,
        aten.native_batch_norm_backward,
        aten.tanh_backward,
        aten.sigmoid_backward,
        aten.select_backward,
        aten.gelu_backward,
        aten.slice_backward,
    )
)
_OWN_DECOMPOSITIONS = {
    aten.slice_backward.default: _slice_backward,
    aten.var_mean.correction: _variance_and_mean,
    aten.squeeze.dims: _squeeze,
    aten.gelu.default: _gelu,
    aten.gelu_backward.default: _gelu_backward,
    aten.native_layer_norm_backward.default: _layer_norm_backward,
    aten.threshold_backward.default: _threshold_backward,
    aten.hardtanh_backward.default: _hardtanh_backward,
    aten.convolution_backward.default: convolution_backward,
    aten.max_pool2d_with_indices_backward.default: max_pool_backward,
    aten.adaptive_max_pool2d_backward.default: _adaptive_max_pool_backward,
    aten.avg_pool2d_backward.default: average_pool_backward,
    aten._adaptive_avg_pool2d.default: _adaptive_average_pool,
    aten._adaptive_avg_pool2d_backward.default: _adaptive_average_pool_backward,
}


@cache
def decompositions() -> dict[Any, Callable[..., Any]]:
    """Return the functions that replace torch operators, by operator."""
    return {**core_aten_decompositions(), **_TORCH_DECOMPOSITIONS, **_OWN_DECOMPOSITIONS}
