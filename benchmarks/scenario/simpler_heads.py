"""Change a head for ImageNet's classes without federated training. A head is its weights, and then its biases."""

from __future__ import annotations

import numpy as np
from numpy.typing import NDArray
from scipy.optimize import minimize
from scipy.special import log_softmax

from benchmarks.scenario.judge import IMAGENET_CLASSES, Classes, Floats

_OUT_OF_REACH = 1_000.0
"""More than two logits ever differ."""


def with_raised_biases(head: Floats, labels: Classes, amount: float) -> Floats:
    """Return a head that prefers the classes among the labels."""
    raised = head.copy()
    raised[-IMAGENET_CLASSES:][np.unique(labels)] += amount
    return raised


def restricted(head: Floats, labels: Classes) -> Floats:
    """Return a head that chooses only the classes among the labels."""
    return with_raised_biases(head, labels, _OUT_OF_REACH)


def refitted(head: Floats, features: Floats, labels: Classes, *, fits_weights: bool) -> Floats:
    """Return the head that minimises the summed cross-entropy plus half its squared distance from a given head."""
    weights = head[:-IMAGENET_CLASSES].reshape(IMAGENET_CLASSES, -1)
    logits = features @ weights.T + head[-IMAGENET_CLASSES:]
    ones = np.ones((len(features), 1))
    inputs = np.hstack([features, ones]) if fits_weights else ones
    targets = np.eye(IMAGENET_CLASSES)[labels]

    def loss_and_gradient(flat: NDArray[np.float64]) -> tuple[float, NDArray[np.float64]]:
        logs = log_softmax(logits + inputs @ flat.reshape(IMAGENET_CLASSES, -1).T, axis=1)
        gradient = (np.exp(logs) - targets).T @ inputs
        return flat @ flat / 2 - np.sum(targets * logs), gradient.ravel() + flat

    start = np.zeros(IMAGENET_CLASSES * inputs.shape[1])
    change = minimize(loss_and_gradient, start, jac=True, method="L-BFGS-B").x.reshape(IMAGENET_CLASSES, -1)
    if fits_weights:
        weights = weights + change[:, :-1]
    return np.concatenate([weights.ravel(), head[-IMAGENET_CLASSES:] + change[:, -1]], dtype=np.float32)
