"""Step towards the optimum of a regression with noisy gradients, and estimate the coefficients from their average.

Sites send a Hessian H in one round, and a gradient in each of the following rounds.

Near the optimum b, the gradient at c is H (b - c) plus two errors. The sampling error of the rows has the variance φ H,
where φ is the dispersion, and the noise has the variance s². With a prior of the variance t², the best estimate has the
penalty (φ + s² / H) / t². So it is shrunk most in those directions in which the noise outweighs the data.
"""

from __future__ import annotations

import math

import numpy as np

from fedbus.agents.core.learning.algebra import applied, dot, inverse, product
from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.statistics.fits.noisy.bounded_sums import SIDE_WEIGHT, symmetric_of
from fedbus.statistics.fits.noisy.design import Design
from fedbus.statistics.fits.noisy_state import Curvature

_STEP_LENGTH = 0.7
_MOMENTUM = 0.5
"""With these two, the steps converge even where the true Hessian is four times the estimate."""
_DAMPING = 0.5
"""Steps add this share of the noise's largest eigenvalue to the Hessian, which the noise may have made too small."""
_MOST_DAMPING = 3.0
"""The damping is at most this multiple of the Hessian's diagonal. More would stall features with little curvature."""
_SETTLING_STEPS = 2
"""This many steps after a Hessian weigh less in the average, because they may be far from the optimum."""
_SMALLEST_DISPERSION = 1e-3
"""Keeps the penalty above 0 if noise makes the residuals look like 0."""


class NoisySteps:
    """Computes the next step and the estimate from the newest Hessian and all gradients since then.

    ``design.prior`` gives t for each coefficient. ``expected`` is the number of gradients that will follow this
    Hessian.
    """

    def __init__(self, design: Design, curvature: Curvature, expected: int) -> None:
        self._design = design
        self._curvature = curvature
        self._gradients = curvature.gradients
        self._hessian = symmetric_of(np.array(curvature.hessian))
        self._identity = np.eye(len(self._hessian))
        # In the average, the gradients weigh 1, 2, 3, 3, 3 and so on. ``_noise_variance`` is the s² of that average.
        weights = np.minimum(np.arange(1, len(self._gradients) + 1), _SETTLING_STEPS + 1)
        self._weights = weights / weights.sum()
        noises = self._weights * [gradient.noise for gradient in self._gradients]
        self._noise_variance = dot(noises, noises)
        self._dispersion = self._dispersion_of_rows()

        # The penalty uses the s² that the average will have once all expected gradients have arrived.
        final_variance = self._noise_variance * len(self._gradients) / expected
        shrinkage = self._dispersion * self._identity + final_variance * inverse(self._hessian)
        self._penalty = shrinkage / np.outer(design.prior(), design.prior())
        damping = np.minimum(_DAMPING * curvature.noise, _MOST_DAMPING * self._hessian.diagonal())
        self._solver = inverse(self._hessian + self._penalty + np.diag(damping))

    def _dispersion_of_rows(self) -> float:
        """Return φ, rather too large than too small: 1 for classes, and else the mean squared residual.

        Sites weigh some rows down to bound their influence. That can only lower φ, so it is ignored here.
        """
        # If sites were absent, a gradient was scaled up to the rows of the Hessian, which raises its sampling variance.
        enlarged = max(1.0, *(gradient.enlarged for gradient in self._gradients))
        has_classes = bool(self._design.formula.label.levels)
        if has_classes:
            return enlarged
        squares = dot(self._weights, np.array([gradient.squares for gradient in self._gradients]))
        # Sites multiply the sum of squared residuals by SIDE_WEIGHT before they add noise, so its error is larger.
        uncertainty = math.sqrt(self._noise_variance) / SIDE_WEIGHT
        mean_square = (max(squares, 0.0) + uncertainty) / self._curvature.rows
        # Sites cut off each residual at 1, so a larger mean square can only be noise.
        return enlarged * min(max(mean_square, _SMALLEST_DISPERSION), 1.0)

    def _change(self, position: Floats, gradient: Floats) -> Floats:
        """Return the penalised and damped Newton step from the coefficients ``position``, which have this gradient."""
        return applied(self._solver, gradient - applied(self._penalty, position))

    def next_coefficients(self) -> Floats:
        """Return the coefficients at which to measure the next gradient."""
        last = self._gradients[-1]
        previous = self._gradients[-2] if len(self._gradients) > 1 else last
        position = np.array(last.at)
        last_move = position - np.array(previous.at)
        return np.asarray(
            position + _MOMENTUM * last_move + _STEP_LENGTH * self._change(position, np.array(last.values))
        )

    def estimate(self) -> Floats:
        """Return the coefficients after a full step from the mean of the steps, with the mean of their gradients."""
        position = applied(np.transpose([gradient.at for gradient in self._gradients]), self._weights)
        mean = applied(np.transpose([gradient.values for gradient in self._gradients]), self._weights)
        return position + self._change(position, mean)

    def covariance(self) -> Floats:
        """Return the posterior covariance of ``estimate``, from the sampling error, the noise and the prior."""
        # Intervals must not be too narrow, so they use the cautious Hessian, and may use a wider prior.
        hessian = self._design.cautious(self._hessian, self._curvature.noise)
        gradient_covariance = self._dispersion * hessian + self._noise_variance * self._identity
        information = product(hessian, product(inverse(gradient_covariance), hessian))
        prior = self._design.prior() * self._design.interval_prior
        return inverse(information + np.diag(1 / (prior * prior)))
