"""Measure on how many rows a Newton step of a federated regression rests.

A site sends sums at coefficients that the server chooses. Extreme ones give nearly all the weight to a few rows, which
the sums would then reveal. The site detects that here, and refuses the step.
"""

from __future__ import annotations

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats

EXTREME_PREDICTOR = 30.0
"""Limit of a row's linear predictor (log-odds or log-hazard). Beyond it, the row gets no weight, or all of it."""
ROWS_PER_PARAMETER = 3
"""With fewer rows for each independent column of the design matrix, the sums come close to determining the rows."""


class Support:
    """Measures on how many rows a step rests. It never leaves the contributor.

    Attributes:
        extreme_rows: the number of rows with a predictor beyond ``EXTREME_PREDICTOR``.
    """

    def __init__(self) -> None:
        self.extreme_rows = 0
        # The sums of the weights and of their squares. The first ``add`` broadcasts them to one for each output.
        self._weights = np.zeros(1)
        self._squares = np.zeros(1)

    def add(self, weights: Floats, predictors: Floats) -> None:
        """Count rows with these weights in the Hessian and these linear predictors, both [outputs, n]."""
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


def fewest_rows(parameters: int, min_count: int) -> int:
    """Return how many rows the sums for so many independent columns need."""
    return max(2 * min_count, ROWS_PER_PARAMETER * parameters)
