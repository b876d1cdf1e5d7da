"""Encode each input as a few features for the fit, and as the term in which the result is reported.

A large feature takes much of a row's bound, which leaves the other features less signal against the same noise.
Features are therefore centred, and those that probably matter little are scaled down. With this scaling, one prior
suits all coefficients.
"""

from __future__ import annotations

import math
from typing import NamedTuple

import numpy as np

from fedbus.agents.core.learning.algebra import applied, product
from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.statistics.fits.basis import Curve, Levels, Slope, Term
from fedbus.statistics.fits.formula import Variable
from fedbus.statistics.fits.noisy.histograms import fixed_knots, moments_of, ranks_of, shares_of, smooth_step
from fedbus.statistics.fits.noisy_state import Histogram

_FLAG_HEIGHT = math.sqrt(2)
"""The difference between the two values of a flag's feature.

This height equals the distance between two categories in a one-hot encoding.
"""
_SLOPE_HEIGHT = math.sqrt(0.5)
"""The rise of a slope's feature in one standard deviation. Its variance is then 1/2, as for a curve's first cosine."""
_TREND_HEIGHT = 0.4
"""The rise of a curve's straight feature in one standard deviation."""
_SLOPE_REACH = 1_000.0
"""Deviations from the mean up to which a slope is straight. Rows so far out have nearly no weight."""
_RAREST_SHARE = 0.02
"""A rarer category is scaled like one with this share, because its count is mostly noise."""


class InputFeatures(NamedTuple):
    """The features of an input.

    Attributes:
        values: the features at the knots and for a missing value [features, knots + 1].
        covariance: the covariance of the features, estimated from the histogram.
        columns, offsets: the map from the term to the features, [features, the term's width] and [features]. For any
            row, features = columns @ (the term's entries in the design matrix) + offsets.
    """

    term: Term
    knots: tuple[float, ...]
    values: Floats
    covariance: Floats
    columns: Floats
    offsets: Floats


def additive_encoding(index: int, variable: Variable, histogram: Histogram) -> InputFeatures | None:
    """Encode input ``index`` for the additive model: a number as a curve, and categories one-hot.

    Return None if the counts show only one value.
    """
    present = np.flatnonzero(histogram.counts).tolist()
    if len(present) < 2:
        return None
    if not variable.levels:
        return _curve(index, histogram)
    # Each level that occurs gets a feature, and so do missing values.
    values = np.eye(len(histogram.counts))[present]
    if len(present) == 2:
        # Two categories need only one feature, a flag. It lies half of its height below or above 0.
        values = (values[1:] - values[:1]) * (_FLAG_HEIGHT / 2)
    term = Levels(input=index, levels=tuple(present), reference=present[0])
    return _centred(term, histogram, values, values[:, present])


def _curve(index: int, histogram: Histogram) -> InputFeatures:
    """Return a straight line, and cosines over the knots. Each further cosine is smaller, so the curve is smooth."""
    knots = len(histogram.knots)
    ranks = ranks_of(histogram)
    # As in a discrete cosine transform, the knots sit at the middles of equal parts of [0, 1]. A constant and
    # knots - 1 cosines can then take any values there.
    positions = (np.arange(knots) + 0.5) / knots
    waves = _waves(positions, count=knots - 1)
    if knots > 2:
        # Cosines flatten towards the ends, where a straight effect is largest.
        mean, deviation = moments_of(histogram)
        waves = np.vstack([waves, (np.array(histogram.knots) - mean) * (_TREND_HEIGHT / deviation)])
    # Centre each feature over the rows that have a value. Then append a 0 as its entry for missing values.
    waves -= applied(waves, shares_of(histogram.counts[:-1]))[:, None]
    values = np.pad(waves, ((0, 0), (0, 1)))
    median = int(np.abs(ranks - 0.5).argmin())
    term = Curve(input=index, knots=histogram.knots, median=median, has_flag=histogram.counts[-1] > 0)
    if not term.has_flag:
        # The counts show no missing values. Any that occur are treated like the median.
        values[:, -1] = values[:, median]
        return _centred(term, histogram, values, waves)
    missing_flag = _FLAG_HEIGHT * np.eye(knots + 1)[-1]
    values = np.vstack([values, missing_flag])
    # A ``Curve`` imputes a missing value with its median knot, so its column for missing values carries only the
    # difference from that knot.
    columns = values.copy()
    columns[:, -1] -= values[:, median]
    return _centred(term, histogram, values, columns)


def _waves(positions: Floats, count: int) -> Floats:
    """Return nearly cos(k π x) / k at each position x, for k from 1 to ``count``, by Chebyshev's recurrence."""
    # These are the cosines for k = 0 and 1. The second is a cubic, because ``np.cos`` differs between processors.
    cosines = [np.ones(len(positions)), 1 - 2 * smooth_step(positions)]
    while len(cosines) <= count:
        cosines.append(2 * cosines[1] * cosines[-1] - cosines[-2])
    damped: Floats = np.array(cosines)[1 : count + 1] / np.arange(1, count + 1)[:, None]
    return damped


def linear_encoding(index: int, variable: Variable, histogram: Histogram) -> InputFeatures | None:
    """Encode input ``index`` for the linear model, or return None if it has only one value.

    A number gets a slope. Each category of the schema gets an effect, however rare it is.
    """
    # Only categories and yes/no inputs have fixed knots, one for each value.
    if not fixed_knots(variable):
        return _slope(index, histogram)
    counts = histogram.counts[:-1]
    levels = list(range(len(counts)))
    if variable.levels and counts[-1] < _RAREST_SHARE * math.fsum(counts):
        # Without the missing values, the last count is that of the catch-all category "other". It is so rare that it
        # gets no feature, and its rows count as the most frequent category.
        levels.pop()
    if len(levels) < 2:
        return None
    reference, *others = levels
    # The most frequent category gets no flag, which keeps the features of most rows small.
    flagged = [level for level in levels if level != np.argmax(counts)]
    shares = shares_of(counts)[flagged].clip(min=_RAREST_SHARE)
    # A rare category needs a high flag to stand out from the noise, but its rows then exceed the bound and are scaled
    # down. The fourth root is the geometric mean of a height of 1 and the height that standardises the flag.
    heights = 1 / np.sqrt(np.sqrt(shares * (1 - shares)))
    values = np.eye(len(counts) + 1)[flagged] * heights[:, None]
    # The report compares with the reference category, whose features must therefore be 0 before the centring.
    values -= values[:, [reference]]
    if variable.is_yes_no:
        # A yes/no input is reported as a slope over the unstandardised values 0 and 1.
        return _centred(Slope(input=index, centre=0.0, spread=1.0), histogram, values, values[:, others])
    term = Levels(input=index, levels=tuple(others), reference=reference)
    return _centred(term, histogram, values, values[:, others])


def _slope(index: int, histogram: Histogram) -> InputFeatures | None:
    """Return one straight feature between two distant knots, or None for a constant. NaN counts as the mean."""
    mean, deviation = moments_of(histogram)
    if not deviation:
        return None
    return InputFeatures(
        term=Slope(input=index, centre=mean, spread=deviation),
        knots=(mean - _SLOPE_REACH * deviation, mean + _SLOPE_REACH * deviation),
        values=np.array([[-_SLOPE_REACH, _SLOPE_REACH, 0.0]]) * _SLOPE_HEIGHT,
        covariance=np.array([[_SLOPE_HEIGHT * _SLOPE_HEIGHT]]),
        columns=np.array([[_SLOPE_HEIGHT]]),
        offsets=np.zeros(1),
    )


def _centred(term: Term, histogram: Histogram, values: Floats, columns: Floats) -> InputFeatures:
    """Return the encoding whose features are ``values`` minus their means over the rows of the histogram.

    ``columns`` has the uncentred features that each column of the term contributes. For a category, these are simply
    its ``values``.
    """
    shares = shares_of(histogram.counts)
    means = applied(values, shares)
    centred = values - means[:, None]
    return InputFeatures(term, histogram.knots, centred, product(centred * shares, centred.T), columns, -means)
