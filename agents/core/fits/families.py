"""Compute the deviance, the gradient and the Hessian of a regression, for each kind of label.

Classes get logistic regression, a numeric label (a *quantity*) least squares, and survival times Cox's model. Each site
or simulated user runs this on its own rows, and the server takes a Newton step with the total. Unlike the server's
step, this code need not give the same bits on every machine, so it may use fast matrix products.

In the returned ``Derivatives``, the deviance is -2 times the log-likelihood. ``gradient`` is that of the
log-likelihood, and ``hessian`` is the negative of its Hessian.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import combinations_with_replacement
from typing import NamedTuple

import numpy as np

from fedbus.agents.core.fits.basis import Basis
from fedbus.agents.core.fits.derivatives import Derivatives
from fedbus.agents.core.fits.formula import Formula, Rows
from fedbus.agents.core.fits.interface import Floats
from fedbus.agents.core.fits.row_support import Support
from fedbus.agents.core.fits.survival import cox_derivatives
from fedbus.agents.core.schemas.fits import FamilyName


def logits_of(predictors: Floats) -> Floats:
    """Return the logits [classes, n] from the linear predictors [classes - 1, n].

    The first class is the reference. It has no predictor, and its logits are 0.
    """
    return np.vstack([np.zeros(predictors.shape[1]), predictors])


def log_probabilities(predictors: Floats) -> Floats:
    """Return the logarithm of each class's probability [classes, n]."""
    logits = logits_of(predictors)
    logits -= logits.max(axis=0)
    return np.asarray(logits - np.log(np.exp(logits).sum(axis=0)))


def _logistic_derivatives(rows: Rows, basis: Basis, coefficients: Floats, support: Support) -> Derivatives:
    """Return the sums of multinomial logistic regression. ``coefficients`` lists one output after the other."""
    # The study describes the table's columns. The model has an output for each class but the first.
    outputs = rows.formula.outputs
    total = Derivatives.zeros(len(coefficients))
    # This view writes into the Hessian. ``by_classes[a, :, b]`` is its block for the outputs a and b.
    by_classes = total.hessian.reshape(outputs, basis.width, outputs, basis.width)
    # The basis yields blocks of n rows, each with its transposed design matrix [width, n].
    for block, design in basis.blocks(rows):
        predictors = coefficients.reshape(outputs, -1) @ design
        logs = log_probabilities(predictors)
        is_label = np.arange(outputs + 1)[:, None] == block.labels
        probabilities = np.exp(logs[1:])
        variances = probabilities * (1 - probabilities)
        # ``support`` collects the rows' weights, so that a site can withhold sums that would reveal a few heavy rows.
        support.add(variances, predictors)
        total.deviance -= 2 * float((logs * is_label).sum())
        total.gradient += ((is_label[1:] - probabilities) @ design.T).ravel()
        # A row's weight is p(1 - p) in the block of one class, and -p q in that of two classes with p and q.
        for first, second in combinations_with_replacement(range(outputs), 2):
            if first == second:
                by_classes[first, :, first] += _weighted_squares(design, variances[first])
            else:
                by_classes[first, :, second] -= _weighted_squares(design, probabilities[first] * probabilities[second])
                by_classes[second, :, first] = by_classes[first, :, second]
    return total


def _weighted_squares(design: Floats, weights: Floats) -> Floats:
    """Return ``design @ diag(weights) @ design.T``."""
    # numpy computes only one triangle if it multiplies a matrix by its own transpose.
    weighted = design * np.sqrt(weights)
    return weighted @ weighted.T


def _least_squares_derivatives(rows: Rows, basis: Basis, coefficients: Floats, support: Support) -> Derivatives:
    """Return the sums of least squares for the standardised label. The deviance is the sum of squared residuals."""
    total = Derivatives.zeros(len(coefficients))
    for block, design in basis.blocks(rows):
        residuals = rows.formula.label.standardised(block.labels) - coefficients @ design
        # Each row has the weight 1, whatever the coefficients are. Predictors of 0 report that no row is extreme.
        support.add(np.ones((1, len(block))), np.zeros((1, len(block))))
        total += Derivatives(float(residuals @ residuals), design @ residuals, design @ design.T)
    return total


class Family(NamedTuple):
    """What depends on the kind of the label.

    Attributes:
        derivatives: returns the sums of rows at some coefficients, and adds the rows to a ``Support``.
        ratio: what reports call the exponential of a coefficient, such as "odds ratio"; empty for least squares.
        is_least_squares: whether one step is exact, and the residuals decide the standard errors.
        has_intercept: False for Cox's model, whose baseline hazard takes the place of an intercept.
    """

    derivatives: Callable[[Rows, Basis, Floats, Support], Derivatives]
    ratio: str
    is_least_squares: bool = False
    has_intercept: bool = True


_FAMILIES: dict[FamilyName, Family] = {
    "classes": Family(_logistic_derivatives, "odds ratio"),
    # A quantity is a numeric label.
    "quantity": Family(_least_squares_derivatives, "", is_least_squares=True),
    "survival": Family(cox_derivatives, "hazard ratio", has_intercept=False),
}


def family_of(formula: Formula) -> Family:
    """Return the family that a study's label demands."""
    return _FAMILIES[formula.family]
