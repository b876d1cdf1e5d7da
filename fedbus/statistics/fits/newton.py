"""Solve for a step of Newton's method, which minimises the deviance plus the penalty bᵀ P b of the coefficients b."""

from __future__ import annotations

from typing import NamedTuple

import numpy as np

from fedbus.agents.core.learning.algebra import applied, dot, inverse, quadratic
from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.statistics.fits.likelihoods.derivatives import Derivatives

_LONGEST_MOVE = 2.0
"""Most that a step changes a coefficient. With a rare class, longer steps overshoot, and each costs several rounds."""
_FIRST_DAMPING = 0.1
_DAMPING_FACTOR = 3.0
"""A step that is too long is solved again with 0.1, 0.3, 0.9 and so on added to the diagonal of the Hessian."""


class NewtonStep(NamedTuple):
    """A Newton step at its full length, before any damping.

    Attributes:
        change: the new coefficients minus the old ones.
        gradient, hessian: the gradient and the negative Hessian of the penalised log-likelihood.
        covariance: the inverse of that Hessian.
        deviance: the deviance that the quadratic approximation expects after the step.
        freedom: the effective number of coefficients, which a penalty lowers.
    """

    change: Floats
    gradient: Floats
    hessian: Floats
    covariance: Floats
    deviance: float
    freedom: float

    @property
    def gain(self) -> float:
        """The expected fall of the penalised deviance. No estimate moves by more than √gain standard errors."""
        return dot(self.gradient, self.change)

    @property
    def inflation(self) -> Floats:
        """The root of each variance inflation factor. Correlated columns need long moves, which cancel out."""
        return np.sqrt(self.hessian.diagonal() * self.covariance.diagonal())

    def residual_variance(self, rows: int) -> float:
        """Return the variance of the errors of least squares."""
        return max(0.0, self.deviance) / max(1.0, rows - self.freedom)

    def damped(self, allowance: Floats) -> Floats:
        """Return the change, shortened until no coefficient moves by more than its allowance times ``_LONGEST_MOVE``.

        ``allowance`` has a factor for each coefficient.
        """
        change = self.change
        damping = _FIRST_DAMPING
        while (np.abs(change) > _LONGEST_MOVE * allowance).any():
            stiffer = self.hessian + np.diag(damping / (allowance * allowance))
            change = applied(inverse(stiffer), self.gradient)
            damping *= _DAMPING_FACTOR
        return change


def newton_step(sums: Derivatives, coefficients: Floats, penalty: Floats) -> NewtonStep:
    """Return the step from these coefficients. Raise SingularError if the sums do not determine it."""
    gradient = sums.gradient - applied(penalty, coefficients)
    hessian = sums.hessian + penalty
    covariance = inverse(hessian)
    change = applied(covariance, gradient)
    # The deviance is -2 times the log-likelihood, and this is its Taylor expansion to the second order.
    deviance = sums.deviance - 2 * dot(sums.gradient, change) + quadratic(sums.hessian, change)
    freedom = len(change) - trace_with(covariance, penalty)
    return NewtonStep(change, gradient, hessian, covariance, deviance, freedom)


def trace_with(matrix: Floats, sparse: Floats) -> float:
    """Return the trace of the product of two symmetric matrices, of which the second has mostly zeros."""
    is_filled = sparse != 0
    return dot(matrix[is_filled], sparse[is_filled])
