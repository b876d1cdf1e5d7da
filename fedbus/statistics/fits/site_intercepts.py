"""Give each site an intercept of its own, which never leaves it.

A site solves for its intercept, and sends the gradient and the Hessian of the slopes with that intercept profiled out.
So hundreds of sites add no coefficient, and a site with only one class adds nothing to the slopes. A column for
each site would also show that site's sums in a masked Hessian.

The model keeps a *common* intercept for predictions, because a new row may come from any site. With it, the residuals
of all rows add up to 0. It has no influence on the slopes.
"""

from __future__ import annotations

from collections.abc import Iterator

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.algebra import applied, dot, inverse, product
from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.statistics.fits.basis import Basis, Term
from fedbus.statistics.fits.families import family_of
from fedbus.statistics.fits.families.family import RowFamily
from fedbus.statistics.fits.formula import Rows
from fedbus.statistics.fits.likelihoods.derivatives import Derivatives
from fedbus.statistics.fits.likelihoods.row_support import Support

_ROUNDING = 1e-10
"""A smaller weight vanishes in the sums. It belongs to a class that the site lacks."""
NO_INFORMATION = 1e-6
"""An entry on the diagonal of a total's Hessian below this value counts as 0, because it is only a rounding error."""


def are_intercepts(basis: Basis, size: int) -> NDArray[np.bool]:
    """Return for each of this many coefficients whether it is the intercept of an output."""
    return np.asarray(np.arange(size) % basis.width == 0)


class OwnIntercepts:
    """A site's rows at the slopes of a model.

    Attributes:
        coefficients: the same slopes with the site's own intercepts.
        profiling: the matrix that takes the share of those intercepts out of the slopes' scores.
    """

    def __init__(self, rows: Rows, basis: Basis, common: Floats) -> None:
        family = family_of(rows.formula)
        assert isinstance(family, RowFamily)
        self._family = family
        self._rows = rows
        self._basis = basis
        self._is_intercept = is_intercept = are_intercepts(basis, len(common))
        self._predictors = basis.predictors(rows, common)
        self._shifts = family.own_intercepts(self._predictors, rows) if len(rows) else common[is_intercept]
        self.coefficients = common.copy()
        self.coefficients[is_intercept] += self._shifts
        self._sums = family.derivatives(rows, basis, self.coefficients, Support())
        of_intercepts = self._sums.hessian[:, is_intercept]
        shares = of_intercepts @ np.linalg.pinv(of_intercepts[is_intercept], _ROUNDING, hermitian=True)
        self.profiling = np.eye(len(common))
        self.profiling[np.ix_(~is_intercept, is_intercept)] = -shares[~is_intercept]

    def derivatives(self, support: Support) -> Derivatives:
        """Return the profiled sums of the slopes, and those of the common intercepts in their rows and columns."""
        own = self._family.terms(self._predictors + self._shifts[:, None], self._rows)
        common = self._family.terms(self._predictors, self._rows)
        weights = np.vstack([common.weights, own.weights[own.weights.sum(axis=1) > _ROUNDING]])
        # In least squares, no predictor changes a weight, so none is extreme.
        predictors = np.zeros_like(self._predictors) if self._family.is_least_squares else self._predictors
        support.add(weights, predictors, self._rows.persons)

        gradient = self.profiling @ self._sums.gradient
        gradient[self._is_intercept] = common.residuals.sum(axis=1)
        hessian = self.profiling @ self._sums.hessian
        hessian[self._is_intercept] = coupling = self._of_common_intercepts(common.means, common.weights)
        hessian[:, self._is_intercept] = coupling.T
        return Derivatives(self._sums.deviance, gradient, hessian)

    def _of_common_intercepts(self, means: Floats, variances: Floats) -> Floats:
        """Return the intercepts' rows of the Hessian, without computing the others."""
        coupling = np.zeros((len(means), len(self.coefficients)))
        end = 0
        for block, design in self._basis.blocks(self._rows):
            span = slice(end, end + len(block))
            end = span.stop
            for output, of_output in enumerate(coupling):
                weights = -means[output, span] * means[:, span]
                weights[output] = variances[output, span]
                of_output += (weights @ design.T).ravel()
        return coupling


def joining(total: Derivatives, basis: Basis) -> Floats:
    """Return the matrix that gives the slopes' scores the share of the common intercepts."""
    is_intercept = are_intercepts(basis, len(total.gradient))
    of_intercepts = total.hessian[:, is_intercept]
    shares = product(of_intercepts[~is_intercept], inverse(of_intercepts[is_intercept]))
    matrix = np.eye(len(total.gradient))
    matrix[np.ix_(~is_intercept, is_intercept)] = shares
    return matrix


def joined(total: Derivatives, basis: Basis) -> Derivatives:
    """Return sums whose ordinary Newton step moves the slopes by their profile, and lets the intercepts follow."""
    is_intercept = are_intercepts(basis, len(total.gradient))
    of_intercepts = total.hessian[is_intercept]
    matrix = joining(total, basis)
    hessian = total.hessian.copy()
    shares = matrix[np.ix_(~is_intercept, is_intercept)]
    hessian[np.ix_(~is_intercept, ~is_intercept)] += product(shares, of_intercepts[:, ~is_intercept])
    # The step gains this much by moving the common intercepts, which do not change the profiled deviance.
    residuals = total.gradient[is_intercept]
    misfit = dot(residuals, applied(inverse(of_intercepts[:, is_intercept]), residuals))
    return Derivatives(total.deviance + misfit, applied(matrix, total.gradient), hessian)


def of_slopes(sums: Derivatives, basis: Basis) -> Derivatives:
    """Return sums whose Newton step moves only the slopes."""
    is_intercept = are_intercepts(basis, len(sums.gradient))
    is_mixed = is_intercept[:, None] != is_intercept
    return Derivatives(sums.deviance, np.where(is_intercept, 0, sums.gradient), np.where(is_mixed, 0, sums.hessian))


def terms_within_sites(total: Derivatives, basis: Basis) -> Iterator[Term]:
    """Yield the terms that vary within a site. The sites' intercepts absorb the others."""
    information = total.hessian.diagonal().reshape(-1, basis.width)
    return (term for term, span in basis.spans() if information[:, span].max() > NO_INFORMATION)
