"""Compute the sums with which a site answers a fit with noise. One row moves them by at most 1 in the L2 norm.

A round asks for histogram counts, a Hessian or a gradient, and the site then adds Gaussian noise for the sensitivity 1.

The bound holds for any valid model, even one that a hostile server has crafted, because a row's contribution depends on
no other row and is weighted to a norm of at most 1. The weight does not depend on the label, so it does not bias the
estimates. Cox's model has no such bound, because its rows depend on each other.

In the shapes of arrays, ``n`` is the number of rows.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Sequence
from itertools import combinations_with_replacement
from typing import NamedTuple, Self

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.statistics.fits.basis import BLOCK_ROWS
from fedbus.statistics.fits.formula import Rows
from fedbus.statistics.fits.noisy_schedule import Kind
from fedbus.statistics.fits.noisy_state import Histogram, NoisyPredictor, NoisyState

SIDE_WEIGHT = 0.125
"""The factor of the count and of the squared residuals in a release.

Together they take 2 * 0.125², or 3 %, of the squared norm that a row may add.
"""
MAIN_WEIGHT = math.sqrt(1 - 2 * SIDE_WEIGHT * SIDE_WEIGHT)
"""The factor of the gradient or the Hessian. The squares of the three factors add up to 1."""
_SIDE_SUMS = 2
"""The number of values before the gradient or the Hessian in a release: the count and the squared residuals."""
_SMALLEST_FEATURE = 1e-30
_SMALLEST_LOGIT = -100.0
"""These two limits prevent underflow, with which some processors are slow.

A crafted model could otherwise make one particular row slow, and the time of the release would reveal whether the site
has that row.
"""


class StepSums(NamedTuple):
    """The sums of a round that asks for a gradient or a Hessian.

    Attributes:
        rows: the number of rows.
        squares: the sum of their squared residuals.
        main: the gradient, or the Hessian as ``triangle_of`` returns it.
    """

    rows: float
    squares: float
    main: Floats

    def packed(self) -> Floats:
        """Return one array. A row adds at most 1 to each field, and so at most 1 to the array."""
        return np.append([self.rows * SIDE_WEIGHT, self.squares * SIDE_WEIGHT], self.main * MAIN_WEIGHT)

    @classmethod
    def unpacked(cls, sums: Floats) -> Self:
        """Read the result of ``packed``."""
        rows, squares = (sums[:_SIDE_SUMS] / SIDE_WEIGHT).tolist()
        return cls(rows, squares, sums[_SIDE_SUMS:] / MAIN_WEIGHT)


def sums_length(kind: Kind, state: NoisyState) -> int:
    """Return the length of ``bounded_sums``."""
    if kind == "counts":
        return sum(len(histogram.knots) + 1 for histogram in state.histograms)
    assert state.predictor is not None
    size = len(state.predictor.coefficients)
    return _SIDE_SUMS + (size if kind == "gradient" else size * (size + 1) // 2)


def bounded_sums(kind: Kind, state: NoisyState, rows: Rows) -> Floats:
    """Return the sums of labelled rows for a round, still without noise."""
    if kind == "counts":
        return _counts(state.histograms, rows)
    assert state.predictor is not None
    main_sums: Callable[[_Block], Floats] = _Block.gradient if kind == "gradient" else _Block.hessian
    total = np.zeros(sums_length(kind, state))
    for part in in_blocks(rows):
        block = _Block(state.predictor, part)
        total += StepSums(len(part), block.squares, main_sums(block)).packed()
    return total


def in_blocks(rows: Rows) -> Iterator[Rows]:
    """Yield the rows in parts, so that the memory for their features stays small."""
    # An empty table yields one empty block. Otherwise it would be answered faster, and a server whose schema matches
    # only one person could tell from the time whether the site has that row.
    for first in range(0, max(1, len(rows)), BLOCK_ROWS):
        yield rows[first : first + BLOCK_ROWS]


def _neighbouring_knots(knots: Sequence[float], values: Floats) -> tuple[NDArray[np.intp], NDArray[np.intp], Floats]:
    """Return the indices of the knots below and above each value, and the interpolation weight of the one above.

    A missing value gives its whole weight to the index ``len(knots)``.
    """
    points = np.array(knots)
    is_missing = np.isnan(values)
    inside = np.where(is_missing, points[0], values).clip(points[0], points[-1])
    below = points.searchsorted(inside, side="right") - 1
    above = np.minimum(below + 1, len(points) - 1)
    distances = np.where(above > below, points[above] - points[below], 1.0)
    weights = (inside - points[below]) / distances
    below[is_missing] = len(points)
    return below, above, weights


def counts_at(knots: Sequence[float], values: Floats) -> Floats:
    """Return the counts of a ``Histogram``. Each value adds 1 to their sum."""
    below, above, weights = _neighbouring_knots(knots, values)
    size = len(knots) + 1
    return np.asarray(np.bincount(below, 1 - weights, size) + np.bincount(above, weights, size), np.float64)


def _counts(histograms: Sequence[Histogram], rows: Rows) -> Floats:
    """Return all histograms in one array. A row counts in each of the k histograms, so they are divided by √k."""
    counts = [counts_at(histogram.knots, values) for histogram, values in zip(histograms, rows.columns, strict=True)]
    return np.asarray(np.concatenate(counts) / math.sqrt(len(counts)))


def features_of(predictor: NoisyPredictor, rows: Rows) -> Floats:
    """Return the design matrix [width, n]: the constant for the intercept, and then the features of each input."""
    parts = [np.full((1, len(rows)), predictor.constant)]
    for features in predictor.features:
        below, above, weights = _neighbouring_knots(features.knots, rows.columns[features.input])
        values = np.array(features.values)  # [features of this input, knots + 1]
        parts.append(values.take(below, axis=1) * (1 - weights) + values.take(above, axis=1) * weights)
    all_features = np.vstack(parts)
    all_features[np.abs(all_features) < _SMALLEST_FEATURE] = 0
    return all_features


def _by_row(matrix: Floats, columns: Floats) -> Floats:
    """Return ``matrix @ columns``, with the same rounding for a table's row wherever it stands.

    The rounding of BLAS depends on the position. Removing one row would then change the results of other rows, and a
    crafted model could magnify these changes beyond the bound.
    """
    total = np.zeros((len(matrix), columns.shape[1]))
    for factors, column in zip(matrix.T, columns, strict=True):
        total += factors[:, None] * column
    return total


def outputs_of(predictor: NoisyPredictor, features: Floats) -> Floats:
    """Return the linear predictors [outputs, n]."""
    return _by_row(np.reshape(predictor.coefficients, (-1, predictor.width)), features)


def corners_of(classes: int) -> Floats:
    """Return a point for each class [classes, outputs], all at the distance 1 from each other (Helmert's contrasts).

    These *corners* replace one-hot labels. A prediction is a weighted mean of them, so no residual is longer than 1.
    """
    corners = np.zeros((classes, classes - 1))
    for later in range(1, classes):
        step = 1 / math.sqrt(2 * later * (later + 1))
        corners[:later, later - 1] = -step
        corners[later, later - 1] = later * step
    return corners


def probabilities_of(outputs: Floats) -> Floats:
    """Return the probability of each class [classes, n]. Its logit is the product of its corner and the outputs."""
    logits = _by_row(corners_of(len(outputs) + 1), outputs)
    odds = np.exp((logits - logits.max(axis=0)).clip(min=_SMALLEST_LOGIT))
    return np.asarray(odds / odds.sum(axis=0))


def triangle_of(symmetric: Floats) -> Floats:
    """Return the upper triangle as a vector. Entries off the diagonal are multiplied by √2, which keeps the norm."""
    rows, columns = np.triu_indices(len(symmetric))
    return np.asarray(symmetric[rows, columns] * np.where(rows == columns, 1.0, math.sqrt(2)))


def symmetric_of(triangle: Floats) -> Floats:
    """Undo ``triangle_of``."""
    # The triangle has size * (size + 1) / 2 entries, so twice its length lies between size² and (size + 1)².
    size = math.isqrt(2 * len(triangle))
    rows, columns = np.triu_indices(size)
    symmetric = np.empty((size, size))
    symmetric[rows, columns] = triangle / np.where(rows == columns, 1.0, math.sqrt(2))
    symmetric[columns, rows] = symmetric[rows, columns]
    return symmetric


class _Errors(NamedTuple):
    """The errors of a model on some rows.

    Attributes:
        residuals: the labels minus the predictions [outputs, n].
        slopes: the negative derivatives of the residuals by the outputs [outputs, outputs, n].
        largest_residual, largest_slope: for each row, the largest norms that any label could cause [n].
    """

    residuals: Floats
    slopes: Floats
    largest_residual: Floats
    largest_slope: Floats


def _class_errors(outputs: Floats, labels: Floats) -> _Errors:
    """Return the errors of a classifier. A residual is the corner of the row's class minus the expected corner."""
    corners = corners_of(len(outputs) + 1)
    probabilities = probabilities_of(outputs)
    expected = _by_row(corners.T, probabilities)
    by_class = corners[:, :, None] - expected  # The residual that each class would cause [classes, outputs, n].
    # The derivative of the expected corner is the covariance of the corners under the predicted probabilities.
    slopes = np.einsum("cn,cin,cjn->ijn", probabilities, by_class, by_class)
    return _Errors(
        residuals=corners[labels.astype(np.intp)].T - expected,
        slopes=slopes,
        largest_residual=np.linalg.norm(by_class, axis=1).max(axis=0),
        largest_slope=np.linalg.norm(slopes, axis=(0, 1)),
    )


def _continuous_errors(residuals: Floats) -> _Errors:
    """Return the errors for a numeric label under Huber's loss: a residual is clipped to ±1, and is flat beyond."""
    is_inside = np.abs(residuals) < 1
    ones = np.ones(residuals.shape[1])
    return _Errors(residuals.clip(-1, 1), is_inside[None].astype(np.float64), ones, ones)


class _Block:
    """Some rows, each with the largest weight up to 1 that keeps its gradient and its Hessian within the bound."""

    def __init__(self, predictor: NoisyPredictor, rows: Rows) -> None:
        self._scale = predictor.hessian_scale
        self._features = features_of(predictor, rows)
        outputs = outputs_of(predictor, self._features)
        if rows.formula.label.levels:
            self._errors = _class_errors(outputs, rows.labels)
        else:
            self._errors = _continuous_errors((rows.labels - predictor.centre) / predictor.reach - outputs)
        # A row's gradient is the outer product of its residual and its features, so their norms multiply. Its Hessian
        # contains the features twice.
        lengths = np.linalg.norm(self._features, axis=0)
        gradient_norms = lengths * self._errors.largest_residual
        hessian_norms = lengths * lengths * self._errors.largest_slope * self._scale
        self._weights = 1 / np.maximum(gradient_norms, hessian_norms).clip(min=1)
        # No residual is longer than 1, so this sum needs no weights to keep the bound.
        self.squares = float(np.square(self._errors.residuals).sum())

    def gradient(self) -> Floats:
        """Return the weighted gradient of the log-likelihood, one output after the other."""
        return np.ravel((self._errors.residuals * self._weights) @ self._features.T)

    def hessian(self) -> Floats:
        """Return the upper triangle of the weighted Hessian, multiplied by ``hessian_scale``."""
        outputs = len(self._errors.residuals)
        width = len(self._features)
        upper = np.zeros((outputs, width, outputs, width))
        for first, second in combinations_with_replacement(range(outputs), 2):
            weights = self._errors.slopes[first, second] * self._weights * self._scale
            upper[first, :, second] = (self._features * weights) @ self._features.T
        return triangle_of(upper.reshape(outputs * width, -1))
