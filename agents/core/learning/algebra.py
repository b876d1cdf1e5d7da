"""Multiply and invert matrices with the same bits on every processor, so that a replay gives the recorded model.

BLAS and LAPACK add in an order that depends on the processor and on the number of threads. These functions use only
single operations, which IEEE 754 defines, and sums that are exact in any order. The product follows Ozaki et al.,
Error-free transformations of matrix multiplication (Numerical Algorithms 59, 2012).
"""

from __future__ import annotations

import math

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.agents.core.learning.matrices import matrices

_SLICE_BITS = 20
"""Bits of the whole numbers into which ``product`` splits its factors.

A product of two has 40 bits, so a sum of up to 2**13 = 8,192 products is exact in the 53 bits of a float64."""
_SLICES = 3
"""Slices of a factor. Together they have more than the 53 bits of a float64."""
_SMALL_SIZE = 96
"""Up to this size, eliminating one column at a time is faster than splitting a matrix."""
_SMALLEST_PIVOT = 1e-10
"""Smallest pivot, as a share of its diagonal element. A smaller one is only rounding, so the matrix is singular."""
_SIGN_STEPS = 22
"""Iterations of ``positive_part``. Each decides the sign of eigenvalues that are about 1.5 times closer to 0."""
_UNDECIDED = 3e-5
"""After these iterations, an eigenvalue can still be this share of the matrix's norm below 0. So as much is added."""


class SingularError(Exception):
    """The column ``index`` of a matrix is a combination of the columns before it."""

    def __init__(self, index: int) -> None:
        super().__init__(index)
        self.index = index


def dot(left: Floats, right: Floats) -> float:
    """Return the sum of the products of two arrays with the same shape."""
    return math.fsum((left * right).ravel().tolist())


def row_sums(matrix: Floats) -> Floats:
    """Return the sum of each row. Unlike ``sum``, a cumulative sum has only one possible order."""
    return np.cumsum(matrix, axis=1)[:, -1].copy()


def applied(matrix: Floats, vector: Floats) -> Floats:
    """Return ``matrix @ vector``."""
    return row_sums(matrix * vector)


def quadratic(matrix: Floats, vector: Floats) -> float:
    """Return ``vector @ matrix @ vector``."""
    return dot(vector, applied(matrix, vector))


def product(left: Floats, right: Floats) -> Floats:
    """Return ``left @ right``. BLAS only multiplies slices of whole numbers, so its order of adding does not matter."""
    left_slices, left_scales = _sliced(left)
    right_slices, right_scales = _sliced(right.T)
    total = np.zeros((len(left), right.shape[1]))
    # Slices i and j contribute with the weight 2**(-_SLICE_BITS * (i + j)). Add them by depth i + j, the smallest
    # weight first. Pairs of a greater depth are below the precision of a float64.
    for depth in reversed(range(_SLICES)):
        total /= 2**_SLICE_BITS
        for index in range(depth + 1):
            total += matrices().product(left_slices[index], right_slices[depth - index].T)
    return total * left_scales * right_scales.T


def _sliced(matrix: Floats) -> tuple[list[Floats], Floats]:
    """Return matrices of whole numbers, the most significant one first, and the unit of each row in the first."""
    _, exponents = np.frexp(np.abs(matrix).max(axis=1, keepdims=True))
    scales = np.ldexp(1.0, exponents - _SLICE_BITS)
    rest = matrix / scales
    slices = []
    for _ in range(_SLICES):
        slices.append(np.rint(rest))
        rest -= slices[-1]
        rest *= 2**_SLICE_BITS
    return slices, scales


def inverse(matrix: Floats) -> Floats:
    """Return the inverse of a symmetric matrix. Raise SingularError unless it is positive definite."""
    factor = inverse_factor(matrix)
    return product(factor.T, factor)


def inverse_factor(matrix: Floats) -> Floats:
    """Return the inverse of the lower Cholesky factor. Raise SingularError unless the matrix is positive definite."""
    return _inverse_factor(matrix, _SMALLEST_PIVOT * np.abs(matrix.diagonal()), 0)


def _inverse_factor(matrix: Floats, smallest_pivots: Floats, offset: int) -> Floats:
    """Compute ``inverse_factor`` by halves. ``offset`` is this block's first column in the whole matrix."""
    if len(matrix) <= _SMALL_SIZE:
        return _eliminated(matrix, smallest_pivots, offset)
    # If the factor is [[A, 0], [C, B]], its inverse is [[A⁻¹, 0], [-B⁻¹ C A⁻¹, B⁻¹]]. Here, ``upper`` is A⁻¹,
    # ``coupling`` is C, and ``lower`` is B⁻¹.
    half = len(matrix) // 2
    upper = _inverse_factor(matrix[:half, :half], smallest_pivots, offset)
    coupling = product(matrix[half:, :half], upper.T)
    schur_complement = matrix[half:, half:] - product(coupling, coupling.T)
    lower = _inverse_factor(schur_complement, smallest_pivots, offset + half)
    corner = -product(lower, product(coupling, upper))
    return np.block([[upper, np.zeros_like(corner.T)], [corner, lower]])


def _eliminated(matrix: Floats, smallest_pivots: Floats, offset: int) -> Floats:
    """Do the work of ``_inverse_factor`` by Gaussian elimination beside an identity matrix."""
    size = len(matrix)
    both = np.hstack([matrix, np.eye(size)])
    for index in range(size):
        pivot = both[index, index]
        if not pivot > smallest_pivots[offset + index]:
            raise SingularError(offset + index)
        both[index] /= math.sqrt(pivot)
        # The columns before these are done, and in those after them the pivot's row is still 0.
        changing = slice(index + 1, size + index + 1)
        both[index + 1 :, changing] -= both[index, index + 1 : size, None] * both[index, changing]
    return both[:, size:]


def positive_part(symmetric: Floats) -> Floats:
    """Return the matrix with nearly 0 in place of each negative eigenvalue. The result is positive semidefinite.

    The iteration of Newton and Schulz finds the signs of the eigenvalues with products alone.
    """
    norm = math.sqrt(dot(symmetric, symmetric)) or 1.0
    signs = symmetric / norm
    for _ in range(_SIGN_STEPS):
        signs = (3 * signs - product(signs, product(signs, signs))) / 2
    # sign(M) M has the absolute eigenvalues of M, so the negative ones cancel in the sum.
    positive = (symmetric + product(signs, symmetric)) / 2
    return (positive + positive.T) / 2 + _UNDECIDED * norm * np.eye(len(symmetric))
