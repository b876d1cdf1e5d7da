"""Measure how much time the check of prepared data adds to preparing them, without the start of Python."""

from __future__ import annotations

import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from statistics import median
from typing import Any
from unittest.mock import patch

import numpy as np

from benchmarks.bench_data_size import images, table
from benchmarks.common import report
from fedbus.data.checks.check import check_examples
from fedbus.data.dataset import HELD_OUT, USERS, Dataset, remove_dataset
from fedbus.data.preparing.options import Preparation
from fedbus.preparing.datasets import from_files

REPEATS = 5


def arrays(size: int, folder: Path, *, dtype: str) -> Callable[[], object]:
    """Write examples of 28 x 28 values, which are images if they are bytes. Return the function that prepares them."""
    draw = np.random.default_rng(0)
    np.savez(folder / "a.npz", x=draw.integers(0, 256, (size, 28, 28)).astype(dtype), y=draw.integers(0, 10, size))
    return partial(from_files.prepare_data, Preparation(folder / "a.npz", folder / "out", held_out=0.2))


def texts(size: int, folder: Path) -> Callable[[], object]:
    """Write a table of labelled texts with ids. Return the function that prepares it."""
    words = np.random.default_rng(0).choice(["good", "bad", "film", "the", "was", "rather"], (size, 20))
    rows = (f"r{index},{' '.join(text)},{index % 2}" for index, text in enumerate(words))
    (folder / "t.csv").write_text("\n".join(["id,text,label", *rows]))
    return partial(from_files.prepare_data, Preparation(folder / "t.csv", folder / "out", held_out=0.2))


def measure(prepare: Callable[[], object], out: Path) -> tuple[float, float]:
    """Return the seconds of the check, including its reading of images, and those of the rest."""
    spent = []

    def timed(work: Callable[..., Any]) -> Callable[..., Any]:
        def call(*arguments: Any, **options: Any) -> Any:
            started = time.perf_counter()
            result = work(*arguments, **options)
            spent.append(time.perf_counter() - started)
            return result

        return call

    for part in (USERS, HELD_OUT):
        remove_dataset(out / part)
    with (
        patch.object(from_files, "check_examples", timed(check_examples)),
        patch.object(Dataset, "thumbnails", timed(Dataset.thumbnails)),
    ):
        timed(prepare)()
    return sum(spent[:-1]), spent[-1] - sum(spent[:-1])


def main() -> None:
    """Report the medians for each kind of data."""
    kinds: dict[str, Callable[[Path], Callable[[], object]]] = {
        "small_table": partial(table, 1_000),
        "table": partial(table, 50_000),
        "texts": partial(texts, 20_000),
        "vectors": partial(arrays, 10_000, dtype="float32"),
        "pixels": partial(arrays, 60_000, dtype="uint8"),
        "photos": partial(images, 1_000),
    }
    for name, write in kinds.items():
        with tempfile.TemporaryDirectory() as folder:
            prepare = write(Path(folder))
            check, rest = zip(*(measure(prepare, Path(folder, "out")) for _ in range(REPEATS)), strict=True)
        report(f"data_check_{name}", ours=median(check), reference=median(rest), unit="s", goal="at most 0.1")


if __name__ == "__main__":
    main()
