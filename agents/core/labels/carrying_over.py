"""Carry a person's labels over to similar photos, with a Gaussian process on the labeller's errors.

Each class has a *score* for each photo. It is near 1 for the photo's class and near 0 for the others.
"""

from __future__ import annotations

import math
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.labels.similarity import Floats, Indices
from fedbus.agents.core.learning.matrices import matrices, product

Mask = NDArray[np.bool_]
_NOISE = 0.1
"""The variance of a label that its surroundings do not explain."""
_COMMON = 0.3
"""The variance that all photos share if the labeller has no trust. The labels then show which classes are frequent."""
_LIKELY = 0.5
_FOR_LOCAL = 2.0
"""The logarithm of the odds for the local kernel before any label. Most classes are things."""
_TINY = 1e-9
_CORRECTIONS_PER_CONFIRMATION = 4
"""Further corrections do not lower the trust. They show that the person looks for mistakes, and not how many exist."""


class Process(NamedTuple):
    """The process after a person's labels. A ``kernel`` is the similarity of photos to these, [photos, labels].

    Attributes:
        trust: how far the labeller's probabilities are believed, from 0 for not at all to 1.
        inverse: the inverse covariance of the labelled photos.
        corrections: times a photo's covariances with these, it gives what they add to its scores.
        common: the variance that all photos share.
        fit: the logarithm of the labels' marginal likelihood, up to a constant.
    """

    trust: float
    inverse: Floats
    corrections: Floats
    common: float
    fit: float

    def scores(self, kernel: Floats, teacher: Floats) -> Floats:
        """Return the scores of photos that have these probabilities from the labeller."""
        scores = _believed(teacher, self.trust)
        scores += product(kernel + self.common, self.corrections)
        return scores

    def resembles(self, kernel: Floats, is_marked: Mask) -> Mask:
        """Return whether each photo is like the marked ones among the labelled photos."""
        return kernel @ (self.inverse @ is_marked.astype(np.float32)) > _LIKELY

    def novelty(self, kernel: Floats) -> Floats:
        """Return the share of each photo's variance that the labels leave open."""
        covariances = kernel + self.common
        explained = np.einsum("pl,pl->p", product(covariances, self.inverse), covariances)
        novelty: Floats = np.clip(1 - explained / (1 + self.common), 0, 1)
        return novelty


def fitted(kernel: Floats, teacher: Floats, labels: Indices, evidence: Floats) -> Process:
    """Return the process for the labelled photos.

    Args:
        kernel: among them, [labels, labels].
        teacher: the labeller's probabilities for them.
        evidence: the result of ``evidence_of``.
    """
    targets = one_hot(labels, teacher.shape[1])
    covariances = kernel + _NOISE * np.eye(len(labels))
    trust = _trust(matrices().inverse(covariances + _COMMON).astype(np.float32), teacher, targets, evidence)
    common = _COMMON * (1 - trust)
    inverse = matrices().inverse(covariances + common).astype(np.float32)
    errors = targets - _believed(teacher, trust)
    corrections = product(inverse, errors)
    # The scale of the errors is the likeliest one. All classes count as one output, because they share each label.
    fit = matrices().log_determinant(inverse) - len(labels) * math.log(np.vdot(errors, corrections) + _TINY)
    return Process(trust, inverse, corrections, common, float(fit) / 2)


def linear_share(local: Process, linear: Process) -> float:
    """Return the probability that the linear kernel explains the labels, and not the local one."""
    return (1 + math.tanh((linear.fit - local.fit - _FOR_LOCAL) / 2)) / 2


def evidence_of(confirms: Mask, is_sample: Mask, photos: int) -> Floats:
    """Return how much each label counts for the trust, from 0 to 1.

    Args:
        confirms: whether each label is the labeller's best class.
        is_sample: whether its photo was chosen without a look at the labeller's guess.
        photos: the number of all photos.
    """
    is_sought = ~confirms & ~is_sample
    corrections = np.count_nonzero(is_sought)
    if not corrections:
        return np.ones(len(confirms), np.float32)
    # Without any confirmation, corrections count by their share of all photos.
    counted = _CORRECTIONS_PER_CONFIRMATION * (np.count_nonzero(confirms & ~is_sample) + corrections / photos)
    return np.where(is_sought, min(counted / corrections, 1), 1).astype(np.float32)


def one_hot(columns: Indices, width: int) -> Floats:
    """Return a row for each of these columns, which is 1 in that column and else 0."""
    rows: Floats = (columns[:, None] == np.arange(width)).astype(np.float32)
    return rows


def _believed(teacher: Floats, trust: float) -> Floats:
    believed: Floats = trust * teacher + (1 - trust) / teacher.shape[1]
    return believed


def _trust(inverse: Floats, teacher: Floats, targets: Floats, evidence: Floats) -> float:
    """Return the trust with which each label is predicted best from all others."""
    chance = 1 / teacher.shape[1]
    # These are the residuals of leaving one photo out (Rasmussen and Williams 2006, section 5.4.2).
    of_person, of_teacher = (product(inverse, rows - chance) / np.diag(inverse)[:, None] for rows in (targets, teacher))
    # One further label is assumed to confirm the labeller, so that a first mistake does not condemn it.
    agreement = evidence @ (of_person * of_teacher).sum(axis=1) + 1
    return float(np.clip(agreement / (evidence @ np.square(of_teacher).sum(axis=1) + 1), 0, 1))
