"""Compute precision, recall, F1 and AUC of each class, and their unweighted means over the classes.

A class without examples has none of the four, and the means leave it out. So all rounds of a run average over the same
classes. A class that the model never predicts has a precision of 0.

The AUC of a class is the chance that one of its examples gets a higher probability for it than an example of another
class does. Equal probabilities count half. It needs examples of at least two classes.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.schemas.measures import MEASURES, Counts

Values = tuple[float | None, ...]
"""One value from 0 to 1 for each class, or None where it is undefined."""


class ClassMeasures(NamedTuple):
    """The measures of each class. ``auc`` is empty if it is unknown."""

    precision: Values
    recall: Values
    f1: Values
    auc: Values = ()

    def means(self) -> dict[str, float | None]:
        """Return the mean of each measure over the classes that have it, by the name of its field in ``Score``."""
        means = {}
        for name, values in self._asdict().items():
            defined = [value for value in values if value is not None]
            means[name] = math.fsum(defined) / len(defined) if defined else None
        return means

    def of(self, measure: str, index: int) -> float | None:
        """Return one measure of the class with this index."""
        values: Values = getattr(self, measure)
        return values[index] if values else None


def measures_of(counts: Counts, auc: Values) -> ClassMeasures:
    """Return the measures of each class, from its numbers of correct predictions, examples and predictions."""
    rows = list(zip(*counts, strict=True))
    # The measures with a ``class_formula`` are precision, recall and F1.
    counted = {
        key: tuple(formula(correct, true, predicted) if true else None for correct, true, predicted in rows)
        for key, measure in MEASURES.items()
        if (formula := measure.class_formula)
    }
    return ClassMeasures(**counted, auc=auc)


def aucs(
    probabilities: NDArray[np.float64], labels: NDArray[np.int64], parts: Sequence[NDArray[np.int64]]
) -> list[Values]:
    """Return the AUC of each class on all examples, and then on each part of them.

    The AUC follows from the ranks of a class's examples (Mann-Whitney U). A rank among all examples is the sum of the
    ranks in the parts, so each probability is sorted only once.

    Args:
        probabilities: [n, classes], or other numbers with the same order in each column.
        labels: [n].
        parts: the indices of the examples in each part, such as a half of the test set. Each is in exactly one part.
    """
    results: list[list[float | None]] = [[None] * probabilities.shape[1] for _ in range(1 + len(parts))]
    sizes = [len(labels), *map(len, parts)]
    labels_by_part = [labels[part] for part in parts]
    for label in np.flatnonzero(np.bincount(labels)).tolist():
        # Each part has a column with the class's probability for all its examples. The *positives* are its entries for
        # the examples that really have the class.
        class_probabilities = probabilities[:, label].copy()
        columns = [class_probabilities.take(part) for part in parts]
        positives = [
            np.sort(column.compress(part_labels == label))
            for column, part_labels in zip(columns, labels_by_part, strict=True)
        ]
        # Probabilities below those of all positives need only be counted. For a trained model, these are most. So
        # ``upper`` has for each part only its other probabilities, sorted, and its full size.
        lowest = min(values[0] for values in positives if len(values))
        upper = [(np.sort(column.compress(column >= lowest)), len(column)) for column in columns]
        # ``ranks[i][j]`` compares each positive of part i with each example of part j. It counts 2 for a higher
        # probability and 1 for a tie, so that it stays an integer.
        ranks = [[_doubled_ranks(values, largest, size) for largest, size in upper] for values in positives]
        # Like ``results`` and ``sizes``, the next two lists begin with all examples, and then have each part.
        ranks_among_all = sum(map(sum, ranks))
        ranks_within_parts = [row[part] for part, row in enumerate(ranks)]
        doubled = [ranks_among_all, *ranks_within_parts]
        counts = [sum(map(len, positives)), *map(len, positives)]
        for result, total, count, size in zip(results, doubled, counts, sizes, strict=True):
            # The AUC stays None unless there are both positives and negatives.
            if 0 < count < size:
                # Subtract the comparisons of the positives with each other, which contribute count². Then divide by
                # twice the number of pairs of a positive and a negative, because the ranks are doubled.
                result[label] = (total - count**2) / (2 * count * (size - count))
    return [tuple(result) for result in results]


def _doubled_ranks(values: NDArray[np.float64], upper: NDArray[np.float64], size: int) -> int:
    """Count the pairs of a value and a smaller entry of a column twice, and those with an equal entry once.

    The column has ``size`` entries. ``upper`` has the largest in ascending order, and the others are below all values.
    """
    ranks = upper.searchsorted(values, "left") + upper.searchsorted(values, "right")
    return int(ranks.sum()) + 2 * len(values) * (size - len(upper))
