"""Measure how time and memory grow with the size of the data: for tables, folders of images, and one user's task.

Each measurement runs in its own process, which reports its time and its peak memory. What a process needs for an almost
empty input, such as for imports, is subtracted.
"""

from __future__ import annotations

import argparse
import json
import resource
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

import numpy as np

from benchmarks.common import report

TABLE_ROWS, IMAGES, EXAMPLES = 50_000, 1_000, 2_000
"""Usual sizes: a table of ten columns, a folder of images of 256 x 256 pixels, and one user of the default model."""
TIMES = 10
"""How many times larger the data of the second measurement are."""
LEAST = 10
"""Size of the almost empty input."""


def table(size: int, folder: Path) -> Callable[[], object]:
    """Write a table with numbers, words, dates and missing values. Return the function that prepares it."""
    from fedbus.data.preparing.options import Preparation
    from fedbus.preparing.datasets.from_files import prepare_data

    draw = np.random.default_rng(0)
    numbers = draw.normal(50, 20, (size, 7)).round(2).astype(str)
    words = np.array(["clerk", "nurse", "baker"])[draw.integers(0, 3, size)]
    days = (np.datetime64("2020-01-01") + draw.integers(0, 2_000, size).astype("timedelta64[D]")).astype(str)
    labels = np.array(["ill", "well"])[draw.integers(0, 2, size)]
    rows = np.column_stack([numbers, words, days, labels])
    header = ",".join([*(f"value {name}" for name in "abcdefg"), "job", "since", "label"])
    (folder / "rows.csv").write_text("\n".join([header, *map(",".join, rows)]))
    return lambda: prepare_data(Preparation(folder / "rows.csv", folder / "out", held_out=0.1))


def images(size: int, folder: Path) -> Callable[[], object]:
    """Write images in two folders. Return the function that prepares them."""
    from PIL import Image

    from fedbus.data.preparing.options import Preparation
    from fedbus.preparing.datasets.from_files import prepare_data

    draw = np.random.default_rng(0)
    for name in ("cat", "dog"):
        (folder / "images" / name).mkdir(parents=True)
    for number in range(size):
        pixels = draw.integers(0, 256, (8, 8, 3), np.uint8).repeat(32, 0).repeat(32, 1)
        Image.fromarray(pixels).save(folder / "images" / ("cat", "dog")[number % 2] / f"{number}.jpg")
    return lambda: prepare_data(Preparation(folder / "images", folder / "out", held_out=0.1))


def task(size: int, folder: Path) -> Callable[[], object]:
    """Create one user's examples for the default model. Return the function that trains on them for two epochs."""
    from fedbus.agents.core.learning.augment import default_augmentation
    from fedbus.agents.core.learning.task import TaskInputs, run_task
    from fedbus.agents.core.learning.task_types import open_task_type
    from fedbus.agents.core.schemas.events import TaskAssigned
    from fedbus.agents.core.schemas.task_spec import TaskSpec
    from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
    from fedbus.agents.runtime.engines import open_engine
    from fedbus.artifacts.manifest import TRAINABLE, artifact_paths, load_manifest
    from fedbus.bus.schemas.values import Ref

    manifest = load_manifest(DEFAULT_ARTIFACTS)
    paths = artifact_paths(manifest, DEFAULT_ARTIFACTS)
    model = manifest.images
    examples = np.random.default_rng(0).integers(0, 256, (size, model.height, model.width, model.channels), np.uint8)
    ref = Ref(name=f"sha256-{'0' * 64}", size=0, sha256="0" * 64)
    assigned = TaskAssigned(run="r", round=1, user="u", shard=ref, labels=(0,) * size, spec=ref, seed=0)
    spec = TaskSpec(
        run="r", round=1, artifacts=ref, base_model=ref, learning_rate=0.01, epochs=2, augmentations=0, select="all",
        batch_size=50, augmentation=default_augmentation(), encoding="float32",
    )  # fmt: skip
    inputs = TaskInputs(assigned, spec, examples, np.fromfile(paths[TRAINABLE], "<f4"))
    engine = open_engine(manifest, paths)
    return lambda: run_task(
        inputs, open_task_type(manifest.kind, manifest.model), engine, lambda _: None, time.monotonic
    )


KINDS = {"table": (table, TABLE_ROWS), "images": (images, IMAGES), "task": (task, EXAMPLES)}


def measure(kind: str, size: int) -> tuple[float, float]:
    """Return the seconds and the peak memory in MB for an input of this size, measured in a new process."""
    command = [sys.executable, "-m", "benchmarks.bench_data_size", "--measure", kind, str(size)]
    seconds, megabytes = json.loads(subprocess.run(command, check=True, capture_output=True, text=True).stdout)
    return seconds, megabytes


def main() -> None:
    """Measure each kind at the usual and at ten times the usual size."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("kinds", nargs="*", default=list(KINDS))
    parser.add_argument("--measure", nargs=2, metavar=("KIND", "SIZE"), help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if arguments.measure:
        kind, size = arguments.measure
        with tempfile.TemporaryDirectory() as folder:
            work = KINDS[kind][0](int(size), Path(folder))
            started = time.perf_counter()
            work()
            seconds = time.perf_counter() - started
        print(json.dumps([seconds, resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024]))
        return
    for kind in arguments.kinds:
        usual = KINDS[kind][1]
        least, first, second = (measure(kind, size) for size in (LEAST, usual, TIMES * usual))
        report(
            f"data_size_{kind}",
            ours=second[0] - least[0],
            reference=first[0] - least[0],
            unit=f"s for {TIMES * usual:,} / {usual:,}",
            goal=f"at most {TIMES} times the reference",
            memory_mb=second[1] - least[1],
            memory_reference_mb=first[1] - least[1],
            memory_ratio=(second[1] - least[1]) / max(first[1] - least[1], 1),
        )


if __name__ == "__main__":
    main()
