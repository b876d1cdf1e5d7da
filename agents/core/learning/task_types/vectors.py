"""Classification of vectors, such as the rows of a table or small flattened images."""

from __future__ import annotations

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.interfaces import DecodedDataset
from fedbus.agents.core.learning.task_type import Classification
from fedbus.artifacts.model_specs import ModelFacts, VectorSpec
from fedbus.data.errors import UserDatasetError
from fedbus.data.user_dataset import decode_examples


def open_kind(model: ModelFacts) -> Vectors:
    """Create this task type for a model.

    Raises:
        UserDatasetError: the model does not take vectors.
    """
    if not isinstance(model, VectorSpec):
        raise UserDatasetError(f"the model {model.architecture} does not take vectors")
    return Vectors(model)


class Vectors(Classification):
    """Examples are float32 [n, values], and the model takes them as they are."""

    def __init__(self, model: VectorSpec) -> None:
        super().__init__(len(model.classes))
        self._values = model.values

    def decode(self, dataset: bytes) -> DecodedDataset:
        """Decode vectors, and labels if there are any.

        Raises:
            UserDatasetError: the bytes are not a dataset of vectors, or their length does not fit the model.
        """
        vectors, labels = decode_examples(dataset, "vectors")
        if vectors.shape[1] != self._values:
            raise UserDatasetError(f"the vectors have {vectors.shape[1]} values, the model takes {self._values}")
        return DecodedDataset(vectors, labels)

    def inputs(self, examples: NDArray[np.float32]) -> NDArray[np.float32]:
        """Return the vectors unchanged."""
        return examples
