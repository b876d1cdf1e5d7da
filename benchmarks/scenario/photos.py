"""Write the photos of the main job: ``python -m benchmarks.scenario.photos FOLDER``.

The folder gets ``train/THING/`` with the users' photos, and ``test/THING/`` with the held-out ones. Some things are
held out whole, so that a run can tell what the model has learned about things that no user had.
"""

from __future__ import annotations

import argparse
import shutil
import zlib
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from itertools import count as numbers
from itertools import islice
from pathlib import Path
from typing import NamedTuple

import numpy as np

from benchmarks.common import OUT
from benchmarks.scenario.things import photo, things, wallpapers
from fedbus.agents.runtime.machine import available_cores
from fedbus.agents.tools.cli.progress_bar import progress_bar

FULL_SIZE = 2_500
"""Photos of the main job: 20 for each of 100 users, and the held-out ones."""
HELD_OUT_SHARE = 0.2
"""Share of the photos that no user gets, and also of the things."""
UNSEEN_SHARE = 0.4
"""Share of the held-out photos that show things that no user has."""
PHOTOS_OF_A_THING = 9
"""Least mean number of photos of a thing. A small job shows fewer things, so that its users can still teach some."""
PHOTOS_OF_A_WALLPAPER = 25
"""Least mean number of photos in front of a wallpaper. Decoding one takes about as long as making these photos."""


class Shot(NamedTuple):
    """One of the photos of a thing. ``thing`` is the file with its picture."""

    thing: Path
    number: int

    @property
    def path(self) -> Path:
        """The photo's file, in a folder with the name of the thing."""
        return Path(self.thing.stem, f"{self.thing.stem}-{self.number}.jpg")


class Split(NamedTuple):
    """The users' photos, further photos of their things, and photos of things that no user has."""

    users: list[Shot]
    same_things: list[Shot]
    unseen_things: list[Shot]


def split_photos(count: int, seed: int = 0) -> Split:
    """Choose ``count`` photos, at least two. The seed decides which things are held out whole."""
    # A mirrored picture would put one thing on both sides of the split.
    distinct = [thing for thing in things() if not thing.stem.endswith("_mirror")]
    order = np.random.default_rng(seed).permutation(len(distinct))
    shown = [distinct[index] for index in order[: max(2, count // PHOTOS_OF_A_THING)]]
    unseen_things = max(1, round(len(shown) * HELD_OUT_SHARE))
    held_out_photos = count - int(count * (1 - HELD_OUT_SHARE))
    unseen_photos = int(held_out_photos * UNSEEN_SHARE)
    of_seen = _in_turns(shown[unseen_things:])
    return Split(
        users=list(islice(of_seen, count - held_out_photos)),
        same_things=list(islice(of_seen, held_out_photos - unseen_photos)),
        unseen_things=list(islice(_in_turns(shown[:unseen_things]), unseen_photos)),
    )


def _in_turns(shown: Sequence[Path]) -> Iterator[Shot]:
    """Yield the first photo of each thing, then the second, and so on."""
    for number in numbers(1):
        for thing in shown:
            yield Shot(thing, number)


def write_photos(folder: Path, split: Split, *, series: int = 0) -> None:
    """Write the photos into a folder. Another ``series`` shows the things in other places, sizes and angles."""
    shots = {folder / "train" / shot.path: shot for shot in split.users}
    shots |= {folder / "test" / shot.path: shot for shot in split.same_things + split.unseen_things}
    step = max(1, len(wallpapers()) * PHOTOS_OF_A_WALLPAPER // len(shots))
    behind = wallpapers()[::step]

    def write(path: Path) -> None:
        thing, number = shots[path]
        # A photo does not depend on the split, so all splits of a series share their labels and features.
        random = np.random.default_rng([series, zlib.crc32(thing.stem.encode()), number])
        path.parent.mkdir(parents=True, exist_ok=True)
        photo(thing, behind[random.integers(len(behind))], random).save(path, quality=90)

    with ThreadPoolExecutor(available_cores()) as pool, progress_bar("making photos", len(shots)) as progress:
        for done, _ in enumerate(pool.map(write, shots), 1):
            progress(done)
    shown = {shot.thing for shot in shots.values()}
    unseen = {shot.thing for shot in split.unseen_things}
    print(f"made {len(shots)} photos of {len(shown)} things, of which no user gets {len(unseen)}")


def example_photos(count: int = FULL_SIZE, *, seed: int = 0, series: int = 0) -> Path:
    """Return a folder with so many photos. Write it if it is missing."""
    folder = OUT / f"things-{count}-{series}-{seed}"
    if not folder.exists():
        partial = folder.with_suffix(".partial")
        shutil.rmtree(partial, ignore_errors=True)
        write_photos(partial, split_photos(count, seed), series=series)
        partial.rename(folder)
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
