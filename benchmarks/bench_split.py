"""Time one user's task on ViT-base, with the frozen backbone run once per image or in every step.

The first `python -m benchmarks.bench_split` builds artifacts with random weights in ``benchmarks/out``, which takes a
minute. The task predicts 20 images. It then trains on 10 of them for 3 epochs, each with 6 augmented copies.
"""

from __future__ import annotations

import argparse
import shutil
import time
from pathlib import Path

import numpy as np
from numpy.typing import NDArray

from benchmarks.common import OUT, report
from fedbus.artifacts.manifest import MANIFEST_NAME, ArtifactManifest, artifact_paths, load_manifest
from fedbus.artifacts.ort_training.engine import NativeTrainer

IMAGES = 20
MISMATCHES = 10
BATCH = 7
EPOCHS = 3


def vit_base_artifacts(mode: str) -> Path:
    """Return the folder with artifacts of a ViT-base with random weights. Build them if they do not exist.

    ``mode`` selects the trained layers: ``head``, or ``last-1`` for the head and the last block. The others are frozen.
    """
    directory = OUT / f"vit-base-{mode}"
    if not (directory / MANIFEST_NAME).exists():
        import torch
        from transformers import ViTConfig, ViTForImageClassification

        from fedbus.artifacts.building.build import build_artifacts
        from fedbus.artifacts.options import BuildOptions
        from fedbus.artifacts.sources.image_classifier import ImageModel

        torch.manual_seed(0)
        half = (0.5, 0.5, 0.5)
        base = ImageModel(ViTForImageClassification(ViTConfig(num_labels=1_000)), "vit-base-random", half, half)
        shutil.rmtree(directory, ignore_errors=True)
        build_artifacts(base, BuildOptions(mode), directory, command="python -m benchmarks.bench_split")
    return directory


def run_task(trainer: NativeTrainer, images: NDArray[np.float32], batches: NDArray[np.float32]) -> float:
    """Return the seconds for one task. Each batch has one of the images, followed by its augmented copies."""
    started = time.perf_counter()
    image_features = trainer.features(images)
    trainer.predict(image_features)
    features = [
        np.concatenate([image_features[index : index + 1], trainer.features(batch[1:])])
        for index, batch in enumerate(batches)
    ]
    for _ in range(EPOCHS):
        for label, batch_features in enumerate(features):
            trainer.train_step(batch_features, np.full(BATCH, label))
    return time.perf_counter() - started


def measure(mode: str, threads: int) -> None:
    """Time the task with and without a separate backbone on the same images, and report the ratio."""
    directory = vit_base_artifacts(mode)
    manifest: ArtifactManifest = load_manifest(directory)
    paths = artifact_paths(manifest, directory)
    # Without the backbone's own file, the trainer opens the whole model and runs all layers in every step.
    whole = {role: path for role, path in paths.items() if role != "prefix_model"}
    generator = np.random.default_rng(0)
    shape = manifest.model.input_shape
    images = generator.standard_normal((IMAGES, *shape), dtype=np.float32)
    batches = generator.standard_normal((MISMATCHES, BATCH, *shape), dtype=np.float32)
    batches[:, 0] = images[:MISMATCHES]
    seconds = []
    parameters = []
    for files in (paths, whole):
        trainer = NativeTrainer(manifest, files, threads=threads)
        seconds.append(run_task(trainer, images, batches))
        parameters.append(trainer.parameters())
        del trainer
    report(
        f"task_split_{mode}",
        ours=seconds[0],
        reference=seconds[1],
        unit="s per task (split / whole)",
        goal="at most 0.33 times the reference" if mode == "head" else "",
        speedup=seconds[1] / seconds[0],
        threads=threads,
        largest_difference=float(np.abs(parameters[0] - parameters[1]).max()),
    )


def main() -> None:
    """Measure each training mode."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("modes", nargs="*", default=["head", "last-1"])
    parser.add_argument("--threads", type=int, default=2)
    arguments = parser.parse_args()
    for mode in arguments.modes:
        measure(mode, arguments.threads)


if __name__ == "__main__":
    main()
