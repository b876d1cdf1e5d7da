"""Derive the features, the first model and the prior of a differentially private regression from noisy histograms.

A row that exceeds its bound is weighted down, and a shorter one adds less signal against the same noise. So the
features are scaled until a typical row nearly fills the bound.

``fit.py`` uses a ``Design`` in this order:

1. The sites send a histogram of each column. The features and the ``first_predictor`` follow from these.
2. They send the *first* Hessian, which is ``cleaned`` of noise, and then gradients for a series of steps.
3. Near the optimum, they send the *second* Hessian (``second_hessian_scale``), and another series of gradients.
4. The intervals use the ``cautious`` Hessian, and ``to_basis`` converts the coefficients for the report.
"""

from __future__ import annotations

import math
from abc import ABC, abstractmethod
from decimal import Decimal

import numpy as np

from fedbus.agents.core.learning.algebra import applied, dot, positive_part, product
from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.agents.core.schemas.fits import FitName
from fedbus.statistics.fits.basis import Basis
from fedbus.statistics.fits.formula import Formula, Variable
from fedbus.statistics.fits.interface import FitFailedError
from fedbus.statistics.fits.noisy.bounded_sums import corners_of
from fedbus.statistics.fits.noisy.histograms import moments_of, shares_of
from fedbus.statistics.fits.noisy.terms import InputFeatures, additive_encoding, linear_encoding
from fedbus.statistics.fits.noisy_state import Features, Histogram, NoisyPredictor, NoisyState
from fedbus.statistics.fits.results import failures

_SQUARED_LENGTH = 1.3
"""The mean squared length of a row's features. Shorter rows waste their bound, and longer ones lose weight."""
_RAREST_CLASS = 0.02
"""The start gives each class at least this share, because a smaller count is mostly noise."""
_CONTINUOUS_EFFECT = 0.5
"""The effect on a continuous outcome, in standard deviations, that is about as likely as an effect of 1 on log-odds."""
_INTERCEPT_PRIOR = 10.0
"""The prior standard deviation of the intercept, which is wide enough to leave it nearly free."""
_HESSIAN_ROOM = 0.7
"""The part of its bound that a typical row fills in the second Hessian. Few rows then lose weight for its sake."""
_EVEN_VARIANCE = 0.25
"""The variance of a yes or no at even odds, which is the largest."""
_NOISE_CUT = 0.75
"""An additive model ignores differences from the expected Hessian up to this share of the noise's top eigenvalue."""
_EXPECTED_FLOOR = 0.05
"""An additive model adds this share of the expected Hessian's diagonal, so that no effect rests on columns that nearly
cancel. It is also the smallest factor by which the expected Hessian is scaled to the measured one."""
_HIDDEN_OVERLAP = 0.1
"""The intervals of an additive model take this share off the Hessian's diagonal, which widens them."""
_CAUTION = 0.5
"""The intervals of a linear model lower each eigenvalue of the Hessian by this share of the noise's largest one."""
_TOTAL_EFFECT = 1.8
"""The prior of an additive model expects that all inputs together move the log-odds by about this much."""
_WEAK_PRIOR = 2.5
"""The prior deviation of a linear coefficient, as in Gelman et al., A weakly informative default prior (2008)."""


class Design(ABC):
    """The features of a formula's inputs. The constructor raises FitFailedError if the histograms allow none.

    Attributes:
        basis: the usual columns of the design matrix, in which the result is reported.
        reach: the number of standard deviations at which the residual of a continuous outcome is cut off.
        interval_prior: how many times as wide the prior of the intervals is as that of the estimates.
        method: the part of a paper's methods that depends on the model.
    """

    reach: float
    interval_prior: float
    method: str

    def __init__(self, formula: Formula, state: NoisyState) -> None:
        self.formula = formula
        *input_histograms, self._label_histogram = state.histograms
        encodings = map(self._encoding, range(len(input_histograms)), formula.inputs, input_histograms, strict=True)
        self._encodings = [encoding for encoding in encodings if encoding is not None]
        if not self._encodings:
            raise FitFailedError("no covariate stands out from the noise; use more rows, or a larger ε")
        self.basis = Basis(has_intercept=True, terms=tuple(encoding.term for encoding in self._encodings))
        failures.check_size(formula, self.basis.width * formula.outputs)
        self._moments = _along_diagonal([encoding.covariance for encoding in self._encodings])
        """The second moments of the unscaled features if the inputs were independent. Index 0 is the intercept."""
        self._scale = math.sqrt(_SQUARED_LENGTH / math.fsum(self._moments.diagonal()))
        """The factor for all features. The trace of the moments is a row's mean squared length without it."""

    @abstractmethod
    def _encoding(self, index: int, variable: Variable, histogram: Histogram) -> InputFeatures | None:
        """Return the unscaled features of input ``index``, or None if its histogram shows only one value."""

    @abstractmethod
    def _usual_effect(self) -> float:
        """Return the prior deviation of a coefficient in log-odds, before the features are scaled."""

    @abstractmethod
    def cleaned(self, hessian: Floats, noise: float, rows: float) -> Floats:
        """Return a positive definite estimate of the true Hessian of ``rows`` rows, from the sites' noisy one.

        ``noise`` is the largest eigenvalue of the noise in ``hessian``.
        """

    @abstractmethod
    def cautious(self, hessian: Floats, noise: float) -> Floats:
        """Return the Hessian for the intervals: that of ``cleaned``, less the information that may not be there."""

    def first_predictor(self) -> NoisyPredictor:
        """Return the first model for the sites, which predicts the same for all rows.

        Its ``reach`` is ``self.reach`` converted to the label's own unit.
        """
        coefficients = np.zeros((self.formula.outputs, len(self._moments)))
        centre = 0.0
        deviation = 1.0
        if classes := len(self.formula.label.levels):
            # Unlike that of a float, the logarithm of a decimal has the same digits on every machine.
            logits = np.array([float(Decimal(share).ln()) for share in self._class_shares()])
            # As ``corners.T @ corners`` is half the identity, twice the transpose turns logits into outputs.
            coefficients[:, 0] = 2 * applied(corners_of(classes).T, logits) / self._scale
        else:
            centre, deviation = moments_of(self._label_histogram)
        return NoisyPredictor(
            constant=self._scale,
            features=tuple(map(self._features, self._encodings)),
            coefficients=tuple(coefficients.ravel()),
            centre=centre,
            reach=self.reach * deviation,
            hessian_scale=1 / _norm(self._first_slopes()),
        )

    def _features(self, encoding: InputFeatures) -> Features:
        """Return an input's scaled features [features, knots + 1]: at each knot, and last for a missing value."""
        values = (encoding.values * self._scale).tolist()
        return Features(input=encoding.term.input, knots=encoding.knots, values=values)

    def _class_shares(self) -> Floats:
        """Return the share of each class, after raising those below ``_RAREST_CLASS``."""
        class_counts = self._label_histogram.counts[:-1]  # The last count is that of missing values.
        raised = shares_of(class_counts).clip(min=_RAREST_CLASS)
        return shares_of(raised.tolist())

    def _first_slopes(self) -> Floats:
        """Return the *slopes* [outputs, outputs] at the first model: the derivatives of the prediction by the outputs.

        They weight a row in the Hessian. The slope is p (1 - p) for two classes, and 1 for a continuous outcome.
        """
        if not self.formula.label.levels:
            return np.ones((1, 1))
        shares = self._class_shares()
        corners = corners_of(len(shares)).T
        # For a softmax, the slopes equal the covariance of the corners under the predicted probabilities.
        residuals = corners - applied(corners, shares)[:, None]
        return product(residuals * shares, residuals.T)

    def second_hessian_scale(self) -> float:
        """Return the factor by which sites multiply the second Hessian, so that a typical row nearly fills its bound.

        Near the optimum, the rows that tell most about a rare class have almost even odds, and so larger slopes than at
        first. The typical slope is taken as the geometric mean of the first one and the one at even odds.
        """
        first = _norm(self._first_slopes())
        return _HESSIAN_ROOM / math.sqrt(first * max(first, _EVEN_VARIANCE))

    def expected_hessian(self, rows: float) -> Floats:
        """Return the first Hessian if the inputs were independent."""
        # Scale the moments so that each row has the squared length 1, which is its bound.
        moments = self._moments * (rows / math.fsum(self._moments.diagonal()))
        return np.kron(self._first_slopes(), moments).astype(np.float64)

    def prior(self) -> Floats:
        """Return the prior deviation of each coefficient."""
        deviations = np.full((self.formula.outputs, len(self._moments)), self._usual_effect())
        deviations[:, 0] = _INTERCEPT_PRIOR
        # The model measures a continuous outcome in units of ``reach`` standard deviations.
        unit = 1.0 if self.formula.label.levels else _CONTINUOUS_EFFECT / self.reach
        scaled: Floats = deviations.ravel() * (unit / self._scale)
        return scaled

    def to_basis(self, predictor: NoisyPredictor) -> Floats:
        """Return the matrix that turns the predictor's coefficients into those of ``basis``, in the label's unit.

        For each input, the unscaled features are ``encoding.columns @ x + encoding.offsets``, where x are the input's
        columns in the basis. So the transpose of ``columns`` converts their coefficients.
        """
        of_one_output = _along_diagonal([encoding.columns.T for encoding in self._encodings])
        # The offsets are the same in all rows, so they go into the intercept.
        of_one_output[0, 1:] = np.concatenate([encoding.offsets for encoding in self._encodings])
        # For a continuous outcome, undo the division by the reach.
        between_outputs = np.array([[predictor.reach]])
        if classes := len(self.formula.label.levels):
            corners = corners_of(classes)
            # The basis has the log-odds of each class against the first.
            between_outputs = corners[1:] - corners[0]
        return np.kron(between_outputs, of_one_output * self._scale).astype(np.float64)


class _AdditiveDesign(Design):
    """The design with a curve for each numeric input."""

    reach = 2.5
    interval_prior = 2.0
    method = (
        "Each number has a smooth curve and a flag for missing values. A normal prior shrinks all effects, the "
        "more so the more noise they have. Intervals are pointwise, and penalised estimates have no p-values."
    )

    def _encoding(self, index: int, variable: Variable, histogram: Histogram) -> InputFeatures | None:
        return additive_encoding(index, variable, histogram)

    def _usual_effect(self) -> float:
        # The variances of independent effects add up.
        return _TOTAL_EFFECT / math.sqrt(len(self.formula.variables))

    def cleaned(self, hessian: Floats, noise: float, rows: float) -> Floats:
        """Keep only those differences from the expected Hessian that stand out from the noise."""
        expected = self.expected_hessian(rows)
        # Scale the expectation to the measurement by least squares. Then shrink the eigenvalues of their difference
        # towards 0 from both sides.
        expected *= max(dot(hessian, expected) / dot(expected, expected), _EXPECTED_FLOOR)
        cut = _NOISE_CUT * noise * np.eye(len(hessian))
        above = positive_part(hessian - expected - cut)
        below = positive_part(expected - hessian - cut)
        return positive_part(expected + above - below) + _EXPECTED_FLOOR * np.diag(expected.diagonal())

    def cautious(self, hessian: Floats, noise: float) -> Floats:
        """Allow for inputs that repeat each other in ways that ``cleaned`` took for noise."""
        return positive_part(hessian - _HIDDEN_OVERLAP * np.diag(hessian.diagonal()))


class _LinearDesign(Design):
    """The design with a single coefficient for each numeric input."""

    reach = 3.0
    interval_prior = 1.0
    method = "It uses complete rows. A weak normal prior keeps those estimates finite that the noise hides."

    def _encoding(self, index: int, variable: Variable, histogram: Histogram) -> InputFeatures | None:
        return linear_encoding(index, variable, histogram)

    def _usual_effect(self) -> float:
        return _WEAK_PRIOR

    def cleaned(self, hessian: Floats, noise: float, rows: float) -> Floats:
        """Only remove negative eigenvalues. Assuming independence would give correlated inputs too narrow intervals."""
        return positive_part(hessian)

    def cautious(self, hessian: Floats, noise: float) -> Floats:
        """Take away the information that the noise may have added."""
        return positive_part(hessian - _CAUTION * noise * np.eye(len(hessian)))


def design_of(name: FitName, formula: Formula, state: NoisyState) -> Design:
    """Return the design of a fit whose histograms are final."""
    return _LinearDesign(formula, state) if name == "linear" else _AdditiveDesign(formula, state)


def _norm(matrix: Floats) -> float:
    return math.sqrt(dot(matrix, matrix))


def _along_diagonal(blocks: list[Floats]) -> Floats:
    """Return a block-diagonal matrix that begins with a 1 for the intercept."""
    ends = np.cumsum([(1, 1), *(block.shape for block in blocks)], axis=0)
    matrix = np.zeros(ends[-1])
    matrix[0, 0] = 1
    for block, (top, left), (bottom, right) in zip(blocks, ends, ends[1:], strict=False):
        matrix[top:bottom, left:right] = block
    return matrix
