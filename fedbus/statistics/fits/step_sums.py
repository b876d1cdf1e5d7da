"""Compute and unpack the sums that follow the description in each step of a fit.

They end with the ``Derivatives``. Before these, a model with the sites' intercepts or with clustered errors has the
numbers of sites and of persons. Clustered errors also need the products of the persons' scores.
"""

from __future__ import annotations

from typing import NamedTuple

import numpy as np

from fedbus.agents.core.learning.algebra import product
from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.statistics.fits.basis import Basis
from fedbus.statistics.fits.clusters import clusters_of, score_products
from fedbus.statistics.fits.families import family_of
from fedbus.statistics.fits.formula import Rows
from fedbus.statistics.fits.likelihoods.derivatives import Derivatives, packed_length
from fedbus.statistics.fits.likelihoods.row_support import Support
from fedbus.statistics.fits.model import TableModel
from fedbus.statistics.fits.site_intercepts import OwnIntercepts, joined, joining

_COUNTS = 2


def derivatives_of(rows: Rows, basis: Basis, coefficients: Floats, support: Support) -> Derivatives:
    """Return the derivatives of one contributor's rows, and add the rows' weights to ``support``."""
    if basis.has_site_intercepts:
        return OwnIntercepts(rows, basis, coefficients).derivatives(support)
    return family_of(rows.formula).derivatives(rows, basis, coefficients, support)


def step_length(model: TableModel) -> int:
    """Return the length of ``packed_step``, which is 0 for a model without terms."""
    if model.basis is None:
        return 0
    size = len(model.coefficients)
    counts = _COUNTS if model.is_clustered or model.basis.has_site_intercepts else 0
    return counts + (size * size if model.is_clustered else 0) + packed_length(size)


def packed_step(rows: Rows, model: TableModel, derivatives: Derivatives) -> Floats:
    """Return all sums of a step, given the rows' derivatives at the model."""
    basis = model.basis
    assert basis is not None
    has_rows = len(rows) > 0
    if not model.is_clustered:
        return np.append([has_rows, 0] if basis.has_site_intercepts else [], derivatives.packed())
    clusters = clusters_of(rows.persons)
    family = family_of(rows.formula)
    if basis.has_site_intercepts:
        own = OwnIntercepts(rows, basis, model.vector)
        middle = score_products(family.scores(rows, basis, own.coefficients), clusters)
        middle = own.profiling @ middle @ own.profiling.T
    else:
        middle = score_products(family.scores(rows, basis, model.vector), clusters)
    persons = len(rows) if clusters is None else clusters.max() + 1
    return np.concatenate([[has_rows, persons], middle.ravel(), derivatives.packed()])


class StepTotal(NamedTuple):
    """The total of all contributors' sums for one step.

    Attributes:
        sent: their derivatives.
        sites: the contributors with rows, if each has its own intercept, and otherwise 1.
        persons, middle: only for clustered errors, the number of clusters and the products of their scores.
    """

    basis: Basis
    sent: Derivatives
    sites: int
    persons: int
    middle: Floats | None

    @classmethod
    def unpacked(cls, total: Floats, model: TableModel) -> StepTotal:
        """Read the end of a round's total."""
        assert model.basis is not None
        size = len(model.coefficients)
        extras, packed = np.split(total[-step_length(model) :], [-packed_length(size)])
        sites = round(extras[0]) if model.basis.has_site_intercepts else 1
        persons = round(extras[1]) if model.is_clustered else 0
        middle = extras[_COUNTS:].reshape(size, size) if model.is_clustered else None
        return cls(model.basis, Derivatives.unpacked(packed, size), sites, persons, middle)

    def derivatives(self) -> Derivatives:
        """Return the sums from which the step follows."""
        return joined(self.sent, self.basis) if self.basis.has_site_intercepts else self.sent

    def score_products(self) -> Floats:
        """Return the middle of the sandwich that belongs to ``derivatives``."""
        assert self.middle is not None
        if not self.basis.has_site_intercepts:
            return self.middle
        matrix = joining(self.sent, self.basis)
        return product(matrix, product(self.middle, matrix.T))
