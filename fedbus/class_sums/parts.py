"""Keep class sums as parts that can be taken out again.

With the round and the sender of each part, the operator can remove what a hostile visitor has sent. If updates are
masked, the server sees only a round's total, so its parts have no sender.
"""

from __future__ import annotations

import hashlib
import math

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.class_sums import ClassSums
from fedbus.agents.core.learning.integer_sums import Floats

Parts = NDArray[np.void]
"""An array with the fields of ``part_type``."""
_UNIT = 2**14
"""The integer that stands for 1 in a mean. Sums of products of such integers are exact for 30 million examples."""
_WEIGHT_STEP = 1 / 256
"""The weights of a labeller's probabilities are rounded up to this, so that those sums are exact for 130,000."""


def part_type(features: int) -> np.dtype[np.void]:
    """Return the type of a part.

    A part stands for ``count`` examples of the class ``label``. ``mean`` is the mean of their feature vectors, each
    scaled to length 1, in fixed point. ``length`` is the update's mean length of these vectors before the scaling.

    The defences in ``gate.py`` can lower the part's ``weight`` below its count. They also decide whether it
    ``is_doubted``, and so left out, because the trusted examples contradict its label.
    """
    return np.dtype(
        [
            ("round", "<u4"),
            ("sender", "<u8"),
            ("label", "<u4"),
            ("count", "<u4"),
            ("weight", "<f4"),
            ("length", "<f4"),
            ("is_doubted", "?"),
            ("mean", "<i2", (features,)),
        ]
    )


def sender_of(client: str) -> np.uint64:
    """Return the number that stands for a client's name in its parts."""
    return np.uint64(int.from_bytes(hashlib.sha256(client.encode()).digest()[:8], "little"))


def parts_of(sums: ClassSums, number: int, client: str = "") -> Parts:
    """Return a part for each class that has examples in sums of round ``number``."""
    labels = np.flatnonzero(sums.counts)
    parts = np.zeros(len(labels), part_type(sums.by_class.shape[1]))
    parts["round"] = number
    parts["sender"] = sender_of(client)
    parts["label"] = labels
    parts["count"] = np.rint(sums.counts[labels])
    parts["weight"] = np.ceil(sums.counts[labels] / _WEIGHT_STEP) * _WEIGHT_STEP
    parts["length"] = sums.length / (sums.counts.sum() or 1)
    parts["mean"] = np.rint(_UNIT * sums.by_class[labels] / sums.counts[labels, None])
    return parts


def means_of(parts: Parts) -> Floats:
    """Return the mean of each part's features, [parts, features]."""
    return parts["mean"].astype(np.float64) / _UNIT


def total_of(parts: Parts, classes: int) -> ClassSums:
    """Return the sums of parts, with a Gram matrix as if each example were the mean of its part.

    Visitors send no Gram matrix, so the covariance of the examples within a part is unknown. The means of a class's
    parts vary in the same directions as its examples, so their covariance stands in for it.
    """
    means = means_of(parts)
    counts = parts["weight"].astype(np.float64)
    sums = means * counts[:, None]
    by_class = np.zeros((classes, means.shape[1]))
    np.add.at(by_class, parts["label"], sums)
    # The length scales the classifier's probabilities. A visitor can claim any length, so the median is used.
    usual_length = float(np.median(parts["length"])) if len(parts) else 0.0
    return ClassSums(
        counts=np.bincount(parts["label"], counts, minlength=classes).astype(np.float64),
        by_class=by_class,
        length=usual_length * math.fsum(counts),
        # Adding 0.0 turns -0.0 into 0.0. The sign of a zero depends on the processor, and a replay compares bytes.
        gram=means.T @ sums + 0.0,
    )
