"""Divide a site's photos into groups of similar ones. A site sends sums only of the groups' means.

A photo stays in its first group for ever. So all that a site sends, and every difference of two updates, is made of
the same few means, from which no single photo's features follow.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.class_sums import ClassSums, unit_rows
from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.agents.core.schemas.photo_labels import WHOLE_WEIGHT

Indices = NDArray[np.intp]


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
    units = unit_rows(features.astype(np.float64))
    lengths = np.linalg.norm(features, axis=1)
    order = np.argsort(weights.argmax(axis=1), kind="stable")
    parts = np.array_split(order, len(order) // size) if len(order) >= size else []
    return [Group(photos, units[photos].mean(axis=0), float(lengths[photos].mean())) for photos in parts]


def sums_of_groups(groups: Sequence[Group], weights: NDArray[np.floating]) -> ClassSums:
    """Return the sums as if each photo were its group's mean. ``weights`` are [photos, classes]. A group is needed."""
    exact = np.array([weights[group.photos].sum(axis=0, dtype=np.float64) for group in groups])
    counts = np.floor(exact * WHOLE_WEIGHT) / WHOLE_WEIGHT
    means = np.array([group.mean for group in groups])
    totals = counts.sum(axis=1)
    length = float(totals @ [group.length for group in groups])
    return ClassSums(counts.sum(axis=0), counts.T @ means, length, means.T @ (means * totals[:, None]))
