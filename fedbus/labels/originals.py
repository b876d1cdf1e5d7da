"""Show a photo from the person's own file. A run has it only as its model takes it: small, and squashed or cropped.

Files are read when the page asks for them, so that a run spends no time on this.
"""

from __future__ import annotations

from pathlib import Path, PurePath

from fedbus.data.errors import ImageFileError
from fedbus.data.images.decoding import open_reduced
from fedbus.data.images.image_sources import image_file
from fedbus.labels.photos import as_jpeg, is_made_from

LARGE_SIDE = 1_920
"""Longest side in the large view, which is at most 960 CSS pixels wide. Dense screens have two pixels for each."""


def from_original(folder: Path, file: str, thumbnail: bytes, side: int) -> bytes | None:
    """Return a photo's file as JPEG with at most ``side`` pixels a side. Return None if it is gone or has changed."""
    below = PurePath(file)
    # The names come from a run, which somebody else may have recorded.
    if below.anchor or ".." in below.parts or "\0" in file:
        return None
    try:
        original = open_reduced(image_file(folder / below), side)
    except ImageFileError:
        return None
    original.thumbnail((side, side))
    # A label belongs to the run's pixels, so the person must not judge another picture.
    return as_jpeg(original) if is_made_from(thumbnail, original) else None
