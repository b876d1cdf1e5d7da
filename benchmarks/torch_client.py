"""Train one user's task with torch, without events and processes.

The benchmarks run this code in a plain loop and in other frameworks, to compare their speed with that of fedbus.
"""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Protocol

import numpy as np
import torch
from numpy.typing import NDArray

from fedbus.agents.core.learning.augment import augment, default_augmentation
from fedbus.agents.core.learning.selection import shuffled_batches
from fedbus.artifacts.pixels import to_pixel_values

# Augmented copies of each misclassified image, as in the default task.
COPIES = 6
AUGMENTATION = default_augmentation().model_copy(update={"flip": False})
"""The augmentation of the default task, which does not mirror grey images."""


class Engine(Protocol):
    """Trains and predicts with a model. Parameters are the contiguous trainable buffer, float32 [n]."""

    def load_parameters(self, parameters: NDArray[np.float32]) -> None:
        """Set the trainable parameters."""

    def parameters(self) -> NDArray[np.float32]:
        """Return a copy of the trainable parameters."""

    def predict(self, pixel_values: NDArray[np.float32]) -> NDArray[np.float32]:
        """Return logits."""

    def train_step(self, pixel_values: NDArray[np.float32], labels: NDArray[np.int64]) -> float:
        """Take one optimizer step and return its loss."""

    def set_learning_rate(self, learning_rate: float) -> None:
        """Set the learning rate of all following steps."""


class ModuleEngine:
    """Trains the given parameters of a torch module with plain SGD. The parameter buffer has their order."""

    def __init__(
        self, module: torch.nn.Module, trained: Sequence[torch.Tensor], *, label_smoothing: float = 0.0
    ) -> None:
        self.module = module
        self._tensors = list(trained)
        self._smoothing = label_smoothing
        self._optimizer = torch.optim.SGD(self._tensors, lr=0.0)

    def load_parameters(self, parameters: NDArray[np.float32]) -> None:
        """Set the trainable parameters."""
        torch.nn.utils.vector_to_parameters(torch.from_numpy(parameters.copy()), self._tensors)

    def parameters(self) -> NDArray[np.float32]:
        """Return a copy of the trainable parameters."""
        vector: NDArray[np.float32] = torch.nn.utils.parameters_to_vector(self._tensors).detach().numpy().copy()
        return vector

    def predict(self, pixel_values: NDArray[np.float32]) -> NDArray[np.float32]:
        """Return logits."""
        with torch.no_grad():
            logits: NDArray[np.float32] = self.module(torch.from_numpy(pixel_values)).numpy()
        return logits

    def train_step(self, pixel_values: NDArray[np.float32], labels: NDArray[np.int64]) -> float:
        """Take one optimizer step and return its loss."""
        logits = self.module(torch.from_numpy(pixel_values))
        loss = torch.nn.functional.cross_entropy(logits, torch.from_numpy(labels), label_smoothing=self._smoothing)
        self._optimizer.zero_grad()
        loss.backward()
        self._optimizer.step()
        return loss.item()

    def set_learning_rate(self, learning_rate: float) -> None:
        """Set the learning rate of all following steps."""
        self._optimizer.param_groups[0]["lr"] = learning_rate


@dataclass(frozen=True)
class User:
    """A user's images, uint8 [n, height, width, channels], and the labels to train on, int64 [n]."""

    name: str
    images: NDArray[np.uint8]
    labels: NDArray[np.int64]


def train_mismatches(
    engine: Engine,
    model: NDArray[np.float32],
    user: User,
    pixels: NDArray[np.float32],
    table: NDArray[np.float32],
    seed: int,
) -> int:
    """Train on each misclassified image with its augmented copies. Return the number of misclassified images.

    `pixels` are the model's inputs for the user's images, and `table` its input for each value of a pixel.
    """
    engine.load_parameters(model)
    wrong = np.flatnonzero(engine.predict(pixels).argmax(axis=1) != user.labels)
    batches = augment(user.images, wrong, copies=COPIES, seed=seed, spec=AUGMENTATION)
    for batch, image in zip(batches, wrong, strict=True):
        engine.train_step(to_pixel_values(batch, table), np.repeat(user.labels[image], len(batch)))
    return len(wrong)


def train_all(
    engine: Engine, model: NDArray[np.float32], user: User, pixels: NDArray[np.float32], batch_size: int, seed: int
) -> None:
    """Train on all images once, in batches shuffled with the seed."""
    engine.load_parameters(model)
    for batch in shuffled_batches(range(len(user.labels)), batch_size, seed):
        engine.train_step(pixels[batch], user.labels[batch])


def accuracy(engine: Engine, pixels: NDArray[np.float32], truth: NDArray[np.int64]) -> float:
    """Return the accuracy of the engine's current parameters."""
    return float(np.mean(engine.predict(pixels).argmax(axis=1) == truth))


def seed_for(seed: int, name: str, number: int) -> int:
    """Return a 32-bit seed for round `number` and `name`, such as a user. The dispatcher computes the same seed."""
    return int.from_bytes(hashlib.sha256(f"{seed}/{number}/{name}".encode()).digest()[:4], "big")
