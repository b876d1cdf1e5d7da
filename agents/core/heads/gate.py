"""Guard a head that has trusted examples: leave out what they contradict, and limit the weight of one visitor.

The operator supplies the *trusted examples*. Anonymous visitors send *answers*, which are examples that they have
labelled. A *part* is the mean of the features of one class in one update.
"""

from __future__ import annotations

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.fits.algebra import product
from fedbus.agents.core.fits.interface import Floats, Integers
from fedbus.agents.core.heads.parts import Parts

LARGEST_GAP = 4.0
"""Most that the logit of a label may be below the best one: the trusted head then finds it 55 times less likely.

A smaller gap also leaves out honest corrections, from which the head learns most. A limit of the label's rank would
stop nothing among three classes, and too much among a hundred."""
LARGEST_WEIGHT = 4
"""Largest weight of an update, in answers. The gate is public, so an attacker can craft a vector that passes it."""
_WEIGHT_STEP = 1 / 64
"""Weights are multiples of this, so that their sums stay exact."""


def doubted(trusted_head: Floats, means: Floats, labels: Integers) -> NDArray[np.bool_]:
    """Return for each mean of features whether the head of the trusted examples finds its label implausible."""
    logits = product(means, trusted_head.T)
    gaps: Floats = logits.max(axis=1) - logits[np.arange(len(labels)), labels]
    return gaps > LARGEST_GAP


def with_limited_weight(parts: Parts) -> Parts:
    """Return the parts of one update, with weights that add up to about ``LARGEST_WEIGHT`` at most."""
    share = LARGEST_WEIGHT / max(int(parts["count"].sum()), LARGEST_WEIGHT)
    limited = parts.copy()
    limited["weight"] = np.ceil(share * parts["count"] / _WEIGHT_STEP) * _WEIGHT_STEP
    return limited
