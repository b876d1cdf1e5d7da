"""The interfaces of engines and task types, on which training and evaluation are built.

An engine runs and trains a model, and handles only tensors. A task type defines what the tensors mean: how a user's
dataset is decoded, what the model's outputs predict, and what to train on. Neither depends on the other.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple, Protocol

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.scores import ModelScores
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.core.schemas.run_config import TaskSpec

Tensor = NDArray[Any]
"""An array whose type and shape depend on the model and the task type. The first axis is that of the examples."""


class Engine(Protocol):
    """One trainable copy of the model. It need not be thread-safe.

    All methods raise ``FedbusError`` for arguments that do not fit the model.
    """

    def begin(self, base: NDArray[np.float32], learning_rate: float | None, /) -> None:
        """Set the trainable parameters, float32 [n], and reset the optimizer.

        ``learning_rate`` applies to all steps until the next ``begin``. It is None if the engine will only predict.
        """

    def features(self, inputs: Tensor, /) -> Tensor:
        """Return the inputs [n, ...] of the trainable layers for the model's inputs [n, ...].

        These are the activations of the frozen layers before them. Without frozen layers, they are the model's inputs.
        """

    def predict(self, features: Tensor, /) -> NDArray[np.float32]:
        """Return the model's outputs, float32 [n, ...], for features [n, ...]."""

    def train_step(self, features: Tensor, targets: Tensor, /) -> float:
        """Take one optimizer step on a batch, and return the batch's mean loss before the step."""

    def parameters(self) -> NDArray[np.float32]:
        """Return a copy of the trainable parameters, float32 [n]."""


class DecodedDataset(NamedTuple):
    """One user's dataset, or the held-out dataset: examples [n, ...], and labels int64 [n] if there are any."""

    examples: Tensor
    labels: NDArray[np.int64] | None


class Copies(NamedTuple):
    """The model's inputs for augmented copies that are the same in every task.

    ``make`` returns them, [m, ...], and ``key`` identifies them. So their features can be found without making them.
    """

    key: bytes
    make: Callable[[], Tensor]


@dataclass(frozen=True)
class Batch:
    """The examples of one training step: some of the user's own, then augmented copies of them.

    Attributes:
        own: indices in the user's dataset, int64 [k]. Their features (``Engine.features``) were already computed to
            predict them.
        made: the model's inputs for the augmented copies, [m, ...].
        targets: the expected classes of all these examples, int64 [k + m, ...].
        is_repetition: the model knows these examples already. They do not count as trained.
    """

    own: NDArray[np.int64]
    made: Tensor | Copies
    targets: Tensor
    is_repetition: bool = False


class TaskType(Protocol):
    """The meaning of a model's inputs and outputs for one type of task. The methods have no side effects."""

    @property
    def at_once(self) -> int:
        """How many examples to predict at a time, at least 1. It limits the memory for their outputs."""

    def decode(self, dataset: bytes, /) -> DecodedDataset:
        """Decode the dataset of a user or the held-out dataset.

        Raises:
            FedbusError: the bytes are not a dataset of this task type.
        """

    def inputs(self, examples: Tensor, /) -> Tensor:
        """Convert examples [n, ...] to the model's inputs [n, ...]."""

    def output_slice(self, outputs: NDArray[np.float32], /) -> NDArray[np.float32]:
        """Return the slice [n, ...] of the outputs that the methods below need. They also accept all outputs."""

    def predictions(self, outputs: NDArray[np.float32], /) -> NDArray[np.int64]:
        """Return the label, int64 [n], that each of the outputs [n, ...] predicts."""

    def batches(
        self, examples: Tensor, chosen: Sequence[int], task: TaskAssigned, spec: TaskSpec, /
    ) -> Iterator[Batch]:
        """Yield the batches of one epoch.

        Args:
            chosen: the indices of the examples to train on. All have labels.
            task: the user's labels, and the seed for random choices.
            spec: the settings of the round's tasks, such as the batch size.
        """

    def losses(self, outputs: NDArray[np.float32], labels: NDArray[np.int64], /) -> NDArray[np.float64]:
        """Return each example's loss, float64 [n], always finite and without regularisation such as label smoothing."""

    def scores(self, outputs: NDArray[np.float32], labels: NDArray[np.int64], /) -> ModelScores:
        """Return the scores of outputs [n, ...] for labels [n], n >= 1, and with enough examples those of each half."""
