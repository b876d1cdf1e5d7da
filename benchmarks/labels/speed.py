"""Time the whole command, and the same command after corrections: ``python -m benchmarks.labels.speed CLONES``.

The first time starts with an empty cache of fedbus, so it includes the build. The model must be downloaded already.
Both sides first run on a few photos, so that their code is compiled and their files are in memory.
Options that this program does not know go to ``fedbus demo``.
"""

from __future__ import annotations

import argparse
import csv
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from huggingface_hub.constants import HF_HOME

from benchmarks import needs
from benchmarks.common import report
from benchmarks.labels.sets import SETS, Photos

TRAINED, TESTED = 800, 200
WARM_UP_PHOTOS = 40
CORRECTIONS = 20
ROOT = Path(__file__).parents[2]


def lay_out(train: Photos, test: Photos, folder: Path) -> dict[str, str]:
    """Link the photos into a flat ``train/`` and into ``test/CLASS/``. Return the true class of each training file."""
    trained = {f"train/{number:03}{photo.suffix}": photo for number, photo in enumerate(train)}
    tested = {f"test/{name}/{photo.name}": photo for photo, name in test.items()}
    for file, photo in (trained | tested).items():
        (folder / file).parent.mkdir(parents=True, exist_ok=True)
        (folder / file).symlink_to(photo)
    return {file: train[photo] for file, photo in trained.items()}


def correct(path: Path, truth: dict[str, str]) -> None:
    """Correct some wrong labels in a run's list, as in a spreadsheet."""
    rows = list(csv.DictReader(path.read_text("utf-8-sig").splitlines()))
    wrong = [row for row in rows if row["label"] != truth[row["file"]]]
    for row in wrong[:CORRECTIONS]:
        row["label"] = truth[row["file"]]
    with path.open("w", newline="", encoding="utf-8") as file:
        writer = csv.DictWriter(file, list(rows[0]))
        writer.writeheader()
        writer.writerows(rows)


def seconds_of(words: list[str], folder: Path) -> float:
    """Run a Python module in a folder that also has the cache, and return its time. The bytecode is beside it."""
    path = os.pathsep.join(filter(None, [str(ROOT), os.environ.get("PYTHONPATH")]))
    places = {"XDG_CACHE_HOME": str(folder / "cache"), "HF_HOME": HF_HOME, "PYTHONPATH": path}
    bytecode = {"PYTHONPYCACHEPREFIX": str(folder.parent / "bytecode"), "PYTHONDONTWRITEBYTECODE": ""}
    began = time.monotonic()
    subprocess.run([sys.executable, "-m", *words], cwd=folder, env=os.environ | places | bytecode, check=True)
    return time.monotonic() - began


def times_in(folder: Path, train: Photos, test: Photos, options: list[str]) -> tuple[float, float, float]:
    """Return the seconds of the first command, of the one after corrections, and of the plain script."""
    classes = ",".join(sorted(set(test.values())))
    demo = ["fedbus", "demo", "--data", "photos", "--classes", classes, *options]
    truth = lay_out(train, test, folder / "photos")
    first = seconds_of(demo, folder)
    correct(folder / "labels" / "photos.csv", truth)
    again = seconds_of(demo, folder)
    return first, again, seconds_of(["benchmarks.labels.plain_script", "photos"], folder)


def main() -> None:
    """Print both ratios."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("clones", type=Path)
    arguments, options = parser.parse_known_args()
    needs.packages("sklearn")
    waste = SETS["trash"]
    few = waste._replace(trained=WARM_UP_PHOTOS, tested=WARM_UP_PHOTOS).photos(arguments.clones)
    photos = waste._replace(trained=TRAINED, tested=TESTED).photos(arguments.clones)
    with tempfile.TemporaryDirectory(prefix="fedbus-bench-") as name:
        times_in(Path(name, "warm-up"), *few, options)
        first, again, plain = times_in(Path(name, "timed"), *photos, options)
    typed = " ".join(options)
    report("labels-first-time", ours=first, reference=plain, unit="s", goal="at most 0.5", options=typed)
    report("labels-again", ours=again, reference=first, unit="s", goal="at most 0.15", options=typed)


if __name__ == "__main__":
    main()
