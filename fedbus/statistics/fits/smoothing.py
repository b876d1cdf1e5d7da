"""Penalise the terms of an additive model, and choose the weights of the penalties from the pooled sums.

A penalty is a matrix S that adds ``weight * βᵀ S β`` to the loss. All curves share one penalty on their bends and one
on their slopes. All categories share a third, and all flags for missing values a fourth. The weights follow Wood and
Fasiolo, A generalized Fellner-Schall method (Biometrics 73, 2017).
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping
from typing import Literal, NamedTuple

import numpy as np

from fedbus.agents.core.learning.algebra import inverse, quadratic
from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.statistics.fits.basis import Basis, Curve
from fedbus.statistics.fits.model import TableModel
from fedbus.statistics.fits.newton import trace_with

_FIRST_WEIGHT = 10.0
_LIGHTEST, _HEAVIEST = 1e-2, 1e5
"""Limits of a weight. Beyond them, a penalty leaves a curve free or flat anyway, and the Hessian loses precision."""
_TINY = 1e-12
"""Keeps the weight finite if the penalised coefficients are all 0."""

Weights = Mapping[str, float]


class _Block(NamedTuple):
    """Neighbouring coefficients that are penalised together."""

    kind: Literal["knots", "levels", "missing"]
    size: int

    def penalties(self) -> dict[str, Floats]:
        """Return the block's matrices by name: second and first differences for a curve, or else a ridge."""
        identity = np.eye(self.size)
        if self.kind != "knots":
            return {self.kind: identity}
        slopes = np.diff(identity, 1, axis=0)
        bends = np.diff(identity, 2, axis=0)
        # The added constant penalises the square of the curve's mean height, which belongs in the intercept.
        return {"bends": bends.T @ bends, "slopes": slopes.T @ slopes + 1 / self.size**2}


def _blocks(basis: Basis) -> Iterator[tuple[int, _Block]]:
    """Yield each block with its first column."""
    for term, span in basis.spans():
        if not isinstance(term, Curve):
            yield span.start, _Block("levels", term.width)
            continue
        yield span.start, _Block("knots", len(term.knots))
        if term.has_flag:
            yield span.stop - 1, _Block("missing", 1)


def _weighted(matrices: Mapping[str, Floats], weights: Weights) -> Floats:
    return np.asarray(sum(weights[name] * matrix for name, matrix in matrices.items()))


class Penalties:
    """The penalty matrices of one model's basis. They are fixed, and only their weights change between steps."""

    def __init__(self, model: TableModel) -> None:
        assert model.basis is not None
        width = model.basis.width
        outputs = model.formula.outputs
        self._block_counts = Counter[_Block]()
        of_one_output = defaultdict[str, Floats](lambda: np.zeros((width, width)))
        for first, block in _blocks(model.basis):
            self._block_counts[block] += outputs
            span = slice(first, first + block.size)
            for name, matrix in block.penalties().items():
                of_one_output[name][span, span] = matrix
        # Each class but the first, the reference, has an output. This penalises each class's distance from the mean of
        # all classes, so the choice of the reference changes no prediction. The factor 2 makes it 1 for one output.
        between_outputs = 2 * (np.eye(outputs) - 1 / (outputs + 1))
        self._matrices = {
            name: np.kron(between_outputs, matrix).astype(np.float64) for name, matrix in of_one_output.items()
        }
        self.first_weights = dict.fromkeys(self._matrices, _FIRST_WEIGHT)

    def matrix(self, weights: Weights) -> Floats:
        """Return the weighted sum of the penalties."""
        return _weighted(self._matrices, weights)

    def updated(self, weights: Weights, coefficients: Floats, covariance: Floats, variance: float) -> dict[str, float]:
        """Return better weights, by one Fellner-Schall step.

        Args:
            coefficients, covariance: the solution with the present ``weights``, and its inverse penalised Hessian.
            variance: that of the residuals for a numeric label, or else 1.
        """
        without_data = self._prior_traces(weights)
        updated = {}
        for name, matrix in self._matrices.items():
            # The new weight is the degrees of freedom that the data use under this penalty, per unit of βᵀ S β.
            freedom = weights[name] * (without_data[name] - trace_with(covariance, matrix))
            weight = variance * freedom / (quadratic(matrix, coefficients) + _TINY)
            updated[name] = min(max(weight, _LIGHTEST), _HEAVIEST)
        return updated

    def _prior_traces(self, weights: Weights) -> dict[str, float]:
        """Return the trace of each penalty times the inverse of their sum. Equal blocks are inverted only once."""
        traces = dict.fromkeys(weights, 0.0)
        for block, count in self._block_counts.items():
            penalties = block.penalties()
            prior = inverse(_weighted(penalties, weights))
            for name, matrix in penalties.items():
                traces[name] += count * trace_with(prior, matrix)
        return traces
