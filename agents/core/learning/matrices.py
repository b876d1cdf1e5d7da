"""The operations on large matrices that take most of the time. In a tab, where numpy has no BLAS, they are replaced."""

from __future__ import annotations

import numpy as np
from numpy.typing import NDArray

Doubles = NDArray[np.float64]


class Matrices:
    """Uses numpy. ``fedbus.sites.tab.simd_matrices`` has the subclass for a tab."""

    has_independent_columns = False
    """Whether a column of a product has the same bits, whichever other columns are computed with it."""

    def product[T: np.floating](self, left: NDArray[T], right: NDArray[T]) -> NDArray[T]:
        """Return the product of two matrices of one type."""
        result: NDArray[T] = left @ right
        return result

    def inverse[T: np.floating](self, matrix: NDArray[T]) -> NDArray[T]:
        """Return the inverse of a symmetric, positive definite matrix."""
        return np.linalg.inv(matrix).astype(matrix.dtype, copy=False)

    def log_determinant[T: np.floating](self, matrix: NDArray[T]) -> T:
        """Return the logarithm of the determinant of a symmetric, positive definite matrix."""
        logarithm: T = np.linalg.slogdet(matrix).logabsdet
        return logarithm

    def principal_axes(self, rows: Doubles, *, needs_all: bool) -> tuple[Doubles, Doubles]:
        """Return the eigenvalues of ``rows.T @ rows`` in any order, and their vectors as columns.

        Args:
            needs_all: whether the axes along which no row extends are needed too.
        """
        values, vectors = np.linalg.eigh(rows.T @ rows)
        return values, vectors


_in_use = Matrices()


def matrices() -> Matrices:
    """Return the operations of this process."""
    return _in_use


def use_matrices(replacement: Matrices) -> None:
    """Replace the operations for the rest of this process."""
    global _in_use
    _in_use = replacement


def product[T: np.floating](left: NDArray[T], right: NDArray[T]) -> NDArray[T]:
    """Return ``left @ right`` for two matrices of one type."""
    return _in_use.product(left, right)
