"""The interface of engines, and the batches that they train on."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, NamedTuple, Protocol

import numpy as np
from numpy.typing import NDArray

Tensor = NDArray[Any]
"""An array whose type and shape depend on the model and the task type. The first axis is that of the examples."""


class Predictor(Protocol):
    """The part of an engine that predicts."""

    def features(self, inputs: Tensor, /) -> Tensor:
        """Return the inputs [n, ...] of the trainable layers for the model's inputs [n, ...].

        These are the activations of the frozen layers before them. Without frozen layers, they are the model's inputs.
        """

    def predict(self, features: Tensor, /) -> NDArray[np.float32]:
        """Return the model's outputs, float32 [n, ...], for features [n, ...]."""


class Trainer(Protocol):
    """The part of an engine that trains."""

    def train_step(self, features: Tensor, targets: Tensor, /) -> float:
        """Take one optimizer step on a batch, and return the batch's mean loss before the step."""

    def parameters(self) -> NDArray[np.float32]:
        """Return the trainable parameters, float32 [n]. Later steps do not change this array."""


class Engine(Predictor, Trainer, Protocol):
    """One trainable copy of the model. It need not be thread-safe.

    All methods raise ``FedbusError`` for arguments that do not fit the model.
    """

    def begin(self, base: NDArray[np.float32], learning_rate: float | None, /) -> None:
        """Set the trainable parameters, float32 [n], and reset the optimizer.

        ``learning_rate`` applies to all steps until the next ``begin``. It is None if the engine will only predict.
        """


class Copies(NamedTuple):
    """The model's inputs for augmented copies that are the same in every task.

    Attributes:
        key: identifies the copies, so that their cached features can be found without making them.
        make: returns the inputs, [m, ...].
        thinning: a vision transformer may look at only one in this many patches of each copy, to save time. An engine
            with the optional method ``thinned_features`` then uses that instead of ``features``.
    """

    key: bytes
    make: Callable[[], Tensor]
    thinning: int = 1


@dataclass(frozen=True)
class Batch:
    """The examples of one training step: some of the user's own, then augmented copies of them.

    Attributes:
        own: indices in the user's dataset, int64 [k]. Their features (``Engine.features``) were already computed to
            predict them.
        made: the model's inputs for the augmented copies, [m, ...], or ``Copies`` if their features can be cached.
        targets: the expected classes of all these examples, int64 [k + m, ...].
        repeated: number of examples that do not count as trained in the task's metrics, because the model already
            predicts them correctly, or because they are duplicates within the batch.
    """

    own: NDArray[np.int64]
    made: Tensor | Copies
    targets: Tensor
    repeated: int = 0
