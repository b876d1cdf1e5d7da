"""Measure the search for held-out photos that are training photos: ``python -m benchmarks.copies CLONES``.

Each public set is divided as its authors did, or else in halves. The command lists the held-out photos that count as
copies, for a look at them. It then makes copies of some training photos in several ways, and counts those it finds.
"""

from __future__ import annotations

import argparse
import tempfile
import time
from collections.abc import Iterable
from functools import partial
from pathlib import Path
from typing import NamedTuple

from PIL import Image

from benchmarks.common import write
from benchmarks.labels.sets import SETS
from fedbus.data.image_format import ImageFormat
from fedbus.data.images.held_out_copies import find_held_out_copies
from fedbus.data.images.image_sources import ImageSource, image_file

FORMAT = ImageFormat(size=224, channels=3)
COPIES = 25
"""Training photos that are copied in each way."""


class Edit(NamedTuple):
    """How a copy is made: factors for its width and its height, the filter, and the quality of its JPEG file."""

    width: float
    height: float
    resampling: Image.Resampling
    quality: int


EDITS = {
    "saved again": Edit(1, 1, Image.Resampling.BICUBIC, 75),
    "saved poorly": Edit(1, 1, Image.Resampling.BICUBIC, 40),
    "half the size": Edit(0.5, 0.5, Image.Resampling.BILINEAR, 75),
    "half, unfiltered": Edit(0.5, 0.5, Image.Resampling.NEAREST, 90),
    "a quarter": Edit(0.25, 0.25, Image.Resampling.LANCZOS, 75),
    "stretched": Edit(1.5, 0.8, Image.Resampling.BICUBIC, 75),
}


def sources_of(photos: Iterable[Path]) -> list[ImageSource]:
    """Return the photos as a preparation lists them."""
    return [ImageSource(str(photo), None, partial(image_file, photo)) for photo in photos]


def copy_of(photo: Path, edit: Edit, path: Path) -> Path:
    """Write an edited copy of a photo, and return its path."""
    with Image.open(photo) as image:
        size = round(edit.width * image.width), round(edit.height * image.height)
        image.convert("RGB").resize(size, edit.resampling).save(path, quality=edit.quality)
    return path


def measure(training: list[Path], held_out: list[Path], folder: Path) -> dict[str, float]:
    """Return the figures of one set, and print the copies that it has by itself."""
    made = {
        name: [copy_of(photo, edit, folder / f"{name}-{index}.jpg") for index, photo in enumerate(training[:COPIES])]
        for name, edit in EDITS.items()
    }
    tested = [*held_out, *(copy for copies in made.values() for copy in copies)]
    began = time.process_time()
    found = find_held_out_copies(sources_of(training), sources_of(tested), FORMAT, lambda step, done, total: None)
    seconds = time.process_time() - began
    own_copies = [str(photo) for photo in held_out if str(photo) in found]
    for name in own_copies:
        print(f"  {name} = {found[name]}")
    return {
        "training": len(training),
        "held out": len(held_out),
        "left out": len(own_copies),
        **{name: sum(str(copy) in found for copy in copies) for name, copies in made.items()},
        "CPU ms a photo": round(1_000 * seconds / (len(training) + len(tested)), 1),
    }


def main() -> None:
    """Measure and print each set."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("clones", type=Path, help="the folder with the repositories of benchmarks/labels/sets.py")
    parser.add_argument("--sets", nargs="+", choices=SETS, default=list(SETS))
    arguments = parser.parse_args()
    results = {}
    for name in arguments.sets:
        photo_set = SETS[name]
        training, held_out = photo_set.read(arguments.clones / photo_set.repository.split("/")[1])
        with tempfile.TemporaryDirectory(prefix="fedbus-bench-") as folder:
            results[name] = measure(list(training), list(held_out), Path(folder))
        print(name, results[name], flush=True)
    write("copies", results)


if __name__ == "__main__":
    main()
