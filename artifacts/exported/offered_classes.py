"""Reduce an exported model to the classes that it has learned.

``outputs`` are the indices of these classes among all outputs of the trained model.
"""

from __future__ import annotations

from collections.abc import Sequence

from fedbus.artifacts.exported.pretrained import is_own
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.artifacts.weights import Weights

_CLASS_COUNTS = ("num_classes", "num_labels")
"""Entries with which some configurations repeat the number of classes."""


def offered_manifest(manifest: ArtifactManifest, outputs: Sequence[int]) -> ArtifactManifest:
    """Return the manifest with only these classes. Its graphs and trainable tensors still have all outputs."""
    classes = tuple(manifest.model.classes[index] for index in outputs)
    base = dict(manifest.base)
    if isinstance(config := base.get("config"), dict):
        base["config"] = config | {key: len(classes) for key in _CLASS_COUNTS if key in config}
    return manifest.model_copy(update={"model": manifest.model.model_copy(update={"classes": classes}), "base": base})


def offered_weights(manifest: ArtifactManifest, weights: Weights, outputs: Sequence[int]) -> Weights:
    """Return the weights with only these rows of the head. Those of an own module must fit its code, and stay whole."""
    if is_own(manifest) and not manifest.has_new_head:
        return weights
    count = len(manifest.model.classes)
    by_class = [tensor.name for tensor in manifest.trainable if tensor.shape[:1] == (count,)]
    # The head is the last layer with a row for each class.
    head = next(name for name in reversed(by_class) if weights[name].ndim > 1).rpartition(".")[0]
    names = (name for name in by_class if name.rpartition(".")[0] == head)
    return {**weights, **{name: weights[name][list(outputs)] for name in names}}
