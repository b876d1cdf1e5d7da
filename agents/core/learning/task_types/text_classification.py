"""Classify texts, such as messages. An example is a text as token ids, and its label is its class."""

from __future__ import annotations

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.task_type import DecodedDataset, TaskType
from fedbus.artifacts.model_specs import ModelFacts, TextClassifierSpec
from fedbus.data.errors import UserDatasetError
from fedbus.data.tokens import PADDING
from fedbus.data.user_dataset import decode_examples


class TextClassification(TaskType):
    """Examples are int32 [n, tokens], inputs float32 of the same shape, and outputs logits [n, classes].

    In examples, the positions after the end of a text are ``PADDING`` (-1). In inputs, they have the model's own
    padding token.
    """

    def __init__(self, model: ModelFacts) -> None:
        if not isinstance(model, TextClassifierSpec):
            raise UserDatasetError(f"the model {model.architecture} does not take texts to classify")
        super().__init__(len(model.classes))
        self._tokens = model.tokens
        self._vocabulary = model.vocabulary
        self._padding = model.padding

    def decode(self, dataset: bytes | memoryview) -> DecodedDataset:
        """Decode texts, and labels if there are any."""
        texts, labels = decode_examples(dataset, "tokens")
        if texts.shape[1] != self._tokens:
            raise UserDatasetError(f"the texts have {texts.shape[1]} tokens, the model takes {self._tokens}")
        if not PADDING <= texts.min() <= texts.max() < self._vocabulary:
            raise UserDatasetError(f"a token must be a number from 0 to {self._vocabulary - 1}, or {PADDING} after it")
        return DecodedDataset(texts, labels)

    def inputs(self, examples: NDArray[np.int32]) -> NDArray[np.float32]:
        """Return the ids as float32, with the model's padding token."""
        return np.where(examples == PADDING, self._padding, examples).astype(np.float32)


TASK_TYPE = TextClassification
