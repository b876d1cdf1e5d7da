"""Divide the held-out examples into two halves: one to select the best round, and one to measure its model.

A model that was selected as the best on some examples has a better score on them than on new ones. So the score of the
best round comes from examples that took no part in the selection.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.schemas.results import Halves, Score

MIN_EXAMPLES = 20
"""With fewer examples, a half would say too little about a model."""
Indices = NDArray[np.int64]


@lru_cache(maxsize=4)
def halves_of(examples: int) -> tuple[Indices, Indices] | None:
    """Return the indices of both halves, or None if there are too few examples.

    They depend only on the number of examples, so that all runs with the same held-out examples have the same halves.
    """
    if examples < MIN_EXAMPLES:
        return None
    # Unlike numpy's permutations, the raw numbers are the same in each version of numpy.
    order = np.argsort(np.random.PCG64(0).random_raw(examples), kind="stable")
    return np.sort(order[: examples // 2]), np.sort(order[examples // 2 :])


def scores_of_halves(score: Callable[[Indices], Score], examples: int) -> Halves | None:
    """Return the scores of a model on each half of the examples, or None if there are too few.

    Args:
        score: returns the score on the examples with these indices.
        examples: the number of all examples.
    """
    if (halves := halves_of(examples)) is None:
        return None
    selection, report = map(score, halves)
    return Halves(selection=selection, report=report)
