"""Keep class sums as parts that can be taken out again. A part is one class of one update, or of one masked round.

*Class sums* are the counts and the summed features of examples for each class. With the round and the sender of each
part, the operator can remove what a hostile visitor has sent.
"""

from __future__ import annotations

import hashlib
import math

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.fits.interface import Floats
from fedbus.agents.core.learning.class_sums import ClassSums

Parts = NDArray[np.void]
"""An array with the fields of ``part_type``."""
_UNIT = 2**14
"""The integer that stands for 1 in a mean. Sums of products of such integers are exact for 30 million examples."""


def part_type(features: int) -> np.dtype[np.void]:
    """Return the type of a part.

    ``length`` and ``mean`` are means over its ``count`` examples. It weighs as ``weight`` examples, which only the gate
    makes fewer.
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
    parts["count"] = sums.counts[labels]
    parts["weight"] = sums.counts[labels]
    parts["length"] = sums.length / max(sums.examples, 1)
    parts["mean"] = np.rint(_UNIT * sums.by_class[labels] / sums.counts[labels, None])
    return parts


def means_of(parts: Parts) -> Floats:
    """Return the mean of each part's features, [parts, features]."""
    return parts["mean"].astype(np.float64) / _UNIT


def total_of(parts: Parts, classes: int) -> ClassSums:
    """Return the sums of parts, with a Gram matrix as if each example were the mean of its part.

    The scatter within a part is unknown. That between the parts of a class has the same shape, and takes its place.
    """
    means = means_of(parts)
    counts = parts["weight"].astype(np.float64)
    sums = means * counts[:, None]
    by_class = np.zeros((classes, means.shape[1]))
    np.add.at(by_class, parts["label"], sums)
    # A visitor can claim any length, and would otherwise make the shown percentages meaningless.
    usual_length = float(np.median(parts["length"])) if len(parts) else 0.0
    return ClassSums(
        counts=np.bincount(parts["label"], counts, minlength=classes).astype(np.float64),
        by_class=by_class,
        length=usual_length * math.fsum(counts),
        # Adding 0 makes every zero positive, in whatever order the processor has added.
        gram=means.T @ sums + 0.0,
    )
