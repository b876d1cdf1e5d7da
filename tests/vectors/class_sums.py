"""Test vectors for the class sums of a task."""

from __future__ import annotations

import base64

import numpy as np

from fedbus.agents.core.learning.class_sums import ClassSums
from fedbus.agents.core.learning.label_weights import as_matrix

CLASSES = 3
LABELS = [2, 0, None, 2, 0]
WEIGHTS = (((2, 6_000), (0, 2_192)), ((0, 1),), (), ((2, 8_192),), ((0, 40), (1, 3), (2, 9)))
FEATURES = [[3, -4, 0, 0.1], [0, 0, 0, 0], [9, 9, 9, 9], [-1e-3, 2e-3, 7e-4, 0], [250, -0.3, 17, -88]]


def class_sum_cases() -> dict[str, object]:
    """Return examples with their update, without and with the Gram matrix."""
    labelled = [at for at, label in enumerate(LABELS) if label is not None]
    features = np.array(FEATURES, np.float32)[labelled]
    labels = [label for label in LABELS if label is not None]
    updates = []
    for with_gram in (False, True):
        integers = ClassSums.of(features, labels, CLASSES, with_gram=with_gram).integers()
        updates.append({"sums": len(integers), "bytes": base64.b64encode(integers.tobytes()).decode()})
    weighted = ClassSums.weighted(features, as_matrix(WEIGHTS, CLASSES)[labelled], with_gram=True)
    with_weights = {"weights": WEIGHTS, "values": weighted.values().round(9).tolist()}
    return {"classes": CLASSES, "labels": LABELS, "features": FEATURES, "updates": updates, "weighted": with_weights}
