"""Recognise image files, also without Pillow.

The readers of tables and texts have to tell their files from images, and a site with such data does not install Pillow.
"""

from __future__ import annotations

import os
from functools import cache
from importlib.util import find_spec
from pathlib import Path

from fedbus.data.errors import ImageFileError

USUAL_SUFFIXES = frozenset(
    {".avif", ".bmp", ".gif", ".heic", ".heif", ".jpeg", ".jpg", ".png", ".tif", ".tiff", ".webp"}
)
"""The endings by which images are recognised without Pillow. Reading such a file then names the missing package."""


@cache
def image_suffixes() -> frozenset[str]:
    """Return the file name endings of images, in lower case and with the dot."""
    if not _can_decode():
        return USUAL_SUFFIXES
    from fedbus.data.images.decoding import readable_suffixes

    return readable_suffixes()


def has_image_suffix(name: str) -> bool:
    """Return whether a file's name has an image extension."""
    return os.path.splitext(name)[1].lower() in image_suffixes()


def is_image(file: Path) -> bool:
    """Return whether a file can be decoded as an image. Without Pillow, its ending decides."""
    if not _can_decode():
        return file.suffix.lower() in USUAL_SUFFIXES
    from fedbus.data.images.decoding import open_upright

    try:
        open_upright(file)
    except ImageFileError:
        return False
    return True


def _can_decode() -> bool:
    return all(find_spec(module) for module in ("PIL", "pillow_heif"))
