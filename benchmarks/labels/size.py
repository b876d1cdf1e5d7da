"""Measure the demo's time and memory on many photos: ``python -m benchmarks.labels.size CLONES``.

The photos are those of CIFAR-100, which the demo enlarges to the model's input. Each size starts with an empty cache of
fedbus. Memory is the proportional set size of all processes of the demo, without the pages of files, which the system
can drop. Further arguments go to ``fedbus demo``.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import tempfile
import time
from collections import Counter
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

import psutil
from huggingface_hub.constants import HF_HOME

from benchmarks.common import report
from benchmarks.labels.sets import SETS, folder_name, shuffled

ROOT = Path(__file__).parents[2]
TEST_SHARE = 0.36
"""Test photos for each training photo, which gives 7,200 for 20,000."""
_SAMPLE_S = 0.25


class Measured(NamedTuple):
    """The time of a command, and the peaks of its memory in bytes: that of all processes, and that of each."""

    seconds: float
    together: int
    by_process: Counter[str]


def lay_out(clone: Path, trained: int, tested: int, folder: Path) -> set[str]:
    """Link loose photos into ``train/``, and others into ``test/CLASS/``. Return the classes."""
    photos = list(shuffled(clone.glob("t*/*/*.png"), folder_name).items())
    if trained + tested > len(photos):
        raise SystemExit(f"{clone} has too few photos for {trained:,} and {tested:,}.")
    for number, (photo, name) in enumerate(photos[:tested]):
        (folder / "test" / name).mkdir(parents=True, exist_ok=True)
        (folder / "test" / name / f"{number}.png").symlink_to(photo)
    (folder / "train").mkdir()
    for number, (photo, _) in enumerate(photos[tested : tested + trained]):
        (folder / "train" / f"{number}.png").symlink_to(photo)
    return {name for _, name in photos}


def memory_of(process: psutil.Process) -> int:
    """Return a process's share of the memory that the system cannot drop, in bytes."""
    lines = Path(f"/proc/{process.pid}/smaps_rollup").read_text().splitlines()
    return 1024 * sum(int(line.split()[1]) for line in lines if line.startswith(("Pss_Anon:", "Pss_Shmem:")))


def name_of(process: psutil.Process) -> str:
    """Return the module or the program that a process runs, with its id."""
    words = process.cmdline()
    name = words[words.index("-m") + 1] if "-m" in words else process.name()
    return f"{name} ({process.pid})"


def measure(arguments: list[str], folder: Path) -> Measured:
    """Run ``fedbus demo`` in a folder that also has the cache."""
    places = {"XDG_CACHE_HOME": str(folder / "cache"), "HF_HOME": HF_HOME, "PYTHONPATH": str(ROOT)}
    command = [sys.executable, "-m", "fedbus", "demo", *arguments]
    together = 0
    by_process = Counter[str]()
    began = time.monotonic()
    with subprocess.Popen(command, cwd=folder, env=os.environ | places) as demo:
        main_process = psutil.Process(demo.pid)
        while demo.poll() is None:
            now = Counter[str]()
            for process in (main_process, *main_process.children(recursive=True)):
                # It may have ended meanwhile.
                with suppress(OSError, psutil.Error):
                    now[name_of(process)] = memory_of(process)
            together = max(together, now.total())
            by_process |= now
            time.sleep(_SAMPLE_S)
    if demo.returncode:
        raise SystemExit(f"The demo ended with {demo.returncode}.")
    return Measured(time.monotonic() - began, together, by_process)


def main() -> None:
    """Print the time and the memory for each size."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("clones", type=Path)
    parser.add_argument("--photos", type=int, nargs="+", default=[2_000, 20_000], help="numbers of training photos")
    parser.add_argument("--folder", type=Path, default=Path("/var/tmp"), help="a disk with 12 GB of free space")
    arguments, for_demo = parser.parse_known_args()
    clone = SETS["cifar"].clone_in(arguments.clones)
    for trained in arguments.photos:
        tested = round(TEST_SHARE * trained)
        with tempfile.TemporaryDirectory(prefix="fedbus-bench-", dir=arguments.folder) as name:
            folder = Path(name)
            classes = lay_out(clone, trained, tested, folder / "photos")
            measured = measure(["--data", "photos", "--classes", ",".join(sorted(classes)), *for_demo], folder)
        largest = measured.by_process.most_common(8)
        report(
            f"labels-size-{trained}",
            ours=measured.together / 1e9,
            reference=None,
            unit="GB",
            goal="below 2",
            test_photos=tested,
            seconds=measured.seconds,
            ms_for_a_photo=1_000 * measured.seconds / (trained + tested),
            largest_processes_mb=", ".join(f"{process}: {peak / 1e6:.0f}" for process, peak in largest),
        )


if __name__ == "__main__":
    main()
