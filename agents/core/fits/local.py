"""Fit the models that an owner scores by itself: the pooled one without its held-out rows, and its own.

An *owner* is a site. A linear model uses all its rows, so a fair score needs the model that would have resulted without
the held-out ones. The model of its rows alone shows whether joining has paid. Neither model leaves the site.
"""

from __future__ import annotations

import numpy as np

from fedbus.agents.core.fits.derivatives import Derivatives, Support
from fedbus.agents.core.fits.families import family_of
from fedbus.agents.core.fits.interface import Floats
from fedbus.agents.core.fits.model import TableModel, read_model
from fedbus.agents.core.fits.registry import fit_named
from fedbus.agents.core.fits.study import Rows

_MOST_PASSES = 50
"""Most Newton steps of a refit. Far fewer are usual, so this only ends one that does not converge."""
_SMALL_GAIN = 0.01
"""A step with a smaller gain is the last one. The next would gain about its square."""
_RIDGE_ALONE = 0.1
"""The penalty of a linear model alone. One site's rows often have a constant column, or one that separates them."""
_RIDGE_WITH_OTHERS = 1e-6
"""Sets a coefficient to 0 if only held-out rows have determined it."""


def derivatives_at(model: TableModel, coefficients: Floats, rows: Rows) -> Derivatives:
    """Return the sums of rows for the basis of a model."""
    assert model.basis is not None
    return family_of(model.study).derivatives(rows, model.basis, coefficients, Support())


def without_held_out(model: TableModel, training: Rows, held_out: Rows, sent: Derivatives) -> TableModel:
    """Return the linear model that the round would have had without an owner's held-out rows.

    The pooled sums, less those that the owner has ``sent`` for all its rows, stand for the other owners. That is exact
    for least squares, and else exact to the second order. A second set of sums without the held-out rows would let
    the coordinator subtract the two, and so see a category's only held-out row.
    """
    assert model.origin is not None
    origin = np.array(model.origin.coefficients)
    others = Derivatives.unpacked(np.array(model.origin.derivatives), len(origin)) - sent
    others += _ridge(_RIDGE_WITH_OTHERS, origin)
    if model.study.event:
        # The rows of a risk set depend on each other, so their sums cannot be subtracted.
        own = derivatives_at(model, origin, training)
    else:
        # The held-out rows are fewer than the training rows, so subtracting them is faster.
        own = sent - derivatives_at(model, origin, held_out)
    return _refitted(model, training, origin, own, others, _MOST_PASSES if model.has_converged else 0)


def fitted_alone(model: TableModel, training: Rows) -> TableModel:
    """Return the same kind of model for these rows alone. Raise FitFailedError if they allow none."""
    fit = fit_named(model.fit)
    if fit.is_for_estimates:
        # The optimum does not depend on the start, and that of all rows is near.
        own = derivatives_at(model, model.vector, training)
        return _refitted(model, training, model.vector, own, _ridge(_RIDGE_ALONE, model.vector), _MOST_PASSES)
    owner = fit.owner_of(training)
    solved = fit.start(model.study)
    while solved.result is None:
        solved = fit.solve(fit.sums(owner, solved.model), solved.model, ())
    return read_model(solved.model)


def _ridge(weight: float, coefficients: Floats) -> Derivatives:
    return Derivatives(0.0, -weight * coefficients, weight * np.eye(len(coefficients)))


def _refitted(
    model: TableModel, rows: Rows, origin: Floats, own: Derivatives, fixed: Derivatives, passes: int
) -> TableModel:
    """Minimise the deviance of rows plus a quadratic function. ``own`` and ``fixed`` describe both at the origin."""
    offset = np.zeros(len(origin))
    best = own + fixed
    step = np.linalg.solve(best.hessian, best.gradient)
    for _ in range(passes):
        if best.gradient @ step < _SMALL_GAIN:
            break
        tried = derivatives_at(model, origin + offset + step, rows) + _moved(fixed, offset + step)
        if tried.deviance <= best.deviance:
            offset += step
            best = tried
            step = np.linalg.solve(best.hessian, best.gradient)
        else:
            step /= 2
    return model.with_vector(origin + offset + step)


def _moved(quadratic: Derivatives, offset: Floats) -> Derivatives:
    gradient = quadratic.gradient - quadratic.hessian @ offset
    deviance = quadratic.deviance - float((quadratic.gradient + gradient) @ offset)
    return Derivatives(deviance, gradient, quadratic.hessian)
