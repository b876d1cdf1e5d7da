"""Measure on how many rows a Newton step of a federated regression rests.

A site sends sums at coefficients that the server chooses. Extreme ones give nearly all the weight to a few rows, which
the sums would then reveal. The site detects that here, and refuses the step.
"""

from __future__ import annotations

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.data.person_counts import EACH_ROW, Persons, joined_persons

EXTREME_PREDICTOR = 30.0
"""Limit of a row's linear predictor (log-odds or log-hazard). Beyond it, the row gets no weight, or all of it."""
ROWS_PER_PARAMETER = 3
"""With fewer rows for each independent column of the design matrix, the sums come close to determining the rows."""


class Support:
    """Measures on how many persons a step rests. It never leaves the contributor."""

    def __init__(self) -> None:
        # The sums of the weights and of their squares. The first ``add`` broadcasts them to one for each output.
        self._weights = np.zeros(1)
        self._squares = np.zeros(1)
        self._extreme_rows = 0
        self._extreme_persons: list[Persons] = []
        # A person can have rows in several blocks, so such weights are summed only at the end.
        self._blocks: list[tuple[Floats, Persons]] = []

    def add(self, weights: Floats, predictors: Floats, persons: Persons = EACH_ROW) -> None:
        """Count rows with these weights in the Hessian and these linear predictors, both [outputs, n]."""
        self._weights = self._weights + weights.sum(axis=1)
        is_extreme = np.asarray(~(np.abs(predictors) <= EXTREME_PREDICTOR).all(axis=0))
        self._extreme_rows += int(np.count_nonzero(is_extreme))
        if persons.recur:
            self._blocks.append((weights, persons))
            self._extreme_persons.append(persons[is_extreme])
        else:
            self._squares = self._squares + (weights**2).sum(axis=1)

    @property
    def noun(self) -> str:
        """What its two numbers count, in the plural."""
        return joined_persons(self._extreme_persons).noun

    @property
    def extreme_rows(self) -> int:
        """The number of persons with a predictor beyond ``EXTREME_PREDICTOR``."""
        return joined_persons(self._extreme_persons).total(self._extreme_rows)

    @property
    def effective_rows(self) -> float:
        """The effective number of persons of the output that has the fewest."""
        squares = self._squares
        if self._blocks:
            owners = joined_persons([persons for _, persons in self._blocks]).owners()
            by_output = np.hstack([weights for weights, _ in self._blocks])
            squares = np.array([(np.bincount(owners, weights) ** 2).sum() for weights in by_output])
        return float(effective_count(self._weights, squares).min())


def effective_count(weights: Floats, squares: Floats) -> Floats:
    """Return Kish's effective sample size from the sums of weights and of their squares; 0 if all weights are 0."""
    return np.asarray(np.divide(weights**2, squares, out=np.zeros_like(weights), where=squares > 0))


def fewest_rows(parameters: int, min_count: int) -> int:
    """Return how many persons the sums for this many independent columns need."""
    return max(2 * min_count, ROWS_PER_PARAMETER * parameters)
