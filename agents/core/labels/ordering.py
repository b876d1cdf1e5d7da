"""Choose the photos whose labels add most to the model: those that are similar to many doubtful ones.

The most doubtful photos alone would be outliers that resemble each other. Choosing by coverage follows ProbCover
(Yehuda et al. 2022) and MaxHerding (arXiv 2407.12212).
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from fedbus.agents.core.labels.carrying_over import Mask
from fedbus.agents.core.labels.similarity import Floats, Indices, Similarity

CHOSEN = 50
"""Up to this many photos are chosen by their coverage. Further ones follow by their doubt alone."""
_LEAST_DOUBT = 0.02
_NOVELTY_EXPONENT = 3
"""Rare classes lie far from all labels, so such photos count much more."""
_SEARCH = 0.5
"""The share of all doubt that is added for unconfirmed classes, if all classes are."""
_TINY = 1e-12


def doubts_of(scores: Floats) -> Floats:
    """Return how close each photo's two best classes are, from nearly 0 to 1."""
    second, best = np.partition(np.pad(scores, ((0, 0), (1, 0))), -2, axis=1)[:, -2:].T
    doubts: Floats = np.square(np.clip(1 - (best - second), _LEAST_DOUBT, 1))
    return doubts


def relevance_of(teacher: Floats, is_rejected: Mask) -> Floats:
    """Return how likely each photo shows one of the classes, so that a person can label it.

    Stray photos are unlike all others, and would come first. But a labeller that rejects most photos of one best class
    has probably overlooked that class. So a rejected photo counts by the share of such photos in its best class.
    """
    best = teacher.argmax(axis=1)
    shares = np.bincount(best, is_rejected)[best] / np.bincount(best)[best]
    is_stray = is_rejected & teacher.any(axis=1)
    return np.where(is_stray, shares, 1).astype(np.float32)


def needs_of(doubts: Floats, novelty: Floats, teacher: Floats, unconfirmed: Sequence[int]) -> Floats:
    """Return how much each photo needs a label nearby. The likeliest photos of an unconfirmed class need it more."""
    needs = doubts * novelty**_NOVELTY_EXPONENT
    of_unconfirmed = teacher[:, unconfirmed]
    searched = (of_unconfirmed / (of_unconfirmed.sum(axis=0) + _TINY)).sum(axis=1)
    shares: Floats = needs / (needs.sum() + _TINY) + _SEARCH * searched / teacher.shape[1]
    return shares


def covering(similarity: Similarity, needs: Floats, seen: Indices) -> list[int]:
    """Return up to ``CHOSEN`` photos. Each covers most of the landmarks' ``needs`` that the earlier ones have left."""
    is_open = ~np.isin(similarity.landmarks, seen)
    if not is_open.any():
        return []
    closeness = similarity.among_landmarks
    covered = similarity.to_landmarks(seen).max(axis=0, initial=0)
    gains = np.maximum(closeness - covered, 0) @ needs
    chosen = []
    for _ in range(min(CHOSEN, int(is_open.sum()))):
        best = np.where(is_open, gains, -1).argmax()
        chosen.append(int(similarity.landmarks[best]))
        is_open[best] = False
        # Only the landmarks that are now covered better change the gains.
        (nearer,) = np.nonzero(closeness[best] > covered)
        before, after = covered[nearer, None], closeness[best, nearer, None]
        gains -= needs[nearer] @ (np.clip(closeness[nearer], before, after) - before)
        covered[nearer] = closeness[best, nearer]
    return chosen
