"""Give each input a few features, and a term of the usual kind in which the result is reported.

This is for a regression with differential privacy, in which each row may add at most the norm 1 to a sum: its *bound*.
A ``Histogram`` has a noisy count for each knot of an input, and a last one for *gaps*, which are missing values.

Each feature takes a part of a row's bound, and so adds noise to all others. Features are therefore centred, and those
that probably matter little are small. All their coefficients then have the same prior.
"""

from __future__ import annotations

import math
from typing import NamedTuple

import numpy as np

from fedbus.agents.core.fits.algebra import applied, product
from fedbus.agents.core.fits.basis import Curve, Levels, Slope, Term
from fedbus.agents.core.fits.interface import Floats
from fedbus.agents.core.fits.noisy.histograms import fixed_knots, moments_of, ranks_of, shares_of, smooth_step
from fedbus.agents.core.fits.noisy_state import Histogram
from fedbus.agents.core.fits.study import Variable

_FLAG_HEIGHT = math.sqrt(2)
"""A flag then weighs as much as two categories."""
_SLOPE_HEIGHT = math.sqrt(0.5)
"""The rise of a slope's feature in one standard deviation. Its variance is then that of a cosine."""
_TREND_HEIGHT = 0.4
"""The same for the straight part of a curve."""
_SLOPE_REACH = 1_000.0
"""Deviations from the mean up to which a slope is straight. Rows so far out have nearly no weight."""
_RAREST_SHARE = 0.02
"""A rarer category is scaled like one with this share, because its count is mostly noise."""


class Encoding(NamedTuple):
    """The features of an input.

    Attributes:
        values: the features at the knots and in a gap [features, knots + 1].
        covariance: the covariance of the features, estimated from the histogram.
        columns, offsets: the features are ``columns`` times the term's columns, plus ``offsets``.
    """

    term: Term
    knots: tuple[float, ...]
    values: Floats
    covariance: Floats
    columns: Floats
    offsets: Floats


def additive_encoding(index: int, variable: Variable, histogram: Histogram) -> Encoding | None:
    """Return a curve or the effects of categories, or None if the counts show only one value."""
    present = np.flatnonzero(histogram.counts).tolist()
    if len(present) < 2:
        return None
    if not variable.levels:
        return _curve(index, histogram)
    values = np.eye(len(histogram.counts))[present]
    if len(present) == 2:
        values = (values[1:] - values[:1]) * (_FLAG_HEIGHT / 2)
    term = Levels(input=index, levels=tuple(present), reference=present[0])
    return _centred(term, histogram, values, values[:, present])


def _curve(index: int, histogram: Histogram) -> Encoding:
    """Return a straight line, and cosines over the knots. Each further cosine is smaller, so the curve is smooth."""
    knots = len(histogram.knots)
    ranks = ranks_of(histogram)
    waves = _waves((np.arange(knots) + 0.5) / knots, knots - 1)
    if knots > 2:
        # Cosines flatten towards the ends, where a straight effect is largest.
        mean, deviation = moments_of(histogram)
        waves = np.vstack([waves, (np.array(histogram.knots) - mean) * (_TREND_HEIGHT / deviation)])
    waves -= applied(waves, shares_of(histogram.counts[:-1]))[:, None]
    values = np.pad(waves, ((0, 0), (0, 1)))
    median = int(np.abs(ranks - 0.5).argmin())
    term = Curve(input=index, knots=histogram.knots, median=median, has_flag=histogram.counts[-1] > 0)
    if not term.has_flag:
        values[:, -1] = values[:, median]
        return _centred(term, histogram, values, waves)
    values = np.vstack([values, _FLAG_HEIGHT * np.eye(knots + 1)[-1]])
    # A curve puts a gap at its median, and its flag adds the rest.
    columns = values.copy()
    columns[:, -1] -= values[:, median]
    return _centred(term, histogram, values, columns)


def _waves(places: Floats, count: int) -> Floats:
    """Return nearly cos(k π place) / k for k from 1 to ``count``, by Chebyshev's recurrence."""
    cosines = [np.ones(len(places)), 1 - 2 * smooth_step(places)]
    while len(cosines) <= count:
        cosines.append(2 * cosines[1] * cosines[-1] - cosines[-2])
    return np.array(cosines)[1 : count + 1] / np.arange(1, count + 1)[:, None]


def linear_encoding(index: int, variable: Variable, histogram: Histogram) -> Encoding | None:
    """Return a slope or the effects of categories. Each category of the schema gets one, however rare it is."""
    if not fixed_knots(variable):
        return _slope(index, histogram)
    counts = histogram.counts[:-1]
    levels = list(range(len(counts)))
    if variable.levels and counts[-1] < _RAREST_SHARE * math.fsum(counts):
        # "Other" usually has no rows. Any that it has count as the most frequent category.
        levels.pop()
    if len(levels) < 2:
        return None
    reference, *others = levels
    flagged = [level for level in levels if level != np.argmax(counts)]
    shares = shares_of(counts)[flagged].clip(min=_RAREST_SHARE)
    # A rare category needs a high flag to stand out from the noise, but its rows then lose weight. This is halfway.
    heights = 1 / np.sqrt(np.sqrt(shares * (1 - shares)))
    values = np.eye(len(counts) + 1)[flagged] * heights[:, None]
    values -= values[:, [reference]]
    if variable.is_yes_no:
        return _centred(Slope(input=index, centre=0.0, spread=1.0), histogram, values, values[:, others])
    term = Levels(input=index, levels=tuple(others), reference=reference)
    return _centred(term, histogram, values, values[:, others])


def _slope(index: int, histogram: Histogram) -> Encoding | None:
    mean, deviation = moments_of(histogram)
    if not deviation:
        return None
    return Encoding(
        term=Slope(input=index, centre=mean, spread=deviation),
        knots=(mean - _SLOPE_REACH * deviation, mean + _SLOPE_REACH * deviation),
        values=np.array([[-_SLOPE_REACH, _SLOPE_REACH, 0.0]]) * _SLOPE_HEIGHT,
        covariance=np.array([[_SLOPE_HEIGHT * _SLOPE_HEIGHT]]),
        columns=np.array([[_SLOPE_HEIGHT]]),
        offsets=np.zeros(1),
    )


def _centred(term: Term, histogram: Histogram, values: Floats, columns: Floats) -> Encoding:
    shares = shares_of(histogram.counts)
    means = applied(values, shares)
    centred = values - means[:, None]
    return Encoding(term, histogram.knots, centred, product(centred * shares, centred.T), columns, -means)
