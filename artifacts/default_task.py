"""Create the shipped default artifacts: train a small ViT on Fashion-MNIST, and build its artifacts.

The ViT sees only 15 sneakers and 15 bags, so that a federated run visibly improves these two classes.

Run this module as `python -m fedbus.artifacts.default_task`. With `--keep-base` it uses the existing base model.
"""

from __future__ import annotations

import argparse
import logging
import math
import random
import time
from dataclasses import dataclass
from pathlib import Path

import numpy as np
import torch
from numpy.typing import NDArray
from transformers import ViTConfig, ViTForImageClassification
from transformers.utils.logging import disable_progress_bar

from fedbus.artifacts.building.build import build_artifacts
from fedbus.artifacts.engines.ort_training import NativeTrainer
from fedbus.artifacts.manifest import artifact_paths, load_manifest
from fedbus.artifacts.normalisation import pixel_table, to_pixel_values
from fedbus.artifacts.options import BuildOptions
from fedbus.artifacts.sources.image_classifier import BaseModel, load_base
from fedbus.data.fashion_mnist_source import CLASSES, DEFAULT_SOURCE, load_split

MEAN, STD = (0.5,), (0.5,)
RARE_CLASSES = (CLASSES.index("sneaker"), CLASSES.index("bag"))


log = logging.getLogger(__name__)


@dataclass(frozen=True)
class BaseTraining:
    """Settings of the base training. The defaults are those of the shipped model.

    `pool` has the Fashion-MNIST images to choose from: all but those of the sample's users. `rare_images` is the number
    kept of each rare class.
    """

    pool: tuple[range, ...] = (range(40_000), range(42_000, 60_000))
    rare_images: int = 15
    epochs: int = 11
    batch: int = 64
    learning_rate: float = 2e-3
    seed: int = 0


def base_config() -> ViTConfig:
    """Return the configuration of the default model: 28x28x1, patch 7, hidden 64, 4 layers; 139,018 parameters."""
    return ViTConfig(
        image_size=28,
        num_channels=1,
        patch_size=7,
        hidden_size=64,
        num_hidden_layers=4,
        num_attention_heads=4,
        intermediate_size=128,
        hidden_dropout_prob=0.0,
        attention_probs_dropout_prob=0.0,
        id2label=dict(enumerate(CLASSES)),
        label2id={name: index for index, name in enumerate(CLASSES)},
    )


def base_indices(labels: NDArray[np.int64], settings: BaseTraining) -> NDArray[np.int64]:
    """Return the indices of the images in `pool`, with only the first `rare_images` of each rare class."""
    pool = np.concatenate([np.arange(part.start, part.stop) for part in settings.pool])
    keep = np.ones(len(pool), dtype=bool)
    for label in RARE_CLASSES:
        keep[np.flatnonzero(labels[pool] == label)[settings.rare_images :]] = False
    return pool[keep]


def train_base(
    settings: BaseTraining,
    *,
    source: Path = DEFAULT_SOURCE,
) -> ViTForImageClassification:
    """Return the trained base model in eval mode, after about ten minutes on one thread.

    The result is reproducible for the same settings, images, type of CPU, and versions of torch and transformers. All
    random numbers are seeded, and a single thread fixes the order of floating-point sums. Afterwards, torch remains set
    to one thread and deterministic algorithms.
    """
    torch.set_num_threads(1)
    torch.use_deterministic_algorithms(True)
    random.seed(settings.seed)
    torch.manual_seed(settings.seed)
    split = load_split("train", source)
    chosen = base_indices(split.labels, settings)
    images = torch.from_numpy(to_pixel_values(split.images[chosen], pixel_table(MEAN, STD)))
    labels = torch.from_numpy(split.labels[chosen])
    model = ViTForImageClassification(base_config())
    model.train()
    optimizer = torch.optim.AdamW(model.parameters(), lr=settings.learning_rate)
    steps = settings.epochs * math.ceil(len(labels) / settings.batch)
    schedule = torch.optim.lr_scheduler.CosineAnnealingLR(optimizer, steps)
    order = torch.Generator().manual_seed(settings.seed)
    started = time.monotonic()
    for epoch in range(settings.epochs):
        total = 0.0
        for batch in torch.randperm(len(labels), generator=order).split(settings.batch):
            loss = torch.nn.functional.cross_entropy(model(pixel_values=images[batch]).logits, labels[batch])
            optimizer.zero_grad()
            loss.backward()
            optimizer.step()
            schedule.step()
            total += loss.item() * len(batch)
        elapsed = time.monotonic() - started
        log.info("epoch %d/%d: loss %.4f, %.0f s", epoch + 1, settings.epochs, total / len(labels), elapsed)
    return model.eval()


DEFAULT_DIRECTORY = Path(__file__).parent / "default"
OPTIONS = BuildOptions(mode="lora:8", optimizer="sgd", learning_rate=0.05, label_smoothing=0.1)
# Ranges of test images. Use A to choose settings, and B only to report the final accuracy.
HELD_OUT = {"A": slice(0, 2_000), "B": slice(2_000, 4_000)}
COMMAND = "python -m fedbus.artifacts.default_task"
_LICENCE = "MIT"


def write_base(directory: Path, source: Path) -> None:
    """Train the base model and write it with its processor settings in Hugging Face's layout."""
    model = train_base(BaseTraining(), source=source)
    disable_progress_bar()
    model.save_pretrained(directory)
    # safetensors creates files that only their owner can read.
    (directory / "model.safetensors").chmod(0o644)
    processor = (
        '{\n "image_processor_type": "ViTImageProcessor",\n "do_resize": true,\n "size": {"height": 28, "width": 28},\n'
        f' "do_rescale": true,\n "rescale_factor": {1 / 255},\n "do_normalize": true,\n'
        f' "image_mean": {list(MEAN)},\n "image_std": {list(STD)}\n}}\n'
    )
    (directory / "preprocessor_config.json").write_text(processor, encoding="utf-8")


def accuracies(directory: Path, source: Path) -> dict[str, float]:
    """Return the accuracy of the built model on each of the held-out sets A and B."""
    manifest = load_manifest(directory)
    trainer = NativeTrainer(manifest, artifact_paths(manifest, directory))
    table = pixel_table(manifest.images.mean, manifest.images.std)
    split = load_split("test", source)
    by_set = {}
    for name, part in HELD_OUT.items():
        logits = trainer.predict(to_pixel_values(split.images[part], table))
        by_set[name] = float(np.mean(logits.argmax(axis=1) == split.labels[part]))
    return by_set


def main() -> None:
    """Parse the command line and create the artifacts."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--source", type=Path, default=DEFAULT_SOURCE, help="folder of the Fashion-MNIST IDX files")
    parser.add_argument("--directory", type=Path, default=DEFAULT_DIRECTORY, help="target folder of the artifacts")
    parser.add_argument("--keep-base", action="store_true", help="use the existing base model instead of training one")
    arguments = parser.parse_args()
    logging.basicConfig(level=logging.INFO, format="%(message)s", force=True)
    folder = arguments.directory / "base"
    if not arguments.keep_base:
        write_base(folder, arguments.source)
    loaded = load_base(str(folder), licence=_LICENCE)
    base = BaseModel(
        loaded.model, "fashion-vit", loaded.mean, loaded.std, _LICENCE, {**loaded.origin, "source": "base"}
    )
    manifest = build_artifacts(base, OPTIONS, arguments.directory, command=COMMAND)
    log.info(
        "%d trainable parameters, gradients within %.1e of torch",
        manifest.trainable_count,
        manifest.build.max_gradient_error,
    )
    for name, accuracy in accuracies(arguments.directory, arguments.source).items():
        log.info("accuracy on %s: %.4f", name, accuracy)


if __name__ == "__main__":
    main()
