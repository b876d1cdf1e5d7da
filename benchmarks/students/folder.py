"""Time `fedbus model predict` on a folder of photos in the size of a phone's, beside transformers' ``pipeline``."""

from __future__ import annotations

import csv
import os
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from statistics import fmean
from typing import NamedTuple

import numpy as np
from PIL import ExifTags, Image, ImageChops

from benchmarks.common import report
from benchmarks.students.runs import FEDBUS, WORK, Student

PHOTOS = 500
TIMES_AS_MANY = 10
_SIZE = (4032, 3024)
_NOISE_LEVELS = 12
"""A sensor's noise makes files large and slow to decode. With this much, they have 2.6 MB, like those of phones."""
_PORTRAIT_EVERY = 3
_TURN_RIGHT = 6
"""The EXIF orientation of a photo from an upright phone."""


class Usage(NamedTuple):
    """The wall time and the peak memory of a command."""

    seconds: float
    megabytes: float


def phone_photos(originals: Sequence[Path]) -> Path:
    """Return a folder with enlarged copies of the first ``PHOTOS`` originals."""
    folder = WORK / "phone"
    folder.mkdir(parents=True, exist_ok=True)
    noise = Image.fromarray(np.random.default_rng(0).integers(0, _NOISE_LEVELS, (*_SIZE[::-1], 3), np.uint8))
    for number, original in enumerate(originals[:PHOTOS]):
        path = folder / f"{number:04}.jpg"
        if path.exists():
            continue
        photo = Image.open(original).resize(_SIZE, Image.Resampling.BILINEAR)
        exif = Image.Exif()
        if number % _PORTRAIT_EVERY == 0:
            exif[ExifTags.Base.Orientation] = _TURN_RIGHT
        ImageChops.add(photo, noise, offset=-_NOISE_LEVELS // 2).save(path, quality=94, exif=exif)
    return folder


def _usage_of(*words: str | Path) -> Usage:
    began = time.monotonic()
    with subprocess.Popen(words) as process:
        _, status, usage = os.wait4(process.pid, 0)
    if status:
        raise SystemExit(f"{words} has failed")
    return Usage(time.monotonic() - began, usage.ru_maxrss / 1000)


def _predict(model: Path, photos: Path, out: Path) -> Usage:
    return _usage_of(*FEDBUS, "model", "predict", model, photos, "-o", out)


def _same_share(first: Path, second: Path) -> float:
    classes = [[row["class"] for row in csv.DictReader(path.read_text().splitlines())] for path in (first, second)]
    return fmean(a == b for a, b in zip(*classes, strict=True))


def measure_time(student: Student, photos: Path) -> None:
    """Report the time of the whole command for the run's folder, and how often both programs agree."""
    name = student.run.name
    pretrained = student.run.with_name(f"{name}-pretrained")
    subprocess.run([*FEDBUS, "model", "export", student.run, "-o", pretrained], check=True, stdout=subprocess.DEVNULL)
    our_file, their_file = WORK / f"{name}.csv", WORK / f"{name}-pipeline.csv"
    ours = _predict(student.run, photos, our_file)
    theirs = _usage_of(sys.executable, "-m", "benchmarks.students.pipeline", pretrained, photos, their_file)
    report(
        f"predict-{name}",
        ours=ours.seconds,
        reference=theirs.seconds,
        unit="s",
        goal="at most 0.6, with the same class for 99 %",
        same_class=_same_share(our_file, their_file),
        our_megabytes=ours.megabytes,
        their_megabytes=theirs.megabytes,
    )


def measure_memory(student: Student, photos: Path) -> None:
    """Report the peak memory for a folder with ``TIMES_AS_MANY`` links to each photo."""
    many = WORK / "many"
    many.mkdir(exist_ok=True)
    for photo in photos.iterdir():
        for link in (many / f"{copy}-{photo.name}" for copy in range(TIMES_AS_MANY)):
            if not link.exists():
                link.symlink_to(photo)
    of_few, of_many = (_predict(student.run, folder, WORK / "memory.csv") for folder in (photos, many))
    report("predict-memory", ours=of_many.megabytes, reference=of_few.megabytes, unit="MB", goal="at most 1.2")
