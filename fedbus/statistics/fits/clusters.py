"""Compute standard errors that allow for persons with several rows, with the sandwich estimator."""

from __future__ import annotations

from collections.abc import Iterable

import numpy as np

from fedbus.agents.core.learning.algebra import product
from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.data.person_counts import UNKNOWN, Indices, Persons, has_many_repeats

FEWEST_CLUSTERS = 10
"""With fewer, the sandwich estimator is far too small."""
ENOUGH_CLUSTERS = 40
"""A usual rule of thumb. With fewer clusters, the sandwich estimator tends to be too small."""


def clusters_of(persons: Persons) -> Indices | None:
    """Return an index without gaps for each row's person, or None if too few rows repeat a person to matter.

    A row without an id is a cluster of its own.
    """
    if persons.indices is None:
        return None
    alone = UNKNOWN - np.arange(len(persons.indices))
    distinct, clusters = np.unique(np.where(persons.indices == UNKNOWN, alone, persons.indices), return_inverse=True)
    return clusters if has_many_repeats(len(clusters), len(distinct)) else None


def score_products(scores: Iterable[Floats], clusters: Indices | None) -> Floats:
    """Return the middle of the sandwich: the sum of the outer products of the clusters' scores.

    ``scores`` has for each coefficient the share [n] of each row in its gradient.
    """
    by_cluster = np.array([of_rows if clusters is None else np.bincount(clusters, of_rows) for of_rows in scores])
    return np.asarray(by_cluster @ by_cluster.T, np.float64)


def cluster_correction(clusters: int, rows: int, freedom: float, *, is_least_squares: bool, is_cox: bool) -> float:
    """Return the default factor of ``sandwich::vcovCL``, or of ``coxph``. ``freedom`` is that of the residuals."""
    if is_cox:
        return 1.0
    factor = clusters / (clusters - 1)
    return factor * (rows - 1) / freedom if is_least_squares else factor


def sandwich(covariance: Floats, middle: Floats) -> Floats:
    """Return the robust covariance from the inverse of the Hessian."""
    return product(covariance, product(middle, covariance))
