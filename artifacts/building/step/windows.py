"""Extract the windows that a kernel covers (im2col), with operators that all backends of onnxruntime have."""

from __future__ import annotations

from collections.abc import Sequence
from math import prod

import torch
from torch import Tensor
from torch.nn.functional import pad


def extract_windows(
    images: Tensor,
    kernel: Sequence[int],
    stride: Sequence[int],
    padding: Sequence[int],
    dilation: Sequence[int],
    positions: Sequence[int],
    pad_value: float = 0.0,
) -> Tensor:
    """Return the values under a kernel at each of its positions.

    For images [a, height, width, b], the result is [a, values of the kernel, windows, b]. The outer axes a and b, such
    as channels and batch, stay as they are, and there can be any number of spatial axes between them. The sequences
    have one number for each spatial axis. `positions` counts the windows along it, so it is the size of the output.
    """
    # Behind the image, pad as far as the last window reaches.
    after = []
    for axis, extent in enumerate(images.shape[1:-1]):
        last_start = (positions[axis] - 1) * stride[axis]
        window = dilation[axis] * (kernel[axis] - 1) + 1
        after.append(max(0, last_start + window - padding[axis] - extent))
    if any(padding) or any(after):
        # pad takes the widths of the last axis first.
        widths = zip(reversed(padding), reversed(after), strict=True)
        images = pad(images, [0, 0, *(width for pair in widths for width in pair)], value=pad_value)
    # Compute for each value of each window its index in the flattened image, one axis after the other.
    # `index` is [values of the kernel, windows] for the axes so far. Each further axis extends both dimensions, by the
    # rule of row-major order: index * extent + coordinate.
    index = torch.zeros(1, 1, dtype=torch.int64)
    for size, step, spacing, count, extent in zip(kernel, stride, dilation, positions, images.shape[1:-1], strict=True):
        along_axis = torch.arange(size).unsqueeze(1) * spacing + torch.arange(count) * step
        index = index[:, None, :, None] * extent + along_axis.unsqueeze(1)
        index = index.flatten(0, 1).flatten(1)
    windows = images.flatten(1, -2).index_select(1, index.flatten())
    return windows.reshape(images.shape[0], prod(kernel), prod(positions), images.shape[-1])
