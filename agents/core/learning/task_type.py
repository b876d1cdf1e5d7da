"""The base class of all task types whose labels are classes."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.interfaces import Batch, Tensor
from fedbus.agents.core.learning.scores import ModelScores, losses, scores
from fedbus.agents.core.learning.selection import shuffled_batches
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.core.schemas.run_config import TaskSpec

OUTPUT_VALUES = 1 << 24
"""Most logits to predict at a time, 64 MB as float32.

A text model has one for each position of a window and each token of the vocabulary, so a few windows have millions.
"""
NO_INPUTS = np.zeros(0, np.float32)
"""The inputs for augmented copies (``Batch.made``) in a batch that has no copies."""


class Classification:
    """Computes predictions, losses and scores from logits, and splits examples into batches.

    Outputs are logits [n, classes], unless a subclass overrides ``logits``.

    Args:
        logits: the number of outputs for one example.
    """

    def __init__(self, logits: int) -> None:
        self.at_once = max(1, OUTPUT_VALUES // logits)

    def output_slice(self, outputs: NDArray[np.float32]) -> NDArray[np.float32]:
        """Return all outputs. A subclass may return only those that its ``logits`` needs."""
        return outputs

    def logits(self, outputs: NDArray[np.float32]) -> NDArray[np.float32]:
        """Return the logits that predict the label of each example, [n, classes]."""
        return outputs

    def predictions(self, outputs: NDArray[np.float32]) -> NDArray[np.int64]:
        """Return the class with the largest logit, or the first one of several."""
        return np.asarray(np.argmax(self.logits(outputs), axis=1), np.int64)

    def losses(self, outputs: NDArray[np.float32], labels: NDArray[np.int64]) -> NDArray[np.float64]:
        """Return the cross-entropy of each example in nats."""
        return losses(self.logits(outputs), labels)

    def scores(self, outputs: NDArray[np.float32], labels: NDArray[np.int64]) -> ModelScores:
        """Return the confusion matrix and the mean cross-entropy."""
        return scores(self.logits(outputs), labels)

    def targets(self, examples: Tensor, labels: NDArray[np.int64]) -> NDArray[np.int64]:
        """Return the targets of the loss for examples [k, ...] with these labels [k]."""
        return labels

    def batches(self, examples: Tensor, chosen: Sequence[int], task: TaskAssigned, spec: TaskSpec) -> Iterator[Batch]:
        """Yield the chosen examples in batches of ``spec.batch_size``, in an order drawn from the task's seed."""
        # The chosen examples have labels, so the value of the others does not matter.
        labels = np.array([label or 0 for label in task.labels], np.int64)
        for own in shuffled_batches(chosen, spec.batch_size or 1, task.seed):
            yield Batch(own, NO_INPUTS, self.targets(examples[own], labels[own]))
