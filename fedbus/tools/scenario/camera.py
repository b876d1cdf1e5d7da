"""Make a photo of a cut-out thing in front of a wallpaper, at a random position, size, angle and brightness.

Thousands of photos share few pictures, so ``read_thing`` and ``read_wallpaper`` do all that does not depend on chance.
"""

from __future__ import annotations

from pathlib import Path

import numpy as np
from PIL import Image, ImageFilter

SIDE = 256
"""Height and width of the photos, in pixels. Models for 224 pixels scale them down."""
BLUR = 5
"""Radius by which a wallpaper is out of focus, in pixels of a picture that is two photos high."""
TILT = 10
"""The most degrees by which a thing is turned."""
SPAN = (0.7, 1.0)
"""The least and the most of a photo's side that its thing spans."""
BRIGHTNESS = (0.8, 1.2)


def read_wallpaper(path: Path) -> Image.Image:
    """Return a blurred wallpaper whose shorter side is twice that of a photo."""
    with Image.open(path) as picture:
        factor = 2 * SIDE / min(picture.size)
        size = _scaled(picture, factor)
        # A JPEG decoder can skip the detail that the blur would remove.
        picture.draft("RGB", (SIDE, SIDE))
        return picture.convert("RGB").resize(size).filter(ImageFilter.GaussianBlur(BLUR))


def read_thing(path: Path) -> Image.Image:
    """Return a thing without its transparent margin, and no larger than a photo."""
    with Image.open(path) as picture:
        thing = picture.convert("RGBA")
    thing = thing.crop(thing.getbbox())
    thing.thumbnail((SIDE, SIDE))
    # Pillow would multiply the colours by their opacity before each turning and scaling, and divide them afterwards.
    return thing.convert("RGBa")


def photo(thing: Image.Image, wallpaper: Image.Image, random: np.random.Generator) -> Image.Image:
    """Return a photo of a thing in front of a part of a wallpaper."""
    picture = _part_of(wallpaper, random)
    shown = thing.rotate(random.uniform(-TILT, TILT), Image.Resampling.BICUBIC, expand=True)
    shown = shown.crop(shown.getbbox())
    factor = SIDE * random.uniform(*SPAN) / max(shown.size)
    shown = shown.resize(_scaled(shown, factor)).convert("RGBA")
    left, top = (int(random.integers(SIDE - extent + 1)) for extent in shown.size)
    picture.paste(shown, (left, top), shown)
    levels = np.minimum(np.arange(256) * random.uniform(*BRIGHTNESS), 255)
    return picture.point(levels.astype(int).tolist() * 3)


def _part_of(wallpaper: Image.Image, random: np.random.Generator) -> Image.Image:
    side = int(random.integers(SIDE, min(wallpaper.size) + 1))
    left, top = (int(random.integers(extent - side + 1)) for extent in wallpaper.size)
    # A blurred picture needs no filter to be scaled down.
    return wallpaper.resize((SIDE, SIDE), Image.Resampling.NEAREST, box=(left, top, left + side, top + side))


def _scaled(picture: Image.Image, factor: float) -> tuple[int, int]:
    return max(1, round(picture.width * factor)), max(1, round(picture.height * factor))
