"""Convert how much each example counts in each class, between a matrix and the short form that events have."""

from __future__ import annotations

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.schemas.photo_labels import MAX_WEIGHTS, WHOLE_WEIGHT, Weights
from fedbus.agents.core.schemas.run_config import RunConfig

MOST_CLASSES = 8
"""Most classes in which one example counts. Further ones have hardly any weight."""


def weighs_labels(config: RunConfig) -> bool:
    """Return whether a run's examples can have weights, which needs a labeller and class sums."""
    return config.has_class_sums and config.labelling.provider != "truth" and not config.population.keeps_examples


def as_weights(matrix: NDArray[np.float64]) -> Weights:
    """Return the short form of a user's weights [examples, classes], whose rows add up to 1 at most.

    Each example keeps its largest weights, as many as fit. A user with more than ``MAX_WEIGHTS`` examples gets none.
    """
    if not 0 < len(matrix) <= MAX_WEIGHTS:
        return ()
    kept = min(MOST_CLASSES, MAX_WEIGHTS // len(matrix))
    return tuple(_largest(row, kept) for row in matrix)


def _largest(row: NDArray[np.float64], kept: int) -> tuple[tuple[int, int], ...]:
    classes = np.argsort(-row, kind="stable")[:kept]
    # Rounding the running total, and not each weight, keeps their sum within ``WHOLE_WEIGHT``.
    totals = np.rint(WHOLE_WEIGHT * np.cumsum(row[classes])).astype(int)
    weights = np.diff(totals, prepend=0)
    return tuple((int(label), int(weight)) for label, weight in zip(classes, weights, strict=True) if weight)


def as_matrix(weights: Weights, classes: int) -> NDArray[np.float64]:
    """Return weights [examples, classes], in which an example that counts once has the sum 1."""
    matrix = np.zeros((len(weights), classes))
    for row, pairs in zip(matrix, weights, strict=True):
        for label, weight in pairs:
            row[label] += weight / WHOLE_WEIGHT
    return matrix


def weights_problem(weights: Weights, examples: int, classes: int) -> str:
    """Return why weights do not fit this many examples and classes, or an empty text."""
    if len(weights) not in (0, examples):
        return f"weights are for {len(weights)} examples instead of {examples}"
    for pairs in weights:
        if any(label >= classes for label, _ in pairs):
            return f"weights name a class above {classes - 1}"
        if sum(weight for _, weight in pairs) > WHOLE_WEIGHT:
            return f"weights of an example add up to more than {WHOLE_WEIGHT}"
    return ""
