"""Make photos of the things that Tux Paint shows, in front of Debian's wallpapers.

The first call downloads the ``PACKAGES``, unless they are installed. Each ``photo`` shows its thing at another place,
size and angle. ``photos_of`` returns photos as pupils take them in a lesson.
"""

from __future__ import annotations

import io
import subprocess
import tempfile
from functools import cache
from pathlib import Path

import numpy as np
from PIL import Image, ImageEnhance, ImageFilter

from benchmarks.common import OUT
from fedbus.agents.tools.cli.progress_bar import busy_with

PACKAGES = ("tuxpaint-stamps-default", "gnome-backgrounds", "mate-backgrounds", "plasma-workspace-wallpapers")
THINGS = "usr/share/tuxpaint/stamps"
WALLPAPERS = ("usr/share/backgrounds", "usr/share/wallpapers")
SHOWN = ("animals", "clothes", "food", "hobbies", "household", "sports", "vehicles")
"""Folders of things of which a model of everyday things knows many."""
DRAWN = {"cartoon", "dinosaur", "toys"}
"""Folders of drawings."""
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


def things() -> list[Path]:
    """Return the photographed things, each as a picture with a transparent background."""
    found = (path for folder in SHOWN for path in (_root() / THINGS / folder).rglob("*.png"))
    return sorted(path for path in found if not DRAWN & set(path.relative_to(_root()).parts))


def objects_of(kind: str) -> list[Path]:
    """Return the different objects of one of the ``KINDS``."""
    found = (path for pattern in KINDS[kind].split() for path in (_root() / THINGS).glob(f"{pattern}.png"))
    return sorted(path for path in found if not path.stem.endswith("_mirror"))


@cache
def wallpapers() -> list[Path]:
    """Return the wallpapers that are large enough."""
    paths = (path for folder in WALLPAPERS for path in (_root() / folder).rglob("*"))
    return sorted({path.resolve() for path in paths if _is_large_picture(path)})


def _is_large_picture(path: Path) -> bool:
    return path.suffix in (".jpg", ".png") and path.exists() and _shorter_side(path) >= SMALLEST


def _shorter_side(path: Path) -> int:
    with Image.open(path) as picture:
        return min(picture.size)


@cache
def _root() -> Path:
    """Return the folder with the files of the ``PACKAGES``. Download them if necessary, which needs no root."""
    unpacked = OUT / "debian"
    if all(Path("/usr/share/doc", package).exists() for package in PACKAGES):
        return Path("/")
    if unpacked.exists():
        return unpacked
    OUT.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=OUT) as folder, busy_with("downloading pictures from Debian, 335 MB"):
        Path(folder, "lists", "partial").mkdir(parents=True)
        apt = ["apt-get", "-q", "-o", f"Dir::State::Lists={folder}/lists", "-o", f"Dir::Cache={folder}"]
        try:
            for command in (["update"], ["download", *PACKAGES]):
                subprocess.run([*apt, *command], cwd=folder, check=True, capture_output=True, text=True)
            for package in Path(folder).glob("*.deb"):
                subprocess.run(["dpkg-deb", "--extract", package, "files"], cwd=folder, check=True)
        except (OSError, subprocess.CalledProcessError) as error:
            reason = getattr(error, "stderr", None) or error
            advice = "Use your own photos: make scenario PHOTOS=folder"
            raise SystemExit(f"apt-get cannot download the pictures for example photos: {reason}\n{advice}") from None
        return Path(folder, "files").rename(unpacked)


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
