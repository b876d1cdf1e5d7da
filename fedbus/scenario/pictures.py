"""Read the emoji that ``pictures.toml`` lists, as three independent sets in Debian's packages draw them."""

from __future__ import annotations

import subprocess
import tomllib
import unicodedata
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from pathlib import Path
from typing import NamedTuple

from PIL import Image, ImageDraw, ImageFont

from fedbus.agents.runtime.cache_checks import written_once
from fedbus.agents.runtime.machine import cache_folder
from fedbus.cli.shared.progress_bar import busy_with
from fedbus.data.errors import SourceMissingError

CLASSES: dict[str, str] = tomllib.loads(Path(__file__).with_name("pictures.toml").read_text(encoding="utf-8"))
"""The class in ImageNet of each emoji, by its name in Unicode."""
_ADVICE = "use your own photos: make scenario PHOTOS=folder"


class EmojiSet(NamedTuple):
    """The drawings of one maker.

    Attributes:
        pattern: matches a font, or a folder with a PNG file for each emoji, among the files of the package.
        font_size: in pixels, or None for a folder.
    """

    name: str
    package: str
    pattern: str
    font_size: int | None = None


EMOJIONE = EmojiSet("emojione", "ruby-gemojione", "usr/share/rubygems-integration/all/gems/gemojione-*/assets/png")
SYMBOLA = EmojiSet("symbola", "fonts-symbola", "usr/share/fonts/truetype/ancient-scripts/Symbola*.ttf", 256)
# This font consists of bitmaps, so it has only one size.
NOTO = EmojiSet("noto", "fonts-noto-color-emoji", "usr/share/fonts/truetype/noto/NotoColorEmoji.ttf", 109)
PACKAGES = (EMOJIONE.package, SYMBOLA.package, NOTO.package)


def example_folder() -> Path:
    """Return the folder of the downloaded pictures, and of the photos that are made of them."""
    return cache_folder() / "example"


def read_drawing(emoji: str, emoji_set: EmojiSet) -> Image.Image:
    """Return an emoji on a transparent background. Raise SourceMissingError if the packages cannot be had."""
    character = unicodedata.lookup(emoji)
    source = _source_of(emoji_set)
    if emoji_set.font_size is None:
        with Image.open(source / f"{ord(character):X}.png") as picture:
            return picture.convert("RGBA")
    font = ImageFont.truetype(source, emoji_set.font_size)
    side = 2 * emoji_set.font_size
    drawing = Image.new("RGBA", (side, side))
    ImageDraw.Draw(drawing).text((side / 2, side / 2), character, "black", font, anchor="mm", embedded_color=True)
    # Pillow has multiplied the colours by their opacity, which would leave a dark fringe.
    return Image.merge("RGBa", drawing.split()).convert("RGBA")


def _source_of(emoji_set: EmojiSet) -> Path:
    root = _files_of_emoji(example_folder() / "emoji")
    found = sorted(root.glob(emoji_set.pattern))
    if not found:
        raise SourceMissingError(f"the package {emoji_set.package} has no {root / emoji_set.pattern}", hint=_ADVICE)
    return found[0]


@cache
def _files_of_emoji(unpacked: Path) -> Path:
    """Check the files once, and not for each drawing."""
    return files_of(PACKAGES, unpacked)


def files_of(packages: Sequence[str], unpacked: Path) -> Path:
    """Return the root of the packages' files. Unless they are installed, download them once into ``unpacked``."""
    if not unpacked.exists() and all(Path("/usr/share/doc", package).exists() for package in packages):
        return Path("/")

    def download(scratch: Path) -> Path:
        with busy_with("downloading pictures from Debian"):
            return _download(packages, scratch)

    return written_once(unpacked, download)


def _download(packages: Sequence[str], folder: Path) -> Path:
    """Download the packages into an empty folder. Return the folder with their files."""
    files = folder / "files"
    files.mkdir()
    (folder / "lists" / "partial").mkdir(parents=True)

    def run(*command: str | Path) -> None:
        try:
            subprocess.run(command, cwd=folder, check=True, capture_output=True, text=True)
        except (OSError, subprocess.CalledProcessError) as error:
            reason = getattr(error, "stderr", None) or error
            message = f"{command[0]} cannot get the pictures for example photos: {reason}"
            raise SourceMissingError(message, hint=_ADVICE) from None

    apt = ["apt-get", "-q", "-o", f"Dir::State::Lists={folder}/lists", "-o", f"Dir::Cache={folder}"]
    run(*apt, "update")
    run(*apt, "download", *packages)
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda package: run("dpkg-deb", "--extract", package, files), folder.glob("*.deb")))
    return files
