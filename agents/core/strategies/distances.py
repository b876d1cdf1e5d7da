"""Distances between stored updates, and sums of them, with the same bits on every machine.

The result of a floating-point matrix product depends on the CPU and the number of threads. Its last digits could decide
which update a rule such as Krum selects. So the values of each update are rounded to integers of at most 20 bits,
relative to its largest value. Products and sums of them are exact in float64, in any order.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.strategies.accumulators import StoredUpdates
from fedbus.agents.core.strategies.strategy import Vector

_LARGEST_BITS = 20
"""Bits of an integer for a value. The rounding errors of a million values then change a squared distance by less than
a millionth of the square of the update's largest value."""
_SUM_BITS = 53
"""Bits of the integers that float64 represents exactly."""

_TILE = 64
"""Rows and columns of the matrices to multiply. For larger ones, OpenBLAS starts threads. On a busy machine these wait
for each other, which can take ten times as long."""


def squared_distances(updates: StoredUpdates) -> NDArray[np.float64]:
    """Return the squared L2 distance between each pair of updates, in the order of ``updates.users``."""
    bits = _bits_of(updates.parameters)
    scales = np.array([scale_of(updates.largest[user], bits) for user in updates.users])
    products = np.zeros((len(scales), len(scales)), np.int64)
    for _, values in updates.blocks():
        for part in _parts(values, bits):
            products += _products(np.rint(part * scales[:, None])).astype(np.int64)
    dot = products / scales / scales[:, None]
    square = np.diagonal(dot)
    distances: NDArray[np.float64] = np.maximum(square + square[:, None] - 2 * dot, 0)
    return distances


def distances_to(centre: Vector, updates: StoredUpdates) -> NDArray[np.float64]:
    """Return the L2 distance of each update to ``centre``, in the order of ``updates.users``."""
    bits = _bits_of(updates.parameters)
    reach = float(np.abs(centre).max(initial=0.0))
    scales = np.array([scale_of(updates.largest[user] + reach, bits) for user in updates.users])
    squares = np.zeros(len(scales), np.int64)
    for block, values in updates.blocks():
        for part, middle in zip(_parts(values, bits), _parts(centre[None, block], bits), strict=True):
            integers = np.rint((part - middle.astype(np.float64)) * scales[:, None])
            squares += np.vecdot(integers, integers).astype(np.int64)
    distances: NDArray[np.float64] = np.sqrt(squares.astype(np.float64)) / scales
    return distances


def norm_of(values: NDArray[np.float32], parameters: int) -> float:
    """Return an update's distance to 0 as ``distances_to`` does. ``values`` may leave out its zeros."""
    bits = _bits_of(parameters)
    scale = scale_of(float(np.abs(values).max(initial=0.0)), bits)
    square = 0
    for (part,) in _parts(values.reshape(1, -1), bits):
        integers = np.rint(part * np.float64(scale))
        square += int(np.vecdot(integers, integers))
    return math.sqrt(square) / scale


def _products(rows: NDArray[np.float64]) -> NDArray[np.float64]:
    """Return the dot product of each pair of rows, all of which hold integers."""
    count, width = rows.shape
    padded = np.zeros((count, -(-width // _TILE) * _TILE))
    padded[:, :width] = rows
    slabs = padded.reshape(count, -1, _TILE).transpose(1, 0, 2)
    products = np.empty((count, count))
    for top in range(0, count, _TILE):
        for left in range(top, count, _TILE):
            one, other = slabs[:, top : top + _TILE], slabs[:, left : left + _TILE]
            tile = np.matmul(one, other.transpose(0, 2, 1)).sum(axis=0)
            products[top : top + _TILE, left : left + _TILE] = tile
            products[left : left + _TILE, top : top + _TILE] = tile.T
    return products


def _bits_of(parameters: int) -> int:
    """Return the number of bits for which the sum of so many products fits into an int64."""
    return min(_LARGEST_BITS, (62 - parameters.bit_length()) // 2)


def scale_of(largest: float, bits: int) -> float:
    """Return the power of 2 that turns values up to ``largest`` into integers of so many bits."""
    return float(np.ldexp(1.0, bits - int(np.frexp(largest)[1])))


def _parts(values: NDArray[np.float32], bits: int) -> Iterator[NDArray[np.float32]]:
    """Split the columns so that float64 represents each sum of a part's products exactly."""
    width = 1 << (_SUM_BITS - 2 * bits)
    return (values[:, start : start + width] for start in range(0, values.shape[1], width))


def sum_of_rows(
    rows: NDArray[np.float32] | NDArray[np.float64], factors: Iterable[float] | None = None
) -> NDArray[np.float64]:
    """Return the sum of each column in float64, with the rows added one after the other.

    ``numpy.sum`` adds in an order that depends on the shape of the array.

    Args:
        rows: [rows, columns].
        factors: a factor for each row; 1 by default.
    """
    total = np.zeros(rows.shape[1], np.float64)
    if factors is None:
        for row in rows:
            total += row
    else:
        for row, factor in zip(rows, factors, strict=True):
            total += row * np.float64(factor)
    return total
