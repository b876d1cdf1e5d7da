"""Choose the knots of a spline from pooled counts on a grid, so that no site has to reveal a value of a single row.

Every site derives the same grid from the column's centre and spread in the schema. It sends how many of its values are
nearest to each point. The server puts the knots of the column's spline at quantiles of the total.
"""

from __future__ import annotations

from decimal import Decimal
from functools import lru_cache

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.agents.core.schemas.fits import MAX_COEFFICIENTS
from fedbus.statistics.fits.formula import Variable

_POINTS_PER_SPREAD = 10
"""The evenly spaced part of a grid has at least this many points in a standard deviation, and fewer than 25."""
_EVEN_POINTS = 90
"""The evenly spaced points on each side of the centre. They reach 3.6 standard deviations or more."""
_MANTISSAS = ("1", "1.5", "2", "3", "5", "7")
_DECADES = range(-3, 2)
"""A grid also has each mantissa times these powers of ten, counted from the spread's order of magnitude.

These points suit skewed columns such as amounts of money, which crowd near 0 and have a long tail."""
_ROWS_BETWEEN_KNOTS = 10
"""Fewest rows from one knot to the next."""


@lru_cache(maxsize=MAX_COEFFICIENTS)
def grid_of(variable: Variable) -> Floats:
    """Return round numbers that depend only on the schema. Small whole numbers lie exactly on the grid."""
    spread = Decimal(variable.spread)
    widest = spread / _POINTS_PER_SPREAD
    # The step is 1, 2 or 5 times a power of ten.
    steps = [Decimal(digit).scaleb(widest.adjusted()) for digit in (1, 2, 5)]
    step = max(step for step in steps if step <= widest)
    middle = round(Decimal(variable.centre) / step)
    even = [(middle + offset) * step for offset in range(-_EVEN_POINTS, _EVEN_POINTS + 1)]
    positive = [Decimal(digits).scaleb(spread.adjusted() + decade) for decade in _DECADES for digits in _MANTISSAS]
    negative = [-point for point in positive]
    return np.unique(np.array([*even, *negative, 0, *positive], np.float64))


def counts_on(grid: Floats, numbers: Floats) -> Floats:
    """Return for each point of a grid how many numbers are nearest to it."""
    nearest = np.searchsorted((grid[:-1] + grid[1:]) / 2, numbers)
    return np.bincount(nearest, minlength=len(grid)).astype(np.float64)


def knots_of(grid: Floats, counts: Floats, most: int) -> tuple[tuple[float, ...], int]:
    """Return up to ``most`` knots at evenly spaced quantiles, and the index of the knot nearest to the median."""
    points = grid[counts > 0]
    # A point's rank is the number of rows at or below it, so searching the ranks finds a quantile.
    ranks = counts[counts > 0].cumsum()
    rows = ranks[-1]
    candidates = np.arange(len(points))
    if len(points) > most:
        # The outer knots stay a few rows inside, so that one outlier does not stretch the ends of the curve.
        margin = _ROWS_BETWEEN_KNOTS / 2
        wanted = np.clip(rows * np.arange(most) / (most - 1), margin, rows - margin)
        candidates = np.unique(ranks.searchsorted(wanted))
    # Drop each candidate that has too few rows between it and the previous knot.
    chosen = [candidates[0]]
    for index in candidates[1:]:
        if ranks[index] - ranks[chosen[-1]] >= _ROWS_BETWEEN_KNOTS:
            chosen.append(index)
    median = points[ranks.searchsorted(rows / 2)]
    return tuple(points[chosen].tolist()), int(np.abs(points[chosen] - median).argmin())
