"""Make photos as pupils and visitors take them, from Tux Paint's things and all of Debian's wallpapers.

The documented figures of lessons and visitors depend on these pixels, so they do not follow the main job's example.
"""

from __future__ import annotations

import io
from functools import cache
from pathlib import Path

import numpy as np
from PIL import Image, ImageEnhance, ImageFilter

from fedbus.scenario.pictures import example_folder, files_of

STAMPS = "usr/share/tuxpaint/stamps"
WALLPAPERS = ("usr/share/backgrounds", "usr/share/wallpapers")
BLUR = 4
"""Radius in pixels by which wallpapers are out of focus."""
SIDE = 320
"""Height and width of the photos, in pixels. Models for 224 pixels scale them down."""
SMALLEST = 600
"""Smallest side of a wallpaper. Smaller pictures are previews."""
KINDS = {
    "apple": "food/fruit/apple_*",
    "ball": "sports/*ball sports/soccer",
    "car": "vehicles/auto/*",
    "coin": "symbols/money/*/coins/*",
    "cup": "household/dishes/mug household/dishes/glass household/dishes/pitcher_small household/dishes/teapot",
    "flower": "plants/flowers/*",
    "guitar": "hobbies/music/string/guitar*",
    "pen": "household/arttools/highlighter household/arttools/pen_dryerase household/tools/paintbrush_large",
    "wrench": "household/tools/wrench* household/tools/plyers",
}
"""Things of which Tux Paint has at least three photographed objects, with the patterns of their files."""


def pictures_root() -> Path:
    """Return the folder with Tux Paint's stamps and the wallpapers."""
    packages = ("tuxpaint-stamps-default", "mate-backgrounds", "plasma-workspace-wallpapers")
    return files_of(packages, example_folder() / "debian")


def objects_of(kind: str) -> list[Path]:
    """Return the different objects of one of the ``KINDS``."""
    found = (path for pattern in KINDS[kind].split() for path in (pictures_root() / STAMPS).glob(f"{pattern}.png"))
    return sorted(path for path in found if not path.stem.endswith("_mirror"))


@cache
def wallpapers() -> list[Path]:
    """Return the wallpapers that are large enough."""
    paths = (path for folder in WALLPAPERS for path in (pictures_root() / folder).rglob("*"))
    return sorted({path.resolve() for path in paths if _is_large_picture(path)})


def _is_large_picture(path: Path) -> bool:
    return path.suffix in (".jpg", ".png") and path.exists() and _shorter_side(path) >= SMALLEST


def _shorter_side(path: Path) -> int:
    with Image.open(path) as picture:
        return min(picture.size)


@cache
def _wallpaper(path: Path) -> Image.Image:
    picture = Image.open(path).convert("RGB")
    picture.thumbnail((3 * SIDE, 3 * SIDE))
    return picture


def photo(
    thing: Path, behind: Path, random: np.random.Generator, *, tilt: float = 10, smallest: float = 0.7
) -> Image.Image:
    """Return a photo of a thing in front of a part of a wallpaper.

    The thing is turned by up to ``tilt`` degrees, and spans at least the fraction ``smallest`` of the photo.
    """
    wallpaper = _wallpaper(behind)
    side = int(min(wallpaper.size) * random.uniform(0.5, 1))
    left, top = (int(random.integers(0, extent - side + 1)) for extent in wallpaper.size)
    picture = wallpaper.crop((left, top, left + side, top + side)).resize((SIDE, SIDE))
    picture = picture.filter(ImageFilter.GaussianBlur(BLUR))
    shown = Image.open(thing).convert("RGBA").rotate(random.uniform(-tilt, tilt), Image.Resampling.BICUBIC, expand=True)
    shown = shown.crop(shown.getbbox())
    factor = SIDE * random.uniform(smallest, 1) / max(shown.size)
    shown = shown.resize((max(1, int(shown.width * factor)), max(1, int(shown.height * factor))))
    left, top = (int(random.integers(0, SIDE - extent + 1)) for extent in shown.size)
    picture.paste(shown, (left, top), shown)
    return ImageEnhance.Brightness(picture).enhance(random.uniform(0.8, 1.2))


def photos_of(kind: str, count: int, *, phone: int, objects: slice = slice(None)) -> list[bytes]:
    """Return JPEG photos that one phone takes of one of the ``KINDS``. The same arguments give the same photos.

    Each phone has one object of each kind and one wallpaper, as a pupil has one cup and one desk. The photos differ in
    the object's place, size and angle. ``objects`` selects the objects that phones can have.
    """
    choices = objects_of(kind)[objects]
    behind = wallpapers()[np.random.default_rng(phone).integers(len(wallpapers()))]
    random = np.random.default_rng([phone, *kind.encode()])
    thing = choices[random.integers(len(choices))]
    files = [io.BytesIO() for _ in range(count)]
    for file in files:
        photo(thing, behind, random, tilt=45, smallest=0.5).save(file, "JPEG", quality=90)
    return [file.getvalue() for file in files]
