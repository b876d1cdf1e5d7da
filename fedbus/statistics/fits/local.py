"""Fit the two regression models that a site scores on its held-out rows. Neither model leaves the site.

The pooled linear model of all sites uses all rows, also the held-out ones. So a fair score needs the model that would
have resulted without those (``without_held_out``). The model of the site's rows alone shows whether joining has paid
(``fitted_alone``).

A second set of sums without the held-out rows would give the model for the fair score too. But the difference of the
two sets would show a category's only held-out row.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.statistics.fits.additive import UnreportedAdditiveFit
from fedbus.statistics.fits.families import family_of
from fedbus.statistics.fits.formula import Rows
from fedbus.statistics.fits.likelihoods.derivatives import Derivatives
from fedbus.statistics.fits.likelihoods.row_support import Support
from fedbus.statistics.fits.model import TableModel, read_model
from fedbus.statistics.fits.registry import fit_named
from fedbus.statistics.fits.site_intercepts import are_intercepts, of_slopes
from fedbus.statistics.fits.step_sums import derivatives_of

_MOST_PASSES = 50
"""Most Newton steps of a refit. Far fewer are usual, so this only ends one that does not converge."""
_SMALL_GAIN = 0.01
"""A step that is expected to lower the deviance by less is the last one. The next would gain about its square."""
_RIDGE_ALONE = 0.1
"""The ridge penalty for one site's rows alone, which often have a constant column or one that separates the classes."""
_RIDGE_WITH_OTHERS = 1e-6
"""A tiny ridge penalty, which sets a coefficient to 0 if only held-out rows have determined it."""


def derivatives_at(model: TableModel, coefficients: Floats, rows: Rows) -> Derivatives:
    """Return the sums of rows at these coefficients."""
    assert model.basis is not None
    # The ``Support`` matters only for sums that leave the site, so it is discarded.
    return derivatives_of(rows, model.basis, coefficients, Support())


def without_held_out(model: TableModel, training: Rows, held_out: Rows, sent: Derivatives) -> TableModel:
    """Return the linear model that the round would have had without this site's held-out rows.

    The pooled sums, less those that the site has ``sent`` for all its rows, stand for the other sites. That is exact
    for least squares, and else exact to the second order. The server cannot fit this model instead: it would need a
    second set of sums without the held-out rows, and the difference of the two could reveal a single held-out row.
    """
    assert model.origin is not None
    # ``sent`` must have been computed at the origin too.
    origin = np.array(model.origin.coefficients)
    others = Derivatives.unpacked(np.array(model.origin.derivatives), len(origin)) - sent
    others += _ridge(_RIDGE_WITH_OTHERS, origin)
    basis = model.basis
    assert basis is not None
    if family_of(model.formula).is_stratified or basis.has_site_intercepts:
        # Rows that share a risk set or an intercept depend on each other, so their sums cannot be subtracted.
        own = derivatives_at(model, origin, training)
    else:
        # The held-out rows are fewer than the training rows, so subtracting them is faster.
        own = sent - derivatives_at(model, origin, held_out)
    # A model that has not converged is one step away from its origin, so its counterpart takes only one step too.
    passes = _MOST_PASSES if model.has_converged else 0
    own_at = partial(derivatives_at, model, rows=training)
    if not basis.has_site_intercepts:
        return model.with_vector(_refitted(own_at, origin, own, others, passes))
    first_sums = of_slopes(own, basis), of_slopes(others, basis)
    refitted = _refitted(lambda coefficients: of_slopes(own_at(coefficients), basis), origin, *first_sums, passes)
    # The common intercepts follow the slopes.
    is_intercept = are_intercepts(basis, len(origin))
    total = _moved(own + others, refitted - origin)
    refitted[is_intercept] += np.linalg.solve(
        total.hessian[np.ix_(is_intercept, is_intercept)], total.gradient[is_intercept]
    )
    return model.with_vector(refitted)


def fitted_alone(model: TableModel, training: Rows) -> TableModel:
    """Return the same kind of model for these rows alone. Raise FitFailedError if they allow none."""
    if fit_named(model.fit).is_for_estimates:
        # This is the linear model. Its optimum does not depend on the start, and the pooled coefficients are near it.
        assert model.basis is not None
        alone = model.model_copy(update={"basis": model.basis.model_copy(update={"has_site_intercepts": False})})
        own_at = partial(derivatives_at, alone, rows=training)
        ridge = _ridge(_RIDGE_ALONE, model.vector)
        return alone.with_vector(_refitted(own_at, model.vector, own_at(model.vector), ridge, _MOST_PASSES))
    # The additive model chooses its knots and penalties from the rows. So repeat all its rounds with this site only.
    fit = UnreportedAdditiveFit()
    contributor = fit.contributor_of(training)
    solved = fit.start(model.formula)
    while not read_model(solved.model).has_converged:
        sums = fit.sums(contributor, solved.model)
        solved = fit.solve(sums, solved.model, ())
    return read_model(solved.model)


def _ridge(weight: float, coefficients: Floats) -> Derivatives:
    """Return the gradient and the Hessian of a ridge penalty. Its value is left at 0, as only its changes matter."""
    return Derivatives(0.0, -weight * coefficients, weight * np.eye(len(coefficients)))


def _refitted(
    own_at: Callable[[Floats], Derivatives], origin: Floats, own: Derivatives, fixed: Derivatives, passes: int
) -> Floats:
    """Minimise the deviance of the rows plus a quadratic function, by Newton steps that are halved if they overshoot.

    The quadratic function stands for the ridge penalty and for the rows of any other sites.

    Args:
        own_at: returns the derivatives of the rows at some coefficients.
        origin: the coefficients to start from.
        own, fixed: the derivatives there, of the rows and of the quadratic function.
        passes: the most passes over the rows. One last step follows without a pass, even if this is 0.
    """
    offset = np.zeros(len(origin))
    best = own + fixed
    step = np.linalg.solve(best.hessian, best.gradient)
    for _ in range(passes):
        # The deviance is -2 times the log-likelihood, so this product is its expected decrease in a Newton step.
        if best.gradient @ step < _SMALL_GAIN:
            break
        tried = own_at(origin + offset + step) + _moved(fixed, offset + step)
        if tried.deviance <= best.deviance:
            offset += step
            best = tried
            step = np.linalg.solve(best.hessian, best.gradient)
        else:
            step /= 2
    return np.asarray(origin + offset + step)


def _moved(quadratic: Derivatives, offset: Floats) -> Derivatives:
    """Return the derivatives of a quadratic function after its argument has moved by ``offset``."""
    gradient = quadratic.gradient - quadratic.hessian @ offset
    # The log-likelihood rises by the mean of both gradients times the offset, and the deviance falls by twice that.
    deviance = quadratic.deviance - float((quadratic.gradient + gradient) @ offset)
    return Derivatives(deviance, gradient, quadratic.hessian)
