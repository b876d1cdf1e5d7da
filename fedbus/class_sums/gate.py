"""Protect a head from poisoning by anonymous visitors.

The *trusted head* is computed from the trusted examples alone. The *gate* (``doubted``) leaves out the parts whose
label that head finds implausible. Besides, the weight of each update is limited.

The trusted head never learns, so that nobody can move it. Runs without a gate do not limit weights, because each honest
answer would then count less. In them, crafted sums can ruin the model until the operator takes them out.
"""

from __future__ import annotations

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.algebra import product
from fedbus.agents.core.learning.integer_sums import Floats, Integers
from fedbus.class_sums.parts import Parts

LARGEST_GAP = 4.0
"""Most that the logit of a label may be below the best one: the trusted head then finds it 55 times less likely.

A smaller limit would also leave out honest corrections, from which the head learns most. Requiring the label to be
among the best few classes instead would stop nothing with three classes, and too much with a hundred."""
LARGEST_WEIGHT = 4
"""Largest weight of an update, in answers. It limits the harm of an attacker who crafts features that pass the gate,
which is possible because the gate is public."""
_WEIGHT_STEP = 1 / 64
"""Weights are multiples of this, so that their sums stay exact."""


def doubted(trusted_head: Floats, means: Floats, labels: Integers) -> NDArray[np.bool_]:
    """Return for each part whether the trusted head finds its label implausible.

    The shapes are [classes, features] for the head, [parts, features] for the means, and [parts] for the labels.
    """
    logits = product(means, trusted_head.T)
    gaps: Floats = logits.max(axis=1) - logits[np.arange(len(labels)), labels]
    return gaps > LARGEST_GAP


def with_limited_weight(parts: Parts) -> Parts:
    """Return the parts of one update, with weights that add up to about ``LARGEST_WEIGHT`` at most."""
    share = LARGEST_WEIGHT / max(int(parts["count"].sum()), LARGEST_WEIGHT)
    limited = parts.copy()
    limited["weight"] = np.ceil(share * parts["count"] / _WEIGHT_STEP) * _WEIGHT_STEP
    return limited
