"""Divide a site's photos into groups of similar ones. A site sends sums only of the groups' means.

A photo stays in its first group for ever. So all that a site sends, and every difference of two updates, is made of
the same few means, from which no single photo's features follow.

Sums of the photos themselves would not do, because the Gram matrix of a few hundred photos spans their features
exactly. Leaving out rare classes hides none of that, and noise would be larger than the sums of a hundred photos.
Groups that followed the labels would gain little, and the difference of two groupings can be a single photo.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.class_sums import ClassSums, unit_rows
from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.agents.core.learning.matrices import product
from fedbus.agents.core.schemas.photo_labels import WHOLE_WEIGHT

Indices = NDArray[np.intp]
_POWER_STEPS = 8
_REFINEMENTS = 3
_SMALLEST_SIDE = 0.05
"""The least share of a part on each side of a cut. Cutting off one group at a time would take quadratic time."""


class Group(NamedTuple):
    """Photos that stand in for each other.

    Attributes:
        photos: the indices of those that the site still has.
        mean: the mean of all its first photos' features, each scaled to length 1.
        length: their mean length before that scaling.
    """

    photos: Indices
    mean: Floats
    length: float


def new_groups(features: NDArray[np.floating], weights: NDArray[np.floating], size: int) -> list[Group]:
    """Return groups of at least ``size`` photos, or none if there are fewer photos.

    Args:
        features: [photos, width], of photos that are in no group yet.
        weights: how much each counts in each class as far as that is known, [photos, classes].
    """
    if len(features) < size:
        return []
    lengths = np.linalg.norm(features, axis=1)
    parts = _divided(_points_of(features, weights), size)
    return [Group(photos, _units(features[photos]).mean(axis=0), float(lengths[photos].mean())) for photos in parts]


def _units(features: NDArray[np.floating]) -> Floats:
    return unit_rows(features.astype(np.float64))


def _points_of(features: NDArray[np.floating], weights: NDArray[np.floating]) -> NDArray[np.float32]:
    """Return points in which looks and classes count about alike, so that a rare class stays together if it can."""
    centred = _units(features)
    centred -= centred.mean(axis=0)
    spread = math.sqrt(np.vdot(centred, centred) / len(centred))
    return np.hstack([centred, spread * weights], dtype=np.float32)


def _divided(points: NDArray[np.float32], size: int) -> Iterator[Indices]:
    """Cut the points in two again and again, into as many parts of at least ``size`` as they can fill."""
    parts = [np.arange(len(points))]
    while parts:
        part = parts.pop()
        if len(part) < 2 * size:
            yield np.sort(part)
        else:
            parts += [part[half] for half in _halves(points[part], size)]


def _halves(points: NDArray[np.float32], size: int) -> list[Indices]:
    """Return the two sides of the cut that separates best, as in 2-means from the widest direction."""
    count = len(points)
    centred = points - points.mean(axis=0)
    direction = centred[np.einsum("pw,pw->p", centred, centred).argmax()]
    for _ in range(_POWER_STEPS):
        direction = centred.T @ (centred @ direction)
        direction /= np.linalg.norm(direction) or 1
    fewest = max(size, int(_SMALLEST_SIDE * count))
    cuts = np.arange(fewest, count - fewest + 1)
    # Any other cut would yield one group fewer.
    cuts = cuts[cuts % size <= count % size]
    for _ in range(_REFINEMENTS):
        places = centred @ direction
        order = np.argsort(places, kind="stable")
        before = np.cumsum(places[order], dtype=np.float64)[cuts - 1]
        cut = cuts[(before * before / (cuts * (count - cuts))).argmax()]
        direction = centred[order[:cut]].sum(axis=0)
    return np.split(order, [cut])


def sums_of_groups(groups: Sequence[Group], weights: NDArray[np.floating]) -> ClassSums:
    """Return the sums as if each photo were its group's mean. ``weights`` are [photos, classes].

    There must be at least one group.
    """
    exact = np.array([weights[group.photos].sum(axis=0, dtype=np.float64) for group in groups])
    counts = np.floor(exact * WHOLE_WEIGHT) / WHOLE_WEIGHT
    means = np.array([group.mean for group in groups])
    totals = counts.sum(axis=1)
    length = float(totals @ [group.length for group in groups])
    return ClassSums(counts.sum(axis=0), counts.T @ means, length, product(means.T, means * totals[:, None]))
