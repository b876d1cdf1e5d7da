"""Train the large linear head of a frozen Vision Transformer with the graphs of ``head_graphs.py``.

The model's own step passes over all weights six times, which takes longer than its arithmetic for a few examples.
``browser_client/src/training/linear_head.ts`` does the same in browsers.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import numpy as np

from fedbus.artifacts.engines.head_graphs import (
    HEAD_APPLY,
    HEAD_PREDICT,
    HEAD_STEP,
    MAX_PENDING_ROWS,
    MIN_HEAD_CLASSES,
    serialized,
)
from fedbus.artifacts.engines.sessions import Floats, InferenceSession, check_batch, session_options
from fedbus.artifacts.engines.step import StepEngine
from fedbus.artifacts.graph_names import FEATURES, PARAMETERS, RATE, TARGETS
from fedbus.artifacts.manifest import VIT_PREFIX, ArtifactManifest

_PENDING_FEATURES = "pending_features"
_PENDING_CHANGES = "pending_changes"


def has_large_linear_head(manifest: ArtifactManifest) -> bool:
    """Return whether the model's step is plain SGD with the cross-entropy, on a linear head with many classes."""
    # A manifest does not describe the loss. But only transformers' ViT classifier has this file, and its loss is known.
    if VIT_PREFIX not in manifest.files or manifest.step is None:
        return False
    optimizer = manifest.optimizer
    has_further_terms = optimizer.weight_decay or optimizer.clip_norm or manifest.step.anchored
    if optimizer.kind != "sgd" or has_further_terms:
        return False
    classes = manifest.step.outputs[0]
    shapes = [tensor.shape for tensor in manifest.trainable]
    return classes >= MIN_HEAD_CLASSES and shapes == [(classes, *manifest.step.features), (classes,)]


class LinearHeadEngine(StepEngine):
    """A `StepEngine` for a model that `has_large_linear_head`. The feeds of its task also have the pending rows."""

    def __init__(self, manifest: ArtifactManifest, files: Mapping[str, Path], *, threads: int = 1) -> None:
        super().__init__(manifest, files, threads=threads)
        # After each call, further threads would spin on the cores that the frozen layers need.
        options = session_options(threads=1)
        self._predict = InferenceSession(serialized(HEAD_PREDICT), options)
        self._step = InferenceSession(serialized(HEAD_STEP), options)
        self._apply = InferenceSession(serialized(HEAD_APPLY), options)
        # A row of zeros changes nothing, and spares onnxruntime the products of empty matrices.
        self._nothing_pending = {
            _PENDING_FEATURES: np.zeros((1, *self.spec.features), np.float32),
            _PENDING_CHANGES: np.zeros((1, *self.spec.outputs), np.float32),
        }

    def begin(self, base: Floats, learning_rate: float | None) -> None:
        """Start a task without pending rows."""
        super().begin(base, learning_rate)
        self.task_feeds().update(self._nothing_pending)

    def predict(self, features: Floats) -> Floats:
        """Return the logits, float32 [n, classes], with the same bits as the model's own graph."""
        check_batch(features, self.spec.features)
        feeds = self.task_feeds()
        self._limit_pending(feeds, most=0)
        head = self._head(feeds)
        return np.concatenate([self._predict.run(None, {FEATURES: part, **head})[0] for part in self._parts(features)])

    def advance(self, feeds: dict[str, Any], features: Floats, targets: Floats) -> float:
        """Add a step to the pending rows in `feeds`, and return the loss before it."""
        self._limit_pending(feeds, most=MAX_PENDING_ROWS)
        batch = {FEATURES: np.ascontiguousarray(features), TARGETS: targets, RATE: feeds[RATE]}
        loss, changes = self._step.run(None, self._head(feeds) | self._pending(feeds) | batch)
        feeds[_PENDING_FEATURES] = np.concatenate([feeds[_PENDING_FEATURES], features])
        feeds[_PENDING_CHANGES] = np.concatenate([feeds[_PENDING_CHANGES], changes])
        return float(loss)

    def parameters(self) -> Floats:
        """Return the trainable parameters after all steps, in a new array."""
        return self._applied(self.task_feeds())

    def _limit_pending(self, feeds: dict[str, Any], *, most: int) -> None:
        """Apply the pending rows if there are more than `most`, beside the row of zeros."""
        if len(feeds[_PENDING_FEATURES]) > 1 + most:
            feeds[PARAMETERS] = self._applied(feeds)
            feeds.update(self._nothing_pending)

    def _applied(self, feeds: Mapping[str, Any]) -> Floats:
        parameters: Floats = self._apply.run(None, self._head(feeds) | self._pending(feeds))[0]
        return parameters

    def _head(self, feeds: Mapping[str, Any]) -> dict[str, Floats]:
        weights, bias = self.manifest.trainable
        parameters = feeds[PARAMETERS]
        return {"weights": parameters[weights.span].reshape(weights.shape), "bias": parameters[bias.span]}

    def _pending(self, feeds: Mapping[str, Any]) -> dict[str, Floats]:
        return {name: feeds[name] for name in self._nothing_pending}
