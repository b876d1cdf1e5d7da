"""Classify vectors, such as the rows of a table or small flattened images."""

from __future__ import annotations

from fedbus.agents.core.learning.task_type import DecodedDataset, TaskType
from fedbus.artifacts.model_specs import ModelFacts, VectorSpec
from fedbus.data.errors import UserDatasetError
from fedbus.data.user_dataset import decode_examples


class Vectors(TaskType):
    """Examples are float32 [n, values], and the model takes them as they are."""

    def __init__(self, model: ModelFacts) -> None:
        if not isinstance(model, VectorSpec):
            raise UserDatasetError(f"the model {model.architecture} does not take vectors")
        super().__init__(len(model.classes))
        self._values = model.values

    def decode(self, dataset: bytes | memoryview) -> DecodedDataset:
        """Decode vectors, and labels if there are any."""
        vectors, labels = decode_examples(dataset, "vectors")
        if vectors.shape[1] != self._values:
            raise UserDatasetError(f"the vectors have {vectors.shape[1]} values, the model takes {self._values}")
        return DecodedDataset(vectors, labels)


TASK_TYPE = Vectors
