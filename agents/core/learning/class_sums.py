"""Compute the class sums of a user's examples, which are its update in a run that only solves for a linear head."""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import NamedTuple

import numpy as np
from numpy.typing import ArrayLike, NDArray

from fedbus.agents.core.learning.limits import FRACTION_BITS
from fedbus.agents.core.learning.matrices import product
from fedbus.agents.core.schemas.photo_labels import WHOLE_WEIGHT
from fedbus.bus.errors import FedbusError

Floats = NDArray[np.float64]
_ROUNDING = 1.001
"""Factor by which a sum may exceed its exact limit, because a client computes with float32."""
_SCATTER_ROUNDING = 1e-3
"""Most that rounding can make an eigenvalue of a scatter negative."""
_SHORTEST, _LONGEST = 1e-3, 1e5
"""Limits of the mean length of features. Those of known encoders are from 1 to 100."""


class ImpossibleSumsError(FedbusError):
    """An update has class sums that no examples can have."""

    code = "magnitude"


class HeadShape(NamedTuple):
    """The numbers of a linear head's outputs and inputs."""

    classes: int
    features: int

    def sums(self, *, with_gram: bool) -> int:
        """Return the number of values in an update."""
        counts_sums_and_length = self.classes + self.classes * self.features + 1
        triangle = self.features * (self.features + 1) // 2
        return counts_sums_and_length + (triangle if with_gram else 0)


@dataclass(frozen=True)
class ClassSums:
    """Sums over the features of some examples, each scaled to length 1.

    Attributes:
        counts: the number of examples in each class, [classes]. With weights, it is their sum.
        by_class: the sum of each class, [classes, features].
        length: the sum of the lengths before the scaling.
        gram: the sum of the outer products, [features, features], or None. It is large, so only users with many
            examples send it.
    """

    counts: Floats
    by_class: Floats
    length: float
    gram: Floats | None = None

    @classmethod
    def of(cls, features: ArrayLike, labels: ArrayLike, classes: int, *, with_gram: bool = False) -> ClassSums:
        """Return the sums of examples, from their features [n, features] and their class indices [n]."""
        rows = np.asarray(features, np.float64)
        indices = np.asarray(labels, np.int64)
        units = unit_rows(rows)
        by_class = np.zeros((classes, rows.shape[1]))
        np.add.at(by_class, indices, units)
        counts = np.bincount(indices, minlength=classes).astype(np.float64)
        return cls(counts, by_class, float(lengths_of(rows).sum()), units.T @ units if with_gram else None)

    @classmethod
    def weighted(cls, features: ArrayLike, weights: Floats, *, with_gram: bool = False) -> ClassSums:
        """Return the sums of examples that count in each class with a weight, [n, classes]."""
        rows = np.asarray(features, np.float64)
        units = unit_rows(rows)
        totals = weights.sum(axis=1)
        gram = product(units.T, units * totals[:, None]) if with_gram else None
        return cls(weights.sum(axis=0), weights.T @ units, float(totals @ lengths_of(rows)), gram)

    @classmethod
    def read(cls, values: Floats, shape: HeadShape) -> ClassSums:
        """Unpack the flat array that the method ``values`` returns. Its size shows whether it has a Gram matrix."""
        end = shape.sums(with_gram=False)
        counts, by_class, (length,), triangle = np.split(values, [shape.classes, end - 1, end])
        gram = _symmetric(triangle, shape.features) if triangle.size else None
        return cls(counts, by_class.reshape(shape), float(length), gram)

    def values(self) -> Floats:
        """Return the counts, the sums by class, the length, and the upper triangle of any Gram matrix, row by row."""
        parts = [self.counts, self.by_class.ravel(), np.array([self.length])]
        if self.gram is not None:
            parts.append(self.gram[_upper_triangle(len(self.gram))])
        return np.concatenate(parts)

    def integers(self) -> NDArray[np.int64]:
        """Return the values in fixed point, as an update has them."""
        return np.rint(self.values() * 2.0**FRACTION_BITS).astype(np.int64)

    @property
    def examples(self) -> int:
        """The number of examples. With weights, it is their sum, rounded up."""
        return math.ceil(float(self.counts.sum()))

    def check(self, most_examples: int, *, has_weights: bool = False) -> None:
        """Raise ImpossibleSumsError unless up to ``most_examples`` examples can have these sums.

        This limits a hostile client. Each example has length 1, so it adds at most 1 to the length of its class's sum
        and to the trace of the Gram matrix.
        """
        smallest_count = 1 / WHOLE_WEIGHT if has_weights else 1.0
        if (self.counts < 0).any() or (self.counts % smallest_count).any() or self.examples > most_examples:
            raise ImpossibleSumsError(f"the counts of the classes are not those of up to {most_examples} examples")
        if (lengths_of(self.by_class) > _ROUNDING * self.counts).any():
            raise ImpossibleSumsError("the sum of a class is longer than its number of examples")
        if not _SHORTEST * self.counts.sum() <= self.length <= _LONGEST * self.examples:
            raise ImpossibleSumsError(f"the mean length of the features is not from {_SHORTEST:g} to {_LONGEST:g}")
        if self.gram is not None:
            self._check_gram(self.gram)

    def _check_gram(self, gram: Floats) -> None:
        """Raise ImpossibleSumsError unless the Gram matrix fits the sums. Another one could ruin the head."""
        if gram.trace() > _ROUNDING * self.examples:
            raise ImpossibleSumsError("the trace of the Gram matrix is larger than the number of examples")
        has_examples = self.counts > 0
        sums = self.by_class[has_examples]
        scatter = gram - sums.T @ (sums / self.counts[has_examples, None])
        scatter[np.diag_indices_from(scatter)] += _SCATTER_ROUNDING
        try:
            # No bit of the result reaches the model, so the fast LAPACK serves.
            np.linalg.cholesky(scatter)
        except np.linalg.LinAlgError:
            raise ImpossibleSumsError("the Gram matrix does not belong to the sums of the classes") from None

    def __add__(self, other: ClassSums) -> ClassSums:
        """Return the sums of the examples of both. They have a Gram matrix if both have one."""
        gram = None if self.gram is None or other.gram is None else self.gram + other.gram
        return ClassSums(self.counts + other.counts, self.by_class + other.by_class, self.length + other.length, gram)


def lengths_of(rows: Floats) -> Floats:
    """Return the L2 norm of each row. A cumulative sum has the same bits on every processor."""
    squares = rows * rows
    lengths: Floats = np.sqrt(np.cumsum(squares, axis=1, out=squares)[:, -1])
    return lengths


def unit_rows(rows: Floats) -> Floats:
    """Return the rows scaled to length 1. Rows of zeros stay."""
    lengths = lengths_of(rows)[:, None]
    return rows / np.where(lengths > 0, lengths, 1)


def _symmetric(triangle: Floats, size: int) -> Floats:
    """Return the symmetric matrix with this upper triangle."""
    matrix = np.zeros((size, size))
    upper = _upper_triangle(size)
    matrix[upper] = triangle
    matrix.T[upper] = triangle
    return matrix


def _upper_triangle(size: int) -> NDArray[np.bool_]:
    """Return a mask of the diagonal and all above it. It selects several times as fast as ``np.triu_indices``."""
    return ~np.tri(size, k=-1, dtype=np.bool_)
