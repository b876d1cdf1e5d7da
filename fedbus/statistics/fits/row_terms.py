"""Compute what independent rows add to a likelihood, from their linear predictors and their outcomes."""

from __future__ import annotations

from typing import NamedTuple

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats

_LARGEST_LOG_MEAN = 45.0
"""No count is that large. The limit keeps the sums of a step that has overshot small enough to be sent."""


class RowTerms(NamedTuple):
    """The rows' deviance, and for each row its expected outcome, its residual, and its weight in the Hessian."""

    deviance: float
    means: Floats
    residuals: Floats
    weights: Floats


def least_squares_terms(predictors: Floats, outcomes: Floats) -> RowTerms:
    """Return the terms of continuous outcomes [n]."""
    residuals = outcomes - predictors
    return RowTerms(float(residuals @ residuals), predictors, residuals, np.ones(len(residuals)))


def poisson_terms(predictors: Floats, counts: Floats) -> RowTerms:
    """Return the terms of counts [n]."""
    log_means = np.minimum(predictors, _LARGEST_LOG_MEAN)
    means = np.exp(log_means)
    residuals = counts - means
    log_ratios = np.log(np.where(counts > 0, counts, 1)) - log_means
    return RowTerms(2 * float((counts * log_ratios - residuals).sum()), means, residuals, means)


def logistic_terms(predictors: Floats, labels: Floats) -> RowTerms:
    """Return the terms of classes [n]. Like the predictors, its arrays are [classes - 1, n]."""
    logs = log_probabilities(predictors)
    is_label = np.arange(len(logs))[:, None] == labels
    probabilities = np.exp(logs[1:])
    deviance = -2 * float((logs * is_label).sum())
    return RowTerms(deviance, probabilities, is_label[1:] - probabilities, probabilities * (1 - probabilities))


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


def weighted_squares(design: Floats, weights: Floats) -> Floats:
    """Return ``design @ diag(weights) @ design.T``."""
    # numpy computes only one triangle if it multiplies a matrix by its own transpose.
    weighted = design * np.sqrt(weights)
    return weighted @ weighted.T
