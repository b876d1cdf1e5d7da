"""Hold the sums for one Newton step of a federated regression."""

from __future__ import annotations

from dataclasses import dataclass
from functools import lru_cache

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats


@dataclass
class Derivatives:
    """The gradient and the negative Hessian of some rows' log-likelihood. The deviance is -2 times its value."""

    deviance: float
    gradient: Floats
    hessian: Floats

    @classmethod
    def zeros(cls, size: int) -> Derivatives:
        """Return the derivatives of an empty set of rows, for ``size`` coefficients."""
        return cls(0.0, np.zeros(size), np.zeros((size, size)))

    @classmethod
    def unpacked(cls, sums: Floats, size: int) -> Derivatives:
        """Read the result of ``packed``."""
        upper = np.zeros((size, size))
        upper[_triangle(size)] = sums[1 + size :]
        return cls(float(sums[0]), sums[1 : 1 + size], upper + np.triu(upper, 1).T)

    def packed(self) -> Floats:
        """Return the deviance, the gradient, and the upper triangle of the Hessian row by row."""
        return np.concatenate([[self.deviance], self.gradient, self.hessian[_triangle(len(self.gradient))]])

    def __add__(self, other: Derivatives) -> Derivatives:
        return Derivatives(self.deviance + other.deviance, self.gradient + other.gradient, self.hessian + other.hessian)

    def __sub__(self, other: Derivatives) -> Derivatives:
        return Derivatives(self.deviance - other.deviance, self.gradient - other.gradient, self.hessian - other.hessian)


def packed_length(size: int) -> int:
    """Return the length of ``Derivatives.packed`` for this many coefficients."""
    return 1 + size + size * (size + 1) // 2


@lru_cache(maxsize=32)
def _triangle(size: int) -> np.typing.NDArray[np.bool]:
    """Return the mask of a square matrix's upper triangle, including the diagonal."""
    return ~np.tri(size, k=-1, dtype=bool)
