"""Next-token prediction. An example is a window of token ids, and its label is the token that follows."""

from __future__ import annotations

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.task_type import DecodedDataset, TaskType
from fedbus.artifacts.model_specs import ModelFacts, TextSpec
from fedbus.data.errors import UserDatasetError
from fedbus.data.user_dataset import decode_examples


class Text(TaskType):
    """Examples are int32 [n, tokens], inputs the same numbers as float32, and outputs logits [n, tokens, classes].

    The classes are the tokens of the vocabulary.

    The model is trained to predict the next token at every position. It is scored at the last position only, where it
    has seen the whole window.
    """

    def __init__(self, model: ModelFacts) -> None:
        if not isinstance(model, TextSpec):
            raise UserDatasetError(f"the model {model.architecture} does not take text")
        super().__init__(model.tokens * len(model.classes))
        self._tokens = model.tokens
        self._classes = len(model.classes)

    def decode(self, dataset: bytes | memoryview) -> DecodedDataset:
        """Decode windows, and the tokens that follow them if there are any."""
        windows, labels = decode_examples(dataset, "tokens")
        if windows.shape[1] != self._tokens:
            raise UserDatasetError(f"the windows have {windows.shape[1]} tokens, the model takes {self._tokens}")
        if windows.size and not 0 <= windows.min() <= windows.max() < self._classes:
            raise UserDatasetError(f"a token must be a number from 0 to {self._classes - 1}")
        return DecodedDataset(windows, labels)

    def output_slice(self, outputs: NDArray[np.float32]) -> NDArray[np.float32]:
        """Return the outputs at the last position, [n, 1, classes]."""
        return outputs[:, -1:]

    def logits(self, outputs: NDArray[np.float32]) -> NDArray[np.float32]:
        """Return the logits at the last position, [n, classes]."""
        return outputs[:, -1]

    def targets(self, examples: NDArray[np.int32], labels: NDArray[np.int64]) -> NDArray[np.int64]:
        """Return the next token at every position, [k, tokens]: the windows shifted by one, then their labels."""
        return np.concatenate([examples[:, 1:].astype(np.int64), labels[:, None]], axis=1)


TASK_TYPE = Text
