"""Compute the gradients of a convolution with a fraction of the multiplications, by Winograd's minimal filtering.

A convolution multiplies polynomials. Their values at six points determine the product, so a tile of 4 x 4 pixels and a
kernel of 3 x 3 take 36 multiplications instead of 144 (Lavin and Gray 2016, arXiv 1509.09308).

A tile is a square of the convolution's results, with `side` pixels along each axis. Its window is the 6 x 6 pixels of
the input that it depends on. Tiles do not overlap, but their windows do.

The forward pass stays a plain convolution. Rounding errors there would turn the exact zeros before a ReLU into small
numbers of either sign, and so change which gradients pass.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import product
from math import ceil, prod

import numpy as np
import torch
from numpy.typing import NDArray
from torch import Tensor

from fedbus.artifacts.building.step.windows import extract_windows

_POINTS = (0.0, 0.5**0.5, -(0.5**0.5), 2**0.5, -(2**0.5))
"""Five of the six points; the sixth is infinity. Their powers stay near 1, which keeps rounding errors small."""
_WINDOW = len(_POINTS) + 1
_FEWEST_CHANNELS = 16
_FEWEST_PIXELS = 7
"""With fewer channels, or fewer pixels along an axis, the transformations take longer than they save."""


def saves_time(images: Tensor, weight: Tensor) -> bool:
    """Return whether `gradients` is faster for a convolution without stride, dilation and groups."""
    return (
        tuple(weight.shape[2:]) in ((3, 3), (5, 5))
        and min(weight.shape[:2]) >= _FEWEST_CHANNELS
        and min(images.shape[2:]) >= _FEWEST_PIXELS
    )


def gradients(
    gradient: Tensor, images: Tensor, weight: Tensor, padding: Sequence[int]
) -> tuple[Tensor, Tensor, Tensor]:
    """Return the gradients of images [n, channels, height, width], weight and bias, from that of the result."""
    outputs, channels, kernel_size, _ = weight.shape
    side = _WINDOW + 1 - kernel_size
    points = _WINDOW**2
    tiles = [ceil(extent / side) for extent in gradient.shape[2:]]

    def windows(values: Tensor, extent: int, edges: Sequence[int]) -> Tensor:
        """Cut a square of `extent` pixels for each tile, after padding by `edges`: [extent², tiles * n * channels]."""
        # With the pixels as first axis, a window consists of long contiguous blocks.
        pixels = values.reshape(-1, values.shape[2:].numel()).T.reshape(1, *values.shape[2:], -1)
        size = (extent, extent)
        stride = (side, side)
        dilation = (1, 1)
        return extract_windows(pixels, size, stride, edges, dilation, tiles).reshape(extent**2, -1)

    # 1. Evaluate each tile of the results' gradient at the points. Both later steps need these values.
    evaluate_kernel = _on_both_axes(_powers(kernel_size))
    interpolation = np.linalg.inv(_powers(_WINDOW))
    in_tiles = windows(gradient, side, (0, 0))
    tile_values = _transformed(in_tiles, _powers(side)).reshape(points, -1, outputs)
    # Nothing else then reads the gradient in its own layout, so onnxruntime can skip a transposition.
    tile_sums = torch.ones(1, side**2) @ in_tiles
    bias_gradient = tile_sums.reshape(-1, outputs).sum(0)

    # 2. The gradient of the weight: at each point, multiply the tiles' values by the transformed windows of the images,
    # and sum over all tiles. The products are [points, channels, outputs].
    inputs = windows(images, _WINDOW, padding).reshape(points, -1, channels).transpose(1, 2).reshape(points, -1)
    products = torch.bmm(_transformed(inputs, interpolation.T).reshape(points, channels, -1), tile_values)
    weight_gradient = (evaluate_kernel.T @ products.reshape(points, -1)).reshape(kernel_size**2, channels, outputs)

    # 3. The gradient of the images: multiply the tiles' values by the kernel's, interpolate each window, and add up the
    # windows where they overlap. `_overlaps` uses the zeros for missing windows.
    kernels = (evaluate_kernel @ weight.reshape(-1, kernel_size**2).T).reshape(points, outputs, channels)
    in_windows = _transformed(torch.bmm(tile_values, kernels).reshape(points, -1), interpolation, zero_rows=1)
    in_windows = in_windows.reshape((points + _WINDOW) * prod(tiles), -1)
    overlaps = _overlaps(images.shape[2:], padding, tiles, side)
    # Each term is [pixels, n * channels], with what one of its windows contributes to each pixel.
    first, *others = (in_windows.index_select(0, rows) for rows in overlaps)
    images_gradient = sum(others, first).T.reshape(images.shape)
    return images_gradient, weight_gradient.permute(2, 1, 0).reshape(weight.shape), bias_gradient


def _overlaps(extents: Sequence[int], padding: Sequence[int], tiles: Sequence[int], side: int) -> Iterator[Tensor]:
    """Yield index tensors int64 [pixels] that together list, for each pixel of an image, all windows that cover it.

    Each entry is a pixel's position in one window, as a flat index into [pixels of a window + 1, tiles]. A pixel that
    has fewer windows than others gets the index `nowhere` instead, which points to the additional row of zeros.
    """
    nowhere = _WINDOW**2 * prod(tiles)
    # The flat index has the axes [row in the window, column in the window, row of tiles, column of tiles].
    pixel_strides = (_WINDOW * prod(tiles), prod(tiles))
    tile_strides = (tiles[1], 1)

    def along(axis: int) -> Iterator[Tensor]:
        """Yield this axis's part of the positions: for the last window that covers a pixel, then for earlier ones."""
        pixels = np.arange(extents[axis]) + padding[axis]
        for back in range(ceil(_WINDOW / side)):
            tile = pixels // side - back
            within = pixels - tile * side
            positions = within * pixel_strides[axis] + tile * tile_strides[axis]
            exists = (tile >= 0) & (tile < tiles[axis]) & (within < _WINDOW)
            yield torch.tensor(np.where(exists, positions, nowhere).tolist())

    for rows, columns in product(along(0), along(1)):
        # If the window is missing along either axis, the sum is at least `nowhere`.
        yield (rows[:, None] + columns).clamp(max=nowhere).flatten()


def _powers(count: int) -> NDArray[np.float64]:
    """Return the matrix [points, count] that evaluates a polynomial with this many coefficients at the points.

    The last row is for infinity, where the value of a polynomial is defined as its leading coefficient.
    """
    return np.vstack([np.vander(_POINTS, count, increasing=True), np.eye(count)[-1]])


def _transformed(squares: Tensor, matrix: NDArray[np.floating], zero_rows: int = 0) -> Tensor:
    """Apply a matrix to the rows and then the columns of squares [pixels, n], and append rows of zeros to each.

    This takes fewer multiplications than one product with the result of `_on_both_axes`.
    """
    extent = matrix.shape[1]
    for_each_row = torch.tensor([matrix.tolist()] * extent)
    rows = torch.bmm(for_each_row, squares.reshape(extent, extent, -1))
    with_zeros = np.pad(matrix, ((0, zero_rows), (0, 0)))
    return torch.tensor(with_zeros.tolist()) @ rows.reshape(extent, -1)


def _on_both_axes(matrix: NDArray[np.floating]) -> Tensor:
    """Return the matrix that applies a transformation to both the rows and the columns of a flattened square."""
    return torch.tensor(np.kron(matrix, matrix).tolist())
