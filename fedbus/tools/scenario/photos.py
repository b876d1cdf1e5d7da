"""Write the example photos: ``python -m fedbus.tools.scenario.photos FOLDER``.

The folder gets ``train/CLASS/`` with the users' photos, and ``test/CLASS/`` with the held-out ones. Some classes are
held out whole, so that a run can tell what training does to classes that no user had.
"""

from __future__ import annotations

import argparse
import tempfile
import zlib
from collections import defaultdict
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from itertools import count as numbers
from itertools import islice
from pathlib import Path
from typing import NamedTuple

import numpy as np

from fedbus.agents.runtime.machine import available_cores
from fedbus.data.formats.part_names import TEST, TRAIN
from fedbus.tools.cli.shared.console import print_progress
from fedbus.tools.cli.shared.progress_bar import progress_bar
from fedbus.tools.scenario.camera import photo, read_thing, read_wallpaper
from fedbus.tools.scenario.pictures import example_folder, things, wallpapers

FULL_SIZE = 2_500
"""Photos of the main job: 20 for each of 100 users, and the held-out ones."""
HELD_OUT_SHARE = 0.2
"""Share of the photos that no user gets, and also of the classes."""
UNSEEN_SHARE = 0.4
"""Share of the held-out photos that show classes that no user has."""
PHOTOS_OF_A_CLASS = 9
"""Least mean number of photos of a class. A small job shows fewer classes, so that its users can still teach some."""
EDITION = 1
"""Part of the name of cached photos. Increase it when the photos change."""


class Shot(NamedTuple):
    """One of the photos of a thing. ``thing`` is the file with its picture."""

    thing: Path
    class_name: str
    number: int

    @property
    def path(self) -> Path:
        """The photo's file, in a folder with the name of its class."""
        return Path(self.class_name, f"{self.thing.stem}-{self.number}.jpg")


class PhotoSplit(NamedTuple):
    """The users' photos, further photos of their classes, and photos of classes that no user has."""

    users: list[Shot]
    same_classes: list[Shot]
    unseen_classes: list[Shot]


def split_photos(count: int, seed: int = 0) -> PhotoSplit:
    """Choose ``count`` photos, at least two. The seed decides which classes are held out whole."""
    classes = sorted(set(things().values()))
    np.random.default_rng(seed).shuffle(classes)
    shown = classes[: max(2, count // PHOTOS_OF_A_CLASS)]
    unseen_classes = max(1, round(len(shown) * HELD_OUT_SHARE))
    held_out_photos = count - int(count * (1 - HELD_OUT_SHARE))
    unseen_photos = int(held_out_photos * UNSEEN_SHARE)
    of_seen = _in_turns(shown[unseen_classes:])
    return PhotoSplit(
        users=list(islice(of_seen, count - held_out_photos)),
        same_classes=list(islice(of_seen, held_out_photos - unseen_photos)),
        unseen_classes=list(islice(_in_turns(shown[:unseen_classes]), unseen_photos)),
    )


def _in_turns(classes: Sequence[str]) -> Iterator[Shot]:
    """Yield the first photo of each class, then the second, and so on. The things of a class take turns too."""
    by_class = defaultdict(list)
    for thing, name in things().items():
        by_class[name].append(thing)
    for number in numbers(1):
        for name in classes:
            choices = by_class[name]
            yield Shot(choices[number % len(choices)], name, number)


def write_photos(folder: Path, split: PhotoSplit, *, series: int = 0) -> None:
    """Write the photos into a folder. Another ``series`` shows the things in other positions, sizes and angles."""
    shots = {folder / TRAIN / shot.path: shot for shot in split.users}
    shots |= {folder / TEST / shot.path: shot for shot in split.same_classes + split.unseen_classes}
    shown = {shot.thing for shot in shots.values()}
    with ThreadPoolExecutor(available_cores()) as pool, progress_bar("making photos", len(shots)) as progress:
        backgrounds = list(pool.map(read_wallpaper, wallpapers()))
        cut_outs = dict(zip(shown, pool.map(read_thing, shown), strict=True))

        def write(path: Path) -> None:
            thing, _, number = shots[path]
            # A photo does not depend on the split, so all splits of a series share their labels and features.
            random = np.random.default_rng([series, zlib.crc32(thing.stem.encode()), number])
            behind = backgrounds[random.integers(len(backgrounds))]
            path.parent.mkdir(parents=True, exist_ok=True)
            photo(cut_outs[thing], behind, random).save(path, quality=90)

        for done, _ in enumerate(pool.map(write, shots), 1):
            progress(done)
    classes = {shot.class_name for shot in shots.values()}
    unseen = {shot.class_name for shot in split.unseen_classes}
    print_progress(f"made {len(shots)} photos of {len(classes)} classes, of which no user gets {len(unseen)}")


def example_photos(count: int = FULL_SIZE, *, seed: int = 0, series: int = 0) -> Path:
    """Return a folder with so many photos. Write it if it is missing."""
    folder = example_folder() / f"photos{EDITION}-{count}-{series}-{seed}"
    if folder.exists():
        return folder
    folder.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=folder.parent) as scratch:
        written = Path(scratch, "photos")
        write_photos(written, split_photos(count, seed), series=series)
        # Another command may have been faster.
        if not folder.exists():
            written.rename(folder)
    return folder


def main() -> None:
    """Write the photos."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--count", type=int, default=FULL_SIZE)
    parser.add_argument("--seed", type=int, default=0)
    arguments = parser.parse_args()
    write_photos(arguments.folder, split_photos(arguments.count, arguments.seed), series=arguments.seed)


if __name__ == "__main__":
    main()
