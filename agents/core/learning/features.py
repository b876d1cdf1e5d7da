"""Compute the features of a user's examples.

The results of frozen layers are remembered, because the same examples come again in every round.
"""

from __future__ import annotations

import hashlib
import math
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import NamedTuple, Protocol

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.interfaces import Batch, Copies, Engine, Predictor, Tensor
from fedbus.agents.core.learning.task_type import TaskType

_KEPT_VALUES = 1 << 24
"""Largest number of input values that are converted at once, and kept without frozen layers: 64 MB as float32."""
_MIN_SHRINKAGE = 16
"""A user's features are also stored as a whole if the examples are this many times as large, as photos are. That saves
much converting and hashing, and takes little room."""


class FeatureStore(Protocol):
    """Keeps bytes by key, within a limit."""

    def find(self, key: bytes) -> bytes | None:
        """Return what is stored under a key, or None."""

    def keep(self, key: bytes, value: bytes) -> None:
        """Store bytes under a key. The store may forget them at any time."""


class FrozenLayers(NamedTuple):
    """The layers before the trained ones, as one engine computes them.

    Attributes:
        digest: identifies the layers and the engine. It is part of each key.
        shape: the shape of the result for one example, which is float32.
        store: keeps the results.
        conversion: identifies the way in which stored examples become inputs, such as the normalisation of pixels.
        runtime: the library that computes the layers, if their results depend on it.
    """

    digest: bytes
    shape: tuple[int, ...]
    store: FeatureStore
    conversion: bytes = b""
    runtime: str | None = None

    def remembered(self, key: bytes, compute: Callable[[], Tensor]) -> Tensor:
        """Return the results [n, ...] that are stored under a key, or compute and store them."""
        if (stored := self.store.find(self.digest + key)) is not None:
            return np.frombuffer(stored, np.float32).reshape(-1, *self.shape)
        features = compute()
        self.store.keep(self.digest + key, features.tobytes())
        return features


class RememberedFeatures:
    """Wraps an ``Engine``, and caches the results of its ``features``. The other methods are passed through.

    Each example is computed alone, so that its result does not depend on the others in a batch.

    Args:
        frozen: the model's frozen layers, or None if it has none.
        at_once: the number of threads among which the examples of a call are divided.
    """

    def __init__(self, engine: Engine, frozen: FrozenLayers | None, *, at_once: int = 1) -> None:
        self._at_once = at_once
        self._engine = engine
        self._frozen = frozen
        self.begin = engine.begin
        self.predict = engine.predict
        self.train_step = engine.train_step
        self.parameters = engine.parameters
        self.train_summed = getattr(engine, "train_summed", None)  # Only some engines have this method.
        self.has_frozen_layers = frozen is not None
        self.runtime = frozen.runtime if frozen else None

    def features(self, inputs: Tensor, /) -> Tensor:
        """Return the inputs of the trainable layers for the model's inputs [n, ...]."""
        if self._frozen is None:
            return self._engine.features(inputs)
        return self._one_by_one(self._of_example, inputs)

    def of_stored(self, examples: Tensor, convert: Callable[[Tensor], Tensor]) -> Tensor:
        """Return the features of stored examples [n, ...]. ``convert`` turns them into inputs, if that is necessary."""
        frozen = self._frozen
        if frozen is None or examples[0].nbytes < _MIN_SHRINKAGE * 4 * math.prod(frozen.shape):
            return self.features(convert(examples))
        digest = hashlib.sha256(f"{examples.dtype} {examples.shape}".encode())
        digest.update(np.ascontiguousarray(examples).data)
        key = frozen.conversion + digest.digest()
        return frozen.remembered(key, lambda: self.features(convert(examples)))

    def _of_example(self, example: Tensor) -> Tensor:
        """Return the features of one example, with the hash of its values as the key."""
        digest = hashlib.sha256(np.ascontiguousarray(example).data).digest()
        return self.recall(Copies(digest, lambda: example))

    def recall(self, copies: Copies, /) -> Tensor:
        """Return the features of inputs that are always the same for their key. Make them only if none are stored."""
        if self._frozen is None:
            return self._engine.features(copies.make())
        return self._frozen.remembered(copies.key, lambda: self._compute(copies))

    def _compute(self, copies: Copies) -> Tensor:
        inputs = copies.make()
        compute: Callable[[Tensor], Tensor] = self._engine.features
        if copies.thinning > 1 and hasattr(self._engine, "thinned_features"):
            compute = partial(self._engine.thinned_features, thinning=copies.thinning)
        return self._one_by_one(compute, inputs)

    def _one_by_one(self, compute: Callable[[Tensor], Tensor], inputs: Tensor) -> Tensor:
        examples = [inputs[start : start + 1] for start in range(len(inputs))]
        if min(self._at_once, len(examples)) <= 1:
            return np.concatenate(list(map(compute, examples)))
        with ThreadPoolExecutor(self._at_once) as pool:
            return np.concatenate(list(pool.map(compute, examples)))


class UserFeatures:
    """The inputs of the trainable layers for a user's examples.

    They are computed once and kept (``are_kept``) if they take little memory, or if frozen layers compute them. Without
    frozen layers, they are simply the model's inputs, which can take several times the memory of the stored examples.
    So for many examples, each batch is converted again when it is needed.

    Args:
        only: the ascending indices of the examples whose features are needed, or None for all. ``count`` and ``at``
            then refer to these examples alone.
    """

    def __init__(self, task_type: TaskType, engine: Predictor, examples: Tensor, only: list[int] | None = None) -> None:
        if only is not None:
            examples = examples[only]
        self._only = only
        self._task_type = task_type
        self._engine = engine
        self._examples = examples
        self.count = len(examples)
        # Convert the examples in parts of limited size. The first part shows whether the model has frozen layers.
        part_size = max(1, _KEPT_VALUES // examples[0].size) if len(examples) else 1
        stored = [examples[start : start + part_size] for start in range(0, len(examples), part_size)]
        if stored and isinstance(engine, RememberedFeatures) and engine.has_frozen_layers:
            self.are_kept = True
            self._kept = np.concatenate([engine.of_stored(part, task_type.inputs) for part in stored])
            return
        parts = map(task_type.inputs, stored)
        first = next(parts, np.zeros(0, np.float32))
        computed = engine.features(first) if len(examples) else first
        # An engine returns its argument if the model has no frozen layers.
        has_frozen_layers = computed is not first
        is_one_part = len(examples) <= part_size
        self.are_kept = is_one_part or has_frozen_layers
        if self.are_kept:
            self._kept = computed if is_one_part else np.concatenate([computed, *map(engine.features, parts)])

    def at(self, indices: NDArray[np.int64] | slice) -> Tensor:
        """Return the features of the examples at the indices."""
        return self._kept[indices] if self.are_kept else self._task_type.inputs(self._examples[indices])

    def of(self, batch: Batch) -> Tensor:
        """Return the features of a batch: those of the user's own examples, then those of the augmented copies."""
        own = self.at(batch.own if self._only is None else np.searchsorted(self._only, batch.own))
        augmented = batch.made
        if isinstance(augmented, Copies):
            return np.concatenate([own, _features_of(self._engine, augmented)])
        return np.concatenate([own, self._engine.features(augmented)]) if len(augmented) else own


def _features_of(engine: Predictor, copies: Copies) -> Tensor:
    return engine.recall(copies) if isinstance(engine, RememberedFeatures) else engine.features(copies.make())
