"""Prepare Fashion-MNIST and the artifacts for workloads that do not train the default model."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from typing import Protocol

import numpy as np
import torch
from numpy.typing import NDArray

from benchmarks import needs
from benchmarks.peers.models import MODELS
from fedbus.artifacts.building.build import build_artifacts
from fedbus.artifacts.options import BuildOptions
from fedbus.artifacts.sources.declared_model import Images, Model
from fedbus.data.dataset import MANIFEST_NAME, DatasetManifest, ExampleEntry, write_dataset
from fedbus.data.fashion_mnist import CLASSES, load_split
from fedbus.data.image_format import ImageFormat

# Number of held-out images.
HELD_OUT = 1_000


class Sources(Protocol):
    """Prepares the data and artifacts for a model in a folder."""

    def __call__(self, folder: Path, *, model: str) -> dict[str, str]:
        """Return the paths for the ``sources`` of a run's settings."""


def sources(folder: Path, *, model: str, size: int, channels: int) -> dict[str, str]:
    """Return the folders with the model's artifacts and its images. Create those that do not exist."""
    users = folder / "users"
    held_out = folder / "held_out"
    artifacts = folder / "artifacts"
    for dataset, split, count in ((users, "train", None), (held_out, "test", HELD_OUT)):
        if not (dataset / MANIFEST_NAME).exists():
            _write(dataset, split, count, ImageFormat(size=size, channels=3 if channels == 3 else 1))
    if not (artifacts / MANIFEST_NAME).exists():
        torch.manual_seed(0)
        base = Model(MODELS[model](), Images(size, channels), CLASSES, name=model)
        build_artifacts(base, BuildOptions("full"), artifacts, command="make bench-peers")
    return {"data": str(users), "held_out": str(held_out), "artifacts": str(artifacts)}


grey_28: Sources = partial(sources, size=28, channels=1)
colour_32: Sources = partial(sources, size=32, channels=3)


def coloured(images: NDArray[np.uint8], size: int) -> NDArray[np.uint8]:
    """Pad greyscale images [n, h, w, 1] to [n, size, size, 3], and give each a random colour."""
    edge = (size - images.shape[1]) // 2
    padded = np.pad(images, ((0, 0), (edge, edge), (edge, edge), (0, 0)))
    colours = np.random.Generator(np.random.PCG64(0)).integers(128, 256, (len(images), 1, 1, 3))
    return (padded * colours >> 8).astype(np.uint8)


def _write(folder: Path, split: str, count: int | None, image: ImageFormat) -> None:
    needs.fashion_mnist()
    loaded = load_split(split)
    images = loaded.images[:count]
    labels = loaded.labels[:count]
    if image.channels == 3:
        images = coloured(images, image.height)
    entries = [
        ExampleEntry(id=f"{split}-{index:05d}", source=f"{split} image {index}", label=CLASSES[label])
        for index, label in enumerate(labels.tolist())
    ]
    notice = "Fashion-MNIST, Copyright (c) 2017 Zalando SE; MIT License"
    dataset = DatasetManifest(name=f"fashion-mnist {split}", licence="MIT", notice=notice, image=image, classes=CLASSES)
    write_dataset(folder, dataset, entries, images)
