"""Hold the sums for one Newton step of a federated regression, and measure how many rows they rest on.

An *owner* of rows is a site, such as a hospital, or a simulated user. It sends its ``Derivatives``, and the server adds
those of all owners. The server chooses the coefficients, and extreme ones give nearly all the weight to a few rows,
which the sums would then reveal. A site detects that with ``Support``, and refuses the step.
"""

from __future__ import annotations

from dataclasses import dataclass

import numpy as np

from fedbus.agents.core.fits.interface import Floats

EXTREME_PREDICTOR = 30.0
"""Limit of a row's linear predictor (log-odds or log-hazard). Beyond it, the row gets no weight, or all of it."""


@dataclass
class Derivatives:
    """The deviance of some rows, and the gradient and the negative Hessian of their log-likelihood."""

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
    """Return the length of ``Derivatives.packed`` for so many coefficients."""
    return 1 + size + size * (size + 1) // 2


def _triangle(size: int) -> np.typing.NDArray[np.bool]:
    """Return the mask of a square matrix's upper triangle, including the diagonal."""
    return ~np.tri(size, k=-1, dtype=bool)


class Support:
    """Measures on how many rows a step rests. It never leaves the owner.

    Attributes:
        extreme_rows: the number of rows with a predictor beyond ``EXTREME_PREDICTOR``.
    """

    def __init__(self) -> None:
        self.extreme_rows = 0
        # The sums of the weights and of their squares. The first ``add`` broadcasts them to one for each output.
        self._weights = np.zeros(1)
        self._squares = np.zeros(1)

    def add(self, weights: Floats, predictors: Floats) -> None:
        """Count rows with these weights in the Hessian and these linear predictors, both [outputs, n].

        A classifier has an output for each class but the first. Other models have one.
        """
        self._weights = self._weights + weights.sum(axis=1)
        self._squares = self._squares + (weights**2).sum(axis=1)
        is_moderate = (np.abs(predictors) <= EXTREME_PREDICTOR).all(axis=0)
        self.extreme_rows += int(np.count_nonzero(~is_moderate))

    @property
    def effective_rows(self) -> float:
        """The effective number of rows of the output that has the fewest."""
        return float(effective_count(self._weights, self._squares).min())


def effective_count(weights: Floats, squares: Floats) -> Floats:
    """Return Kish's effective sample size from the sums of weights and of their squares; 0 if all weights are 0."""
    return np.asarray(np.divide(weights**2, squares, out=np.zeros_like(weights), where=squares > 0))
