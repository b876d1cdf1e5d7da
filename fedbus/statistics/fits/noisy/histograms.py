"""Find the distribution of each variable from noisy counts. Each round moves a number's knots to its quantiles.

With differential privacy, a site cannot send quantiles. So the server sends it a histogram with knots (``asked``), and
the site returns noisy counts.

``noise`` is always the standard deviation of one count in the total of all sites.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from decimal import Decimal

import numpy as np

from fedbus.agents.core.learning.algebra import dot
from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.statistics.fits.formula import Variable
from fedbus.statistics.fits.noisy_state import Histogram

_MOST_QUANTILES = 10
MOST_KNOTS = _MOST_QUANTILES + 2
"""Most knots of a number: its quantiles, and one knot beyond each end."""
_FEWEST_KNOTS = 4
_FIRST_KNOTS = (-3.0, -1.5, -0.5, 0.0, 0.5, 1.0, 2.0, 4.0)
"""The knots of the first round, in standard deviations from the schema's mean. Long tails are usually on the right."""
_COMMON_VALUES = (0.0, 1.0)
"""Many rows have exactly these numbers, so each replaces the first knot that is nearest to it."""
_CLEAR_KNOT = 1.5
_CLEAR_MISSING = 3.0
_CLEAR_LEVEL = 1.0
"""A count is *clear* if it is too large to be mere noise. These are the multiples of the noise that it must exceed at a
numeric knot, for the missing values, and for a category. Most columns have no missing values, so these need
the strongest evidence."""
_ROWS_PER_KNOT = 4.0
"""The rows that a new knot should have, in deviations of the noise."""
_ROUNDING_SHARE = 0.5
"""A knot is rounded to a power of ten below this share of the distance to its neighbours."""


def fixed_knots(variable: Variable) -> int:
    """Return the number of a variable's categories, or 0 for a numeric variable, whose knots move."""
    return 2 if variable.is_yes_no else len(variable.levels)


def first_histogram(variable: Variable) -> Histogram:
    """Return the first round's knots, from the rough mean and standard deviation in the table's public schema."""
    if fixed_knots(variable):
        return Histogram(knots=tuple(range(fixed_knots(variable))))
    knots = variable.centre + variable.spread * np.array(_FIRST_KNOTS)
    # 0 comes last, so it wins if the same knot is nearest to both values.
    for value in reversed(_COMMON_VALUES):
        if knots[0] < value < knots[-1]:
            knots[np.abs(knots - value).argmin()] = value
    return Histogram(knots=_rounded(knots))


def split_counts(total: Floats, asked: Sequence[Histogram]) -> list[Floats]:
    """Return the counts of each variable in the total of a round."""
    ends = np.cumsum([len(histogram.knots) + 1 for histogram in asked])
    # The sites have divided their counts by this root, so that one row adds at most the norm 1.
    return np.split(total * math.sqrt(len(asked)), ends[:-1])


def rows_in(counts: Sequence[Floats]) -> float:
    """Estimate the number of rows. The counts of each variable add up to it, apart from their noise.

    The variance of such a total grows with its number of counts, so the mean weighs each total by the inverse.
    """
    weights = [1 / len(of_variable) for of_variable in counts]
    return math.fsum(math.fsum(of_variable) / len(of_variable) for of_variable in counts) / math.fsum(weights)


def averaged(asked: Histogram, counts: Floats, rounds: int) -> Histogram:
    """Return the mean counts of ``rounds`` rounds. ``asked`` has the mean so far, and ``counts`` the latest round."""
    # In the first round, ``asked`` has no counts yet.
    earlier = np.array(asked.counts or counts)
    return Histogram(knots=asked.knots, counts=tuple(earlier + (counts - earlier) / rounds))


def clear_levels(histogram: Histogram, noise: float) -> Histogram:
    """Set the counts of categories that may be mere noise to 0. The largest stays positive, so that shares exist."""
    counts = np.array(histogram.counts[:-1])
    clear = np.where(counts > _CLEAR_LEVEL * noise, counts, 0.0)
    clear[counts.argmax()] = max(counts.max(), noise)
    return Histogram(knots=histogram.knots, counts=(*clear, _clear_missing(histogram.counts[-1], noise)))


def _clear_missing(count: float, noise: float) -> float:
    return count if count > _CLEAR_MISSING * noise else 0.0


def clear_knots(asked: Histogram, counts: Floats, noise: float) -> Histogram:
    """Keep the knots of a number that clearly have rows, and at least two."""
    at_knots = counts[:-1]
    fullest = int(at_knots.argmax())
    is_kept = at_knots > _CLEAR_KNOT * noise
    is_kept[fullest] = True
    if np.count_nonzero(is_kept) == 1:
        # Interpolation needs a second knot, so the fuller neighbour stays too.
        is_neighbour = np.abs(np.arange(len(at_knots)) - fullest) == 1
        is_kept[np.where(is_neighbour, at_knots, -np.inf).argmax()] = True
    # Noise can make a count negative. A small positive floor keeps the ranks of the knots strictly ascending.
    kept = at_knots[is_kept].clip(min=noise / 2)
    return Histogram(knots=tuple(np.array(asked.knots)[is_kept]), counts=(*kept, _clear_missing(counts[-1], noise)))


def refined(histogram: Histogram, noise: float, most_knots: int) -> Histogram:
    """Return the knots of the next round: quantiles that lie a little denser in the tails."""
    if len(histogram.knots) < 2 or histogram.knots == _COMMON_VALUES:
        # A constant, or a number that is only 0 or 1, has no further quantiles.
        return Histogram(knots=histogram.knots)
    # Each count gets the same noise, so few rows afford only few knots. The caller's ``most_knots`` overrules even
    # ``_FEWEST_KNOTS``. Knots beyond the ends get only the room that the quantiles leave within that limit.
    affordable = int(math.fsum(histogram.counts[:-1]) / (_ROWS_PER_KNOT * noise))
    count = min(max(affordable, _FEWEST_KNOTS), _MOST_QUANTILES, most_knots)
    even = np.arange(count) / (count - 1)
    ranks = ranks_of(histogram)
    # ``smooth_step`` moves evenly spaced ranks towards 0 and 1. Their mean with the even ones goes half that way.
    wanted = ((even + smooth_step(even)) / 2).clip(ranks[0], ranks[-1])
    # Interpolate without ``np.interp``, whose last bits depend on the processor. All machines must get the same knots.
    above = ranks.searchsorted(wanted).clip(min=1)
    weights = (wanted - ranks[above - 1]) / (ranks[above] - ranks[above - 1])
    knots = np.array(histogram.knots)
    quantiles = knots[above - 1] * (1 - weights) + knots[above] * weights
    beyond = [*_beyond_ends(histogram, noise)][: most_knots - count]
    return Histogram(knots=_rounded(np.append(quantiles, beyond)))


def _beyond_ends(histogram: Histogram, noise: float) -> Iterator[float]:
    """Yield a further knot beyond each outer knot that has many rows, because these rows may belong to a long tail.

    A fitted curve is flat beyond its outer knots, so the rows of a tail would bias its value at the end.
    """
    _, deviation = moments_of(histogram)
    counts = histogram.counts[:-1]
    for end, direction in ((-1, 1), (0, -1)):
        knot = histogram.knots[end]
        if counts[end] > _ROWS_PER_KNOT * noise and knot not in _COMMON_VALUES:
            further = knot + direction * deviation
            # A positive variable is probably an amount or a count, so its new knot stops at 0.
            yield max(further, 0.0) if knot > 0 else further


def smooth_step(fractions: Floats) -> Floats:
    """Approximate (1 - cos(π x)) / 2 for x from 0 to 1 by a cubic, which gives the same bits on every processor."""
    return fractions * fractions * (3 - 2 * fractions)


def _rounded(knots: Floats) -> tuple[float, ...]:
    """Round knots, so that reports have short numbers, and whole numbers often lie on a knot."""
    knots = np.unique(knots)
    if len(knots) < 2:
        return tuple(knots)
    distances = np.gradient(knots)
    decimals = [-Decimal(distance * _ROUNDING_SHARE).adjusted() for distance in distances]
    # Adding 0.0 turns -0.0 into 0.0.
    return tuple(sorted({round(knot, digits) + 0.0 for knot, digits in zip(knots.tolist(), decimals, strict=True)}))


def shares_of(counts: Sequence[float]) -> Floats:
    """Return counts as shares of their sum."""
    return np.array(counts, np.float64) / math.fsum(counts)


def ranks_of(histogram: Histogram) -> Floats:
    """Return for each knot the share of the numbers below it. Half of the knot's own count is taken to lie below."""
    shares = shares_of(histogram.counts[:-1])
    return shares.cumsum() - shares / 2


def moments_of(histogram: Histogram) -> tuple[float, float]:
    """Return roughly the mean and the standard deviation of the numbers."""
    shares = shares_of(histogram.counts[:-1])
    knots = np.array(histogram.knots)
    mean = dot(shares, knots)
    return mean, math.sqrt(dot(shares, np.square(knots - mean)))
