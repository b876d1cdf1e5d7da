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
from pathlib import Path

import numpy as np
import torch
from numpy.typing import NDArray
from transformers import ViTConfig, ViTForImageClassification
from transformers.utils.logging import disable_progress_bar

from fedbus.artifacts.building.build import build_artifacts
from fedbus.artifacts.class_settings import class_settings
from fedbus.artifacts.manifest import artifact_paths, load_manifest
from fedbus.artifacts.options import BuildOptions
from fedbus.artifacts.ort_training.engine import NativeTrainer
from fedbus.artifacts.pixels import pixel_table, to_pixel_values
from fedbus.artifacts.sources.image_classifier import ImageModel, load_base
from fedbus.data.fashion_mnist import CLASSES, DEFAULT_SOURCE, load_split

MEAN = (0.5,)
STD = (0.5,)
SCARCE_CLASSES = (CLASSES.index("sneaker"), CLASSES.index("bag"))
IMAGE_POOL = (range(40_000), range(42_000, 60_000))
"""The training images of Fashion-MNIST that the base model may see. The 2,000 others ship with fedbus as the sample
data, on which federated runs train."""
SCARCE_IMAGES = 15
"""Number of images of each scarce class that the base model is trained on."""
_EPOCHS = 11
_BATCH = 64
_RATE = 2e-3
_SEED = 0
DEFAULT_DIRECTORY = Path(__file__).parent / "default"
OPTIONS = BuildOptions(mode="lora:8", optimizer="sgd", learning_rate=0.05, label_smoothing=0.1)
# Ranges of test images. Use A to choose settings, and B only to report the final accuracy.
HELD_OUT = {"A": slice(0, 2_000), "B": slice(2_000, 4_000)}
COMMAND = "python -m fedbus.artifacts.default_task"
_LICENCE = "MIT"


log = logging.getLogger(__name__)


def _base_config() -> ViTConfig:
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
        **class_settings(CLASSES),
    )


def base_indices(labels: NDArray[np.int64]) -> NDArray[np.int64]:
    """Return the indices of the images in `IMAGE_POOL`, with only the first `SCARCE_IMAGES` of each scarce class."""
    pool = np.concatenate([np.arange(part.start, part.stop) for part in IMAGE_POOL])
    keep = np.ones(len(pool), dtype=bool)
    for label in SCARCE_CLASSES:
        keep[np.flatnonzero(labels[pool] == label)[SCARCE_IMAGES:]] = False
    return pool[keep]


def _train_base(source: Path) -> ViTForImageClassification:
    """Return the trained base model in eval mode, after about ten minutes on one thread.

    The result is reproducible for the same images, type of CPU, and versions of torch and transformers. All
    random numbers are seeded, and a single thread fixes the order of floating-point sums. Afterwards, torch remains set
    to one thread and deterministic algorithms.
    """
    torch.set_num_threads(1)
    torch.use_deterministic_algorithms(True)
    random.seed(_SEED)
    torch.manual_seed(_SEED)
    split = load_split("train", source)
    chosen = base_indices(split.labels)
    images = torch.from_numpy(to_pixel_values(split.images[chosen], pixel_table(MEAN, STD)))
    labels = torch.from_numpy(split.labels[chosen])
    model = ViTForImageClassification(_base_config())
    model.train()
    optimizer = torch.optim.AdamW(model.parameters(), lr=_RATE)
    steps = _EPOCHS * math.ceil(len(labels) / _BATCH)
    schedule = torch.optim.lr_scheduler.CosineAnnealingLR(optimizer, steps)
    order = torch.Generator().manual_seed(_SEED)
    started = time.monotonic()
    for epoch in range(_EPOCHS):
        total = 0.0
        for batch in torch.randperm(len(labels), generator=order).split(_BATCH):
            loss = torch.nn.functional.cross_entropy(model(pixel_values=images[batch]).logits, labels[batch])
            optimizer.zero_grad()
            loss.backward()
            optimizer.step()
            schedule.step()
            total += loss.item() * len(batch)
        elapsed = time.monotonic() - started
        log.info("epoch %d/%d: loss %.4f, %.0f s", epoch + 1, _EPOCHS, total / len(labels), elapsed)
    return model.eval()


def _write_base(directory: Path, source: Path) -> None:
    """Train the base model and write it with its processor settings in Hugging Face's layout."""
    model = _train_base(source)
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


def measure_accuracies(directory: Path, source: Path) -> dict[str, float]:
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
        _write_base(folder, arguments.source)
    loaded = load_base(str(folder))
    # The manifest names the base model by its folder within the artifacts, and not by a path on this machine.
    base = ImageModel(
        loaded.model, "fashion-vit", loaded.mean, loaded.std, _LICENCE, {**loaded.origin, "source": "base"}
    )
    manifest = build_artifacts(base, OPTIONS, arguments.directory, command=COMMAND)
    log.info(
        "%d trainable parameters, gradients within %.1e of torch",
        manifest.trainable_count,
        manifest.build.max_gradient_error,
    )
    for name, accuracy in measure_accuracies(arguments.directory, arguments.source).items():
        log.info("accuracy on %s: %.4f", name, accuracy)


if __name__ == "__main__":
    main()
