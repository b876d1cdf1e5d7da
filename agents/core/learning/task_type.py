"""The base class of task types, which do not depend on the engine that runs the model."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterator, Sequence
from typing import NamedTuple, Protocol

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.interfaces import Batch, Tensor
from fedbus.agents.core.learning.score_sums import classifier_sums
from fedbus.agents.core.learning.scores import ModelScores, scores
from fedbus.agents.core.learning.selection import shuffled_batches
from fedbus.agents.core.schemas.photo_labels import Weights
from fedbus.agents.core.schemas.real_users import ScoreSums
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.bus.schemas.values import Ref
from fedbus.data.person_counts import EACH_ROW, Persons

OUTPUT_VALUES = 1 << 24
"""Most logits to predict at a time, 64 MB as float32.

A text model has one for each position of a window and each token of the vocabulary, so a few windows have millions.
"""
NO_INPUTS = np.zeros(0, np.float32)
"""The inputs for augmented copies (``Batch.made``) in a batch that has no copies."""


class DecodedDataset(NamedTuple):
    """One user's dataset, or the held-out dataset: examples [n, ...], and labels int64 [n] if there are any."""

    examples: Tensor
    labels: NDArray[np.int64] | None


class TaskOfUser(Protocol):
    """What training needs to know about one user's task. A client has it from ``TaskAssigned``, a site from itself."""

    @property
    def labels(self) -> tuple[int | None, ...]:
        """The class of each example, or None for one to leave out."""

    @property
    def seed(self) -> int:
        """The seed for all random choices."""

    @property
    def epochs(self) -> int | None:
        """The epochs of a straggler, in place of those of the round."""

    @property
    def weights(self) -> Weights:
        """Each example's weights for the classes, if class sums use them in place of the labels."""

    @property
    def shard(self) -> Ref | None:
        """The stored examples, or None if they are private."""


class TaskType(ABC):
    """The meaning of a model's inputs and outputs. The methods have no side effects.

    Their defaults are for classifiers, whose outputs are logits [n, classes]. The constructor of a subclass takes the
    model's description (``ModelFacts``), and raises UserDatasetError if the model is for another task type.

    Args:
        outputs: the number of outputs for one example.

    Attributes:
        at_once: how many examples to predict at a time, at least 1. It limits the memory for their outputs.
    """

    def __init__(self, outputs: int) -> None:
        self.at_once = max(1, OUTPUT_VALUES // outputs)

    @abstractmethod
    def decode(self, dataset: bytes | memoryview) -> DecodedDataset:
        """Decode the dataset of a user or the held-out dataset.

        Raises:
            UserDatasetError: the bytes are not a dataset of this task type, or its examples do not fit the model.
        """

    def inputs(self, examples: Tensor) -> Tensor:
        """Convert examples [n, ...] to the model's inputs, float32 [n, ...]."""
        return examples.astype(np.float32, copy=False)

    def output_slice(self, outputs: NDArray[np.float32]) -> NDArray[np.float32]:
        """Return the slice [n, ...] of the outputs that the methods below need. They also accept all outputs."""
        return outputs

    def logits(self, outputs: NDArray[np.float32]) -> NDArray[np.float32]:
        """Return the logits that predict the label of each example, [n, classes]."""
        return outputs

    def predictions(self, outputs: NDArray[np.float32]) -> NDArray[np.int64]:
        """Return the label, int64 [n], that each output predicts: the first class with the largest logit."""
        return np.asarray(np.argmax(self.logits(outputs), axis=1), np.int64)

    def scores(self, outputs: NDArray[np.float32], labels: NDArray[np.int64]) -> ModelScores:
        """Return the scores of outputs [n, ...] for labels [n], n >= 1.

        With enough examples, the halves are also scored.
        """
        return scores(self.logits(outputs), labels)

    def sums(
        self, outputs: NDArray[np.float32], labels: NDArray[np.int64], minimum: int, persons: Persons = EACH_ROW
    ) -> ScoreSums:
        """Return the means and the counts of at least ``minimum`` that a site sends, for the server to pool."""
        return classifier_sums(self.logits(outputs), labels, minimum, persons)

    def targets(self, examples: Tensor, labels: NDArray[np.int64]) -> NDArray[np.int64]:
        """Return the targets of the loss for examples [k, ...] with these labels [k]."""
        return labels

    def batches(self, examples: Tensor, chosen: Sequence[int], task: TaskOfUser, spec: TaskSpec) -> Iterator[Batch]:
        """Yield the batches of one epoch, of ``spec.batch_size`` examples in an order drawn from the task's seed.

        ``chosen`` has the indices of the examples to train on. All of them have labels.
        """
        # An unlabelled example has None. It is never chosen, so 0 can stand in for its label.
        labels = np.array([label or 0 for label in task.labels], np.int64)
        for indices in shuffled_batches(chosen, spec.batch_size or 1, task.seed):
            yield Batch(indices, NO_INPUTS, self.targets(examples[indices], labels[indices]))
