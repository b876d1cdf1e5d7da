"""Measure exported students: ``python -m benchmarks.students CLONES accuracy photo folder memory``.

``CLONES`` is the folder of ``benchmarks.labels``. The runs are kept in ``build/students``; delete it to train again.

- accuracy: each student on each set, with float32 and with 8-bit weights. It takes about an hour on two cores.
- photo: size and time for one photo in stock onnxruntime, which it installs, beside the labeller in PyTorch.
- folder: `fedbus model predict` on 500 photos of 12 megapixels, beside transformers' pipeline.
- memory: its peak memory on 5,000 such photos, beside that on 500.
"""

from __future__ import annotations

import argparse
import subprocess
import sys
from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path
from statistics import median

from benchmarks.common import report, write
from benchmarks.labels.__main__ import BACKBONES, print_table
from benchmarks.labels.sets import SETS
from benchmarks.students import folder, one_photo
from benchmarks.students.runs import WORK, trained
from fedbus.agents.core.schemas.run_config import SIGLIP
from fedbus.models.export import INFERENCE

STOCK_ONNXRUNTIME = "onnxruntime==1.32.0"
TIMED_SET = "trash"
"""Its photos come from phones."""
_TURNS = 3


def measure_accuracy(clones: Path, students: Sequence[str]) -> None:
    """Print a table for each student."""
    tables = {name: {of_set: trained(name, of_set, clones).accuracies() for of_set in SETS} for name in students}
    for name, by_set in tables.items():
        print_table(name, by_set)
    write("students", tables)


def _stock_python() -> Path:
    environment = WORK / "stock"
    python = environment / "bin" / "python"
    subprocess.run([sys.executable, "-m", "venv", environment], check=True)
    subprocess.run([python, "-m", "pip", "install", "--quiet", STOCK_ONNXRUNTIME], check=True)
    return python


def measure_photo(clones: Path, students: Sequence[str]) -> None:
    """Report size and time of each file. The models take turns, so that a busy moment hits all of them."""
    stock = _stock_python()
    files: dict[str, Path] = {}
    for name in students:
        student = trained(name, TIMED_SET, clones)
        files |= {f"{name}-float32": student.run / INFERENCE, f"{name}-int8": student.small / INFERENCE}
    commands: dict[str, list[str | Path]] = {name: [stock, one_photo.__file__, file] for name, file in files.items()}
    commands[SIGLIP] = [sys.executable, "-m", one_photo.__name__, SIGLIP]
    times = defaultdict(list)
    for _ in range(_TURNS):
        for name, words in commands.items():
            times[name].append(float(subprocess.check_output(words)))
    for name, file in files.items():
        megabytes = file.stat().st_size / 1e6
        report(f"photo-{name}", ours=median(times[name]), reference=median(times[SIGLIP]), unit="ms", MB=megabytes)


def main() -> None:
    """Measure the named parts."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("clones", type=Path)
    parser.add_argument("parts", nargs="+", choices=("accuracy", "photo", "folder", "memory"))
    parser.add_argument("--students", nargs="+", choices=BACKBONES, default=list(BACKBONES))
    arguments = parser.parse_args()
    clones, parts, students = arguments.clones, arguments.parts, arguments.students
    if "accuracy" in parts:
        measure_accuracy(clones, students)
    if "photo" in parts:
        measure_photo(clones, students)
    if {"folder", "memory"}.isdisjoint(parts):
        return
    train, test = SETS[TIMED_SET].photos(clones)
    photos = folder.phone_photos([*test, *train])
    if "folder" in parts:
        # transformers needs timm and torchvision for MobileNetV3.
        for name in (name for name in students if name != "MobileNetV3"):
            folder.measure_time(trained(name, TIMED_SET, clones), photos)
    if "memory" in parts:
        folder.measure_memory(trained(students[0], TIMED_SET, clones), photos)


if __name__ == "__main__":
    main()
