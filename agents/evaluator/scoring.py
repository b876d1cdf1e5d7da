"""Score a model on held-out examples.

Frozen layers give the same results for every model of a run, so these are computed once.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import cached_property

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.interfaces import Engine, Tensor
from fedbus.agents.core.learning.rivals import ranked_of
from fedbus.agents.core.learning.scores import ModelScores, predicted_classes, tally
from fedbus.agents.core.learning.task_type import TaskType
from fedbus.agents.core.rounds.attacks.backdoor_patch import with_patch

BATCH_VALUES = 1 << 17
"""Most values in a batch of examples. Larger batches are hardly faster, and need much memory for large images."""

KEPT_BYTES = 1 << 26
"""Most bytes of converted examples to keep for the next evaluation: those of 20,000 images of 28 x 28 pixels."""


class HeldOutScorer:
    """Scores models on the same held-out examples with one engine. Only one coroutine may use it at a time.

    Args:
        backdoor: the target class of a simulated backdoor attack. The scores then also tell how often the model takes
            images of other classes for this one once they carry the attack's trigger, a patch of pixels.
        unseen: the indices of the photos of things that no user has. The scores also count these separately.
        keeps_predictions: whether the scores include the predicted class of each example, and its label's rivals.
        runtime: the library that computes the engine's frozen layers, if their results depend on it.
        values: the most input values, such as pixels, in one batch.

    Attributes:
        examples: the held-out examples.
        labels: the true classes, int64 [n].
        classes: the names of all classes.
    """

    def __init__(
        self,
        engine: Engine,
        task_type: TaskType,
        examples: Tensor,
        labels: NDArray[np.int64],
        *,
        classes: tuple[str, ...],
        backdoor: int | None = None,
        unseen: Sequence[int] = (),
        keeps_predictions: bool = False,
        runtime: str | None = None,
        values: int = BATCH_VALUES,
    ) -> None:
        self.classes = classes
        self._batch_values = values
        self._engine = engine
        self._keeps_predictions = keeps_predictions
        self._runtime = runtime
        self._task_type = task_type
        self.examples = examples
        self._is_unseen = np.isin(np.arange(len(labels)), unseen)
        self._features: dict[int, Tensor] = {}
        """The inputs of the trainable layers for the first batches, by the index of their first example."""
        self.labels = labels
        self._patched: HeldOutScorer | None = None
        """Scores the images of other classes with the patch of a backdoor, labelled as its target class."""
        others = labels != backdoor
        if backdoor is not None and others.any():
            targets = np.full(others.sum(), backdoor, np.int64)
            self._patched = HeldOutScorer(
                engine, task_type, with_patch(examples[others]), targets, classes=classes, values=values
            )

    async def scores(self, parameters: NDArray[np.float32]) -> ModelScores:
        """Return the scores of the model with these trainable parameters."""
        scores = self._scores_of(await self.outputs(parameters))
        return scores if self._patched is None else _with_backdoor(scores, await self._patched.scores(parameters))

    async def outputs(self, parameters: NDArray[np.float32]) -> NDArray[np.float32]:
        """Return the outputs for all examples, float32 [n, ...], reduced to what the task type needs for its scores."""
        await asyncio.to_thread(self._engine.begin, parameters, None)
        # In a thread, so that heartbeats continue while a large model predicts.
        return np.concatenate([await asyncio.to_thread(self._predict, start) for start in self._starts])

    def scores_now(self, parameters: NDArray[np.float32]) -> ModelScores:
        """Return the same as ``scores``, without an event loop."""
        scores = self._scores_of(self.outputs_now(parameters))
        return scores if self._patched is None else _with_backdoor(scores, self._patched.scores_now(parameters))

    def outputs_now(
        self, parameters: NDArray[np.float32], check: Callable[[], None] = lambda: None
    ) -> NDArray[np.float32]:
        """Return the same as ``outputs``, without an event loop. ``check`` can raise an error before each batch."""
        self._engine.begin(parameters, None)
        outputs = []
        for start in self._starts:
            check()
            outputs.append(self._predict(start))
        return np.concatenate(outputs)

    def outputs_for(self, examples: Tensor, parameters: NDArray[np.float32]) -> NDArray[np.float32]:
        """Return the same as ``outputs_now``, for any examples of the same form."""
        if np.array_equal(examples, self.examples):
            return self.outputs_now(parameters)
        unknown_labels = np.zeros(len(examples), np.int64)
        other = HeldOutScorer(self._engine, self._task_type, examples, unknown_labels, classes=self.classes)
        return other.outputs_now(parameters)

    def scores_for(self, outputs: NDArray[np.float32], labels: NDArray[np.int64]) -> ModelScores:
        """Score any outputs. Only those for the held-out labels get the results on single examples."""
        if np.array_equal(labels, self.labels):
            return self._scores_of(outputs)
        return self._task_type.scores(outputs, labels)

    def _scores_of(self, outputs: NDArray[np.float32]) -> ModelScores:
        scores = replace(self._task_type.scores(outputs, self.labels), runtime=self._runtime)
        if self._keeps_predictions:
            scores = scores.with_predictions(predicted_classes(outputs).tolist())
            if scores.fit is None:
                scores = replace(scores, ranked=ranked_of(outputs, self.labels))
        if not self._is_unseen.any():
            return scores
        return replace(scores, unseen=tally(outputs[self._is_unseen], self.labels[self._is_unseen]))

    @property
    def _starts(self) -> range:
        """The index of the first example of each batch."""
        return range(0, len(self.examples), self._batch)

    @cached_property
    def _batch(self) -> int:
        """The number of examples in a batch, within the limits for its inputs and for its outputs (``at_once``)."""
        values: int = self.examples[0].size
        return max(1, min(self._batch_values // values, self._task_type.at_once))

    def _predict(self, start: int) -> NDArray[np.float32]:
        """Return the outputs of the batch from ``start`` on. Cache its features while ``KEPT_BYTES`` has room."""
        features = self._features.get(start)
        if features is None:
            features = self._engine.features(self._task_type.inputs(self.examples[start : start + self._batch]))
            if features.nbytes * (len(self._features) + 1) <= KEPT_BYTES:
                self._features[start] = features
        # Keep only the outputs that are scored. For text, those at all positions would take gigabytes.
        return self._task_type.output_slice(self._engine.predict(features))


def _with_backdoor(scores: ModelScores, patched: ModelScores) -> ModelScores:
    """Add the fraction of the patched images that the model takes for the target class."""
    return replace(scores, backdoor=patched.score.accuracy)
