"""Time a ViT-base task in Chromium, with the frozen backbone run once per image or in every step.

``fedbus demo`` runs the same task twice, on artifacts with random weights that are built once in ``benchmarks/out``.
The manifest of the second run has no separate backbone. Random weights misclassify almost every image, and training
takes 3 epochs.
"""

from __future__ import annotations

import argparse
import tempfile
from pathlib import Path

import numpy as np

from benchmarks.bench_split import vit_base_artifacts
from benchmarks.common import report
from benchmarks.runs import demo_report
from fedbus.artifacts.manifest import MANIFEST_NAME, load_manifest
from fedbus.data.dataset import DatasetManifest, ExampleEntry, write_dataset
from fedbus.data.image_format import ImageFormat

EPOCHS = 3


def task_seconds(artifacts: Path, data: Path, images: int, threads: int) -> float:
    """Return the seconds for prediction and training of the single user's task."""
    folders = ("--artifacts", str(artifacts), "--data", str(data), "--held-out", str(data))
    options = ("--examples", str(images), "--epochs", str(EPOCHS), "--threads", str(threads), "--learning-rate", "1e-6")
    times = demo_report("browser:1", rounds=1, users=1, extra=(*folders, *options))["time"]
    return float(times["predict"] + times["train"])


def measure(mode: str, images: int, threads: int) -> None:
    """Time the task with and without a separate backbone on the same images, and report the ratio."""
    artifacts = vit_base_artifacts(mode)
    manifest = load_manifest(artifacts)
    model = manifest.images
    with tempfile.TemporaryDirectory(prefix="fedbus-bench-") as folder:
        whole = Path(folder) / "whole"
        data = Path(folder) / "data"
        whole.mkdir()
        files = {role: file for role, file in manifest.files.items() if not role.startswith(("prefix", "suffix"))}
        unsplit = manifest.model_copy(update={"prefix": None, "files": files, "engines": {}})
        (whole / MANIFEST_NAME).write_text(unsplit.model_dump_json())
        for file in unsplit.files.values():
            (whole / file.path).symlink_to((artifacts / file.path).absolute())
        pixels = np.random.default_rng(0).integers(
            0, 256, (images, model.height, model.width, model.channels), np.uint8
        )
        dataset = DatasetManifest(
            name="noise",
            licence="CC0",
            notice="",
            image=ImageFormat(size=model.image_size, channels=3),
            classes=model.classes,
        )
        entries = [ExampleEntry(id=f"i{index}", source="noise", label=model.classes[index]) for index in range(images)]
        write_dataset(data, dataset, entries, pixels)
        ours = task_seconds(artifacts, data, images, threads)
        reference = task_seconds(whole, data, images, threads)
    report(
        f"browser_task_split_{mode}",
        ours=ours,
        reference=reference,
        unit="seconds per task",
        goal="7/22: a separate backbone runs 7 instead of 22 times per image",
        images=images,
        epochs=EPOCHS,
        threads=threads,
    )


def main() -> None:
    """Measure each training mode."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--modes", nargs="+", default=["head", "last-1"])
    parser.add_argument("--images", type=int, default=4)
    parser.add_argument("--threads", type=int, default=2)
    arguments = parser.parse_args()
    for mode in arguments.modes:
        measure(mode, arguments.images, arguments.threads)


if __name__ == "__main__":
    main()
