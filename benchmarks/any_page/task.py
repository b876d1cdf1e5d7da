"""Write the examples, options and initial weights for the pages, and train with them in PyTorch."""

from __future__ import annotations

import json
import math
from dataclasses import dataclass
from pathlib import Path

import numpy as np
import torch
from numpy.typing import NDArray

from benchmarks.any_page.pages.cnn import model
from fedbus.artifacts.manifest import artifact_paths, load_manifest
from fedbus.data.dataset import load_dataset
from fedbus.data.fashion_mnist import HELD_OUT, USERS

BATCH = 32
RATE = 0.05
TRAINING, TEST = 62 * BATCH, 1000
"""Numbers of images. All batches are full, because jax-js would compile its step again for a smaller one."""
CHECKED_STEPS, LOSS_TOLERANCE, ACCURACY_TOLERANCE = 20, 1e-3, 0.02
"""Rounding errors grow with each step. So only the first losses are compared with PyTorch's, and then the accuracy."""


@dataclass(frozen=True)
class Reference:
    """PyTorch's loss before each step, and its accuracy on the held-out images after the last."""

    losses: list[float]
    accuracy: float

    def loss_error(self, losses: list[float]) -> float:
        """Return the largest difference from the first losses, or NaN if a loss is not a number."""
        first = losses[:CHECKED_STEPS]
        return float(np.abs(np.subtract(first, self.losses[: len(first)])).max())


def prepare(public: Path, epochs: int) -> Reference:
    """Write ``public/data`` with the weights of the artifacts in ``public/cnn``, and return what PyTorch computes."""
    folder = public / "data"
    folder.mkdir()
    data = {}
    for name, source, count in (("training", USERS, TRAINING), ("test", HELD_OUT, TEST)):
        dataset = load_dataset(source)
        grey = dataset.examples[:count]
        np.concatenate([grey, grey, grey, np.full_like(grey, 255)], axis=3).tofile(folder / f"{name}.rgba")
        data[name] = torch.tensor(grey).permute(0, 3, 1, 2) / 127.5 - 1, torch.tensor(dataset.labels[:count])
    weights = _initial_weights(public / "cnn")
    task = {
        "epochs": epochs,
        "batchSize": BATCH,
        "learningRate": RATE,
        "labels": {name: labels.tolist() for name, (_, labels) in data.items()},
        "weights": {
            "channelsFirst": [weight.tolist() for weight in weights.values()],
            "channelsLast": [_channels_last(weight).tolist() for weight in weights.values()],
        },
    }
    (folder / "task.json").write_text(json.dumps(task))
    module = model().module
    module.load_state_dict({name: torch.tensor(weight) for name, weight in weights.items()})
    optimizer = torch.optim.SGD(module.parameters(), RATE)
    losses = []
    for images, labels in epochs * list(zip(*(part.split(BATCH) for part in data["training"]), strict=True)):
        loss = torch.nn.functional.cross_entropy(module(images), labels)
        optimizer.zero_grad()
        loss.backward()
        optimizer.step()
        losses.append(loss.item())
    images, labels = data["test"]
    return Reference(losses, (module(images).argmax(1) == labels).float().mean().item())


def _initial_weights(artifacts: Path) -> dict[str, NDArray[np.float32]]:
    manifest = load_manifest(artifacts)
    flat = np.fromfile(artifact_paths(manifest, artifacts)["trainable"], np.float32)
    return {
        tensor.name: flat[tensor.offset :][: math.prod(tensor.shape)].reshape(tensor.shape)
        for tensor in manifest.trainable
    }


def _channels_last(weight: NDArray[np.float32]) -> NDArray[np.float32]:
    """Return a weight in the layout of TensorFlow.js. The dense layer reads 16 channels of 4 × 4 pixels."""
    if weight.ndim == 2:
        return _channels_last(weight.reshape(-1, 16, 4, 4)).reshape(-1, len(weight))
    return weight.transpose(2, 3, 1, 0) if weight.ndim == 4 else weight
