"""Do the large matrix operations of a tab in ``browser_client/kernels/matrices.ts``, on the memory of Python."""

from __future__ import annotations

from typing import Protocol

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.matrices import Doubles, Matrices, use_matrices

_ROWS_AT_ONCE = 128
"""A browser changes to optimized code only between two calls."""
_EMPTY = 1e-12
"""An axis with less than this share of all variance has only rounding errors."""
_SMALL = 32
"""Up to this size, numpy inverts a matrix as fast."""


class Kernels(Protocol):
    """The exports of the WebAssembly module. Arrays are passed by their address."""

    def products32(self, left: int, lefts: int, right: int, rights: int, width: int, out: int, /) -> None:
        """Write the dot products of the rows of two float32 matrices."""

    def products64(self, left: int, lefts: int, right: int, rights: int, width: int, out: int, /) -> None:
        """Do the same in float64."""

    def diagonalize(self, matrix: int, size: int, values: int, vectors: int, spare: int, /) -> int:
        """Write the eigenvalues and eigenvectors, and return whether that has worked."""


class SimdMatrices(Matrices):
    """Uses the kernels, because numpy has no BLAS in Pyodide. Like numpy, it inverts in float64."""

    has_independent_columns = True

    def __init__(self, kernels: Kernels) -> None:
        self._products = {np.dtype(np.float32): kernels.products32, np.dtype(np.float64): kernels.products64}
        self._diagonalize = kernels.diagonalize

    def product[T: np.floating](self, left: NDArray[T], right: NDArray[T]) -> NDArray[T]:
        """Multiply without a copy if ``left`` is stored by rows, and ``right`` by columns."""
        # The kernels check no bounds, so numpy gets all that they do not expect.
        are_matching = left.ndim == right.ndim == 2 and left.shape[1] == len(right) and left.dtype == right.dtype
        if not are_matching or left.dtype not in self._products:
            return super().product(left, right)
        rows, columns = np.ascontiguousarray(left), np.ascontiguousarray(right.T)
        out = np.empty((len(rows), len(columns)), left.dtype)
        multiply = self._products[left.dtype]
        for start in range(0, len(rows), _ROWS_AT_ONCE):
            some = rows[start : start + _ROWS_AT_ONCE]
            multiply(_address(some), len(some), _address(columns), len(columns), len(right), _address(out[start:]))
        return out

    def inverse[T: np.floating](self, matrix: NDArray[T]) -> NDArray[T]:
        """Invert by halves, so that nearly all the work is in products."""
        if len(matrix) <= _SMALL:
            return super().inverse(matrix)
        of_first, solved, complement = self._eliminated(matrix.astype(np.float64, copy=False))
        half = len(of_first)
        inverse = np.empty_like(matrix)
        inverse[half:, half:] = of_second = self.inverse(complement)
        inverse[:half, half:] = beside = -self.product(solved, of_second.T)
        inverse[half:, :half] = beside.T
        inverse[:half, :half] = _symmetric(of_first - self.product(beside, solved.T))
        return inverse

    def log_determinant[T: np.floating](self, matrix: NDArray[T]) -> T:
        """Add the logarithms of the first half and of its Schur complement."""
        if len(matrix) <= _SMALL:
            return super().log_determinant(matrix)
        doubles = matrix.astype(np.float64, copy=False)
        of_first, _, complement = self._eliminated(doubles)
        first = doubles[: len(of_first), : len(of_first)]
        return matrix.dtype.type(self.log_determinant(first) + self.log_determinant(complement))

    def principal_axes(self, rows: Doubles, *, needs_all: bool) -> tuple[Doubles, Doubles]:
        """If there are fewer rows than columns, diagonalize the smaller matrix of the rows' dot products."""
        if needs_all or len(rows) >= rows.shape[1]:
            return self._eigen(self.product(rows.T, rows))
        values, vectors = self._eigen(self.product(rows, rows.T))
        is_filled = values > _EMPTY * values.sum()
        return values[is_filled], self.product(rows.T, vectors[:, is_filled]) / np.sqrt(values[is_filled])

    def _eigen(self, matrix: Doubles) -> tuple[Doubles, Doubles]:
        size = len(matrix)
        copy = np.array(matrix, np.float64, order="C")
        values, vectors, spare = np.empty(size), np.eye(size), np.empty(size)
        has_converged = self._diagonalize(_address(copy), size, _address(values), _address(vectors), _address(spare))
        return (values, vectors.T) if has_converged else np.linalg.eigh(matrix)

    def _eliminated(self, matrix: Doubles) -> tuple[Doubles, Doubles, Doubles]:
        """For the matrix [[A, B], [B.T, C]], return the inverse of A, that times B, and the Schur complement of A."""
        half = len(matrix) // 2
        below = np.ascontiguousarray(matrix[half:, :half])
        of_first = self.inverse(matrix[:half, :half])
        solved = self.product(of_first, below.T)
        return of_first, solved, _symmetric(matrix[half:, half:] - self.product(below, solved))


def use_kernels(kernels: Kernels) -> None:
    """Let all further operations use these kernels."""
    use_matrices(SimdMatrices(kernels))


def _address(array: NDArray[np.floating]) -> int:
    return int(array.__array_interface__["data"][0])


def _symmetric(matrix: Doubles) -> Doubles:
    """Remove the asymmetry of rounding, which each further halving would magnify."""
    return (matrix + matrix.T) / 2
