"""Write the example photos: ``python -m fedbus.scenario.photos FOLDER``.

The folder gets ``train/CLASS/`` with the users' photos, and ``test/CLASS/`` with the held-out ones. All show emoji. The
held-out ones are from a set that no user has, so a model cannot score by remembering a drawing.
"""

from __future__ import annotations

import argparse
import zlib
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from itertools import count as numbers
from itertools import islice
from pathlib import Path
from typing import NamedTuple

import numpy as np
from PIL import Image

from fedbus.agents.core.schemas.run_config import SIGLIP
from fedbus.agents.runtime.cache_checks import written_once
from fedbus.agents.runtime.machine import available_cores
from fedbus.cli.shared.console import print_progress
from fedbus.cli.shared.progress_bar import progress_bar
from fedbus.data.formats.part_names import TEST, TRAIN
from fedbus.scenario.pictures import CLASSES, EMOJIONE, NOTO, SYMBOLA, EmojiSet, example_folder, read_drawing

TEACHER = SIGLIP
"""The labeller of these photos. ConvNeXt-tiny knows drawings no better than ViT-base does."""
SETS_OF_USERS = (EMOJIONE, SYMBOLA)
HELD_OUT_SETS = (NOTO,)
FULL_SIZE = 2_500
"""Photos of the main job: 20 for each of 100 users, and the held-out ones."""
HELD_OUT_SHARE = 0.2
"""Share of the photos that no user gets."""
PHOTOS_OF_A_CLASS = 9
"""Least mean number of photos of a class. A small job shows fewer classes, so that its users can still teach some."""
EDITION = 2
"""Part of the name of cached photos. Increase it when the photos change."""
SIDE = 256
"""Height and width of the photos, in pixels. Models for 224 pixels scale them down."""
TILT = 10
"""The most degrees by which a drawing is turned."""
SPAN = (0.7, 1.0)
"""The least and the most of a photo's side that its drawing spans."""


class Shot(NamedTuple):
    """One of the photos of an emoji."""

    emoji: str
    emoji_set: EmojiSet
    number: int

    @property
    def path(self) -> Path:
        """The photo's file, in a folder with the name of its class."""
        return Path(CLASSES[self.emoji], f"{self.emoji_set.name}-{self.emoji.replace(' ', '-')}-{self.number}.jpg")


class PhotoSplit(NamedTuple):
    """The users' photos, and photos of other drawings of the same classes."""

    users: list[Shot]
    held_out: list[Shot]


def split_photos(count: int, seed: int = 0) -> PhotoSplit:
    """Choose ``count`` photos, at least two. The seed decides which classes a small job shows."""
    emoji = sorted(CLASSES)
    np.random.default_rng(seed).shuffle(emoji)
    shown = emoji[: max(2, count // PHOTOS_OF_A_CLASS)]
    of_users = int(count * (1 - HELD_OUT_SHARE))
    return PhotoSplit(
        users=list(islice(_in_turns(shown, SETS_OF_USERS), of_users)),
        held_out=list(islice(_in_turns(shown, HELD_OUT_SETS), count - of_users)),
    )


def _in_turns(shown: Sequence[str], sets: Sequence[EmojiSet]) -> Iterator[Shot]:
    """Yield the first photo of each drawing, then the second, and so on."""
    for number in numbers(1):
        for emoji_set in sets:
            for emoji in shown:
                yield Shot(emoji, emoji_set, number)


def write_photos(folder: Path, split: PhotoSplit) -> None:
    """Write the photos into a folder."""
    shots = {folder / TRAIN / shot.path: shot for shot in split.users}
    shots |= {folder / TEST / shot.path: shot for shot in split.held_out}
    shown = {(shot.emoji, shot.emoji_set) for shot in shots.values()}
    drawings = {(emoji, emoji_set): read_drawing(emoji, emoji_set) for emoji, emoji_set in shown}

    def write(path: Path) -> None:
        shot = shots[path]
        # A photo does not depend on the split, so jobs of all sizes share their labels and features.
        random = np.random.default_rng(zlib.crc32(path.name.encode()))
        path.parent.mkdir(parents=True, exist_ok=True)
        photo(drawings[shot.emoji, shot.emoji_set], random).save(path, quality=90)

    with ThreadPoolExecutor(available_cores()) as pool, progress_bar("making photos", len(shots)) as progress:
        for done, _ in enumerate(pool.map(write, shots), 1):
            progress(done)
    print_progress(f"made {len(shots)} photos of {len(drawings)} drawings; no user gets a drawing of the test set")


def photo(drawing: Image.Image, random: np.random.Generator) -> Image.Image:
    """Return a photo of a drawing that has a transparent background."""
    # Turning would blur a small drawing, so it is enlarged first.
    shown = _spanning(drawing, SIDE)
    shown = shown.rotate(random.uniform(-TILT, TILT), Image.Resampling.BICUBIC, expand=True)
    shown = _spanning(shown, SIDE * random.uniform(*SPAN))
    left, top = (int(random.integers(SIDE - extent + 1)) for extent in shown.size)
    page = Image.new("RGB", (SIDE, SIDE), "white")
    page.paste(shown, (left, top), shown)
    return page


def _spanning(drawing: Image.Image, pixels: float) -> Image.Image:
    """Return a drawing without its transparent margin, and with a longer side of this many pixels."""
    cropped = drawing.crop(drawing.getbbox())
    factor = pixels / max(cropped.size)
    width, height = (max(1, round(extent * factor)) for extent in cropped.size)
    return cropped.resize((width, height))


def example_photos(count: int = FULL_SIZE) -> Path:
    """Return a folder with this many photos. Write it if it is missing or damaged."""

    def write(scratch: Path) -> Path:
        write_photos(scratch / "photos", split_photos(count))
        return scratch / "photos"

    return written_once(example_folder() / f"photos{EDITION}-{count}", write)


def main() -> None:
    """Write the photos."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--count", type=int, default=FULL_SIZE)
    parser.add_argument("--seed", type=int, default=0)
    arguments = parser.parse_args()
    write_photos(arguments.folder, split_photos(arguments.count, arguments.seed))


if __name__ == "__main__":
    main()
