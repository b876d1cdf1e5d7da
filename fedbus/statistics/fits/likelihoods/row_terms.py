"""Compute what independent rows add to a likelihood, from their linear predictors and their outcomes."""

from __future__ import annotations

import math
from typing import NamedTuple

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats

_LARGEST_LOG_MEAN = 45.0
"""No count is that large. The limit keeps the sums of a step that has overshot small enough to be sent."""
_MOST_INTERCEPT_STEPS = 100
_LAST_INTERCEPT_MOVE = 1e-7
"""After a Newton step of this length, the error is about its square."""
_LOGIT_OF_NO_ROW = -200.0
"""Stands for minus infinity."""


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


def logistic_intercept(predictors: Floats, outcomes: Floats) -> float:
    """Return the intercept with which the residuals of flags [n] add up to 0. Both 0 and 1 must occur.

    It takes Newton's steps, and bisects if one leaves the interval that must contain the intercept.
    """
    events = outcomes.sum()
    log_odds = math.log(events / (len(outcomes) - events))
    low, high = log_odds - predictors.max(), log_odds - predictors.min()
    intercept = log_odds - predictors.mean()
    for _ in range(_MOST_INTERCEPT_STEPS):
        # This needs no deviance, whose logarithms would take most of the time.
        means = 1 / (1 + np.exp(-np.maximum(predictors + intercept, _LOGIT_OF_NO_ROW)))
        move = (events - means.sum()) / (means @ (1 - means))
        if abs(move) < _LAST_INTERCEPT_MOVE:
            return float(intercept + move)
        low, high = (intercept, high) if move > 0 else (low, intercept)
        intercept += move
        if not low < intercept < high:
            intercept = (low + high) / 2
    return float(intercept)


def class_intercepts(predictors: Floats, labels: Floats) -> Floats:
    """Return such intercepts for the predictors [classes - 1, n]. A class without rows gets the probability 0."""
    logits = logits_of(predictors)
    present = np.flatnonzero(np.bincount(labels.astype(np.int64)))
    shifts = np.full(len(logits), _LOGIT_OF_NO_ROW)
    shifts[present] = 0
    # Each class is solved against all others in turn. With two classes, one solution settles both.
    are_two = len(present) <= 2
    for _ in range(1 if are_two else _MOST_INTERCEPT_STEPS):
        before = shifts.copy()
        for index in present[1:] if are_two else present:
            others = present[present != index]
            of_others = np.logaddexp.reduce(logits[others] + shifts[others, None])
            shifts[index] = logistic_intercept(logits[index] - of_others, (labels == index).astype(np.float64))
        if np.abs(shifts - before).max() < _LAST_INTERCEPT_MOVE:
            break
    return np.asarray(shifts[1:] - shifts[0])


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
