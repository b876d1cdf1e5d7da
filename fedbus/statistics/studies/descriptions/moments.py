"""Compute means and standard deviations of any scale in two rounds.

The first round finds a centre and a unit. The second has the distances from that centre, whose squares do not cancel.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import NamedTuple

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats

_UNITS_IN_NORM = 2.0**48
"""The squares then add up to at most 2**96, near the top of a wide sum, so that tiny distances keep their digits."""
_SMALLEST_NORM = 2.0**-48
"""The first round can have rounded a smaller one away."""
_ROUNDING = 1e-12
"""The numbers are constant if centring leaves a smaller share of their squares."""


class Scale(NamedTuple):
    """The centre from which sites measure distances, and their unit."""

    centre: float
    unit: float

    @classmethod
    def of(cls, rows: int, total: float, norm: float) -> Scale:
        """Choose from the total of the sites' ``rough`` sums."""
        return cls(total / max(rows, 1), max(norm, _SMALLEST_NORM) / _UNITS_IN_NORM)


class SiteMoments(NamedTuple):
    """A site's sums around its own centre. It sends only what follows from these, whatever scale it is given."""

    rows: int
    centre: float
    distances: float
    squares: float

    @classmethod
    def of(cls, numbers: Floats) -> SiteMoments:
        """Sum the numbers. ``widened`` refuses any overflow later."""
        with np.errstate(all="ignore"):
            centre = float(numbers.sum()) / max(len(numbers), 1)
            distances = numbers - centre
            return cls(len(numbers), centre, float(distances.sum()), float(np.square(distances).sum()))

    def rough(self) -> tuple[float, float]:
        """Return the sum of the numbers, and their Euclidean norm."""
        total = self.rows * self.centre
        return total, math.sqrt(self.squares + total * self.centre)

    def around(self, scale: Scale) -> tuple[float, float]:
        """Return the sum of the distances on a scale, and that of their squares."""
        shift = self.centre - scale.centre
        distances = self.distances + self.rows * shift
        squares = self.squares + shift * (self.distances + distances)
        return distances / scale.unit, squares / scale.unit / scale.unit


class Moments(NamedTuple):
    """The number, the mean and the sample variance of some numbers."""

    rows: int
    mean: float
    variance: float

    @classmethod
    def of(cls, rows: int, scale: Scale, distances: float, squares: float) -> Moments:
        """Solve from the total of the sites' sums ``around`` a scale."""
        shift = distances / max(rows, 1)
        centred = squares - shift * distances
        varies = rows > 1 and centred > _ROUNDING * abs(squares)
        variance = centred / (rows - 1) if varies else 0.0
        return cls(rows, scale.centre + shift * scale.unit, variance * scale.unit * scale.unit)

    @classmethod
    def pooled(cls, groups: Sequence[Moments]) -> Moments:
        """Return the moments of several groups together."""
        rows = sum(group.rows for group in groups)
        if not rows:
            return cls(0, 0.0, 0.0)
        centre = max(groups, key=lambda group: group.rows).mean
        mean = centre + sum(group.rows * (group.mean - centre) for group in groups) / rows
        within = sum(max(group.rows - 1, 0) * group.variance for group in groups)
        between = sum(group.rows * (group.mean - mean) ** 2 for group in groups)
        return cls(rows, mean, (within + between) / max(rows - 1, 1))

    @property
    def deviation(self) -> float:
        """The standard deviation."""
        return math.sqrt(self.variance)
