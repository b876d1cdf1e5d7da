"""Find the head that class sums solve for in the manifest of a model."""

from __future__ import annotations

from fedbus.agents.core.learning.class_sums import HeadShape
from fedbus.artifacts.manifest import ArtifactManifest

MAX_FEATURES = 2_560
"""Most inputs of a head. The time to solve it grows with their third power. BERT-base has 2,304."""


def linear_head_of(manifest: ArtifactManifest) -> HeadShape | None:
    """Return the shape of a model's head, or None if it trains anything else than one linear layer for classes."""
    classes = len(manifest.model.classes)
    # ``features`` is the shape of what the frozen layers return for one example. A linear head needs a flat vector.
    features = manifest.step.features if manifest.step else ()
    weights, *biases = (tensor.shape for tensor in manifest.trainable)
    has_one_matrix = len(features) == 1 and weights == (classes, *features)
    has_at_most_one_bias = biases in ([], [(classes,)])
    return HeadShape(classes, features[0]) if has_one_matrix and has_at_most_one_bias else None
