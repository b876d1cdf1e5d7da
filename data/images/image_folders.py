"""Tell folders of images from other folders."""

from __future__ import annotations

from pathlib import Path

from fedbus.data.file_access import files_below
from fedbus.data.images.recognising import has_image_suffix


def has_images(source: Path) -> bool:
    """Return whether a path is a folder with an image in or below it, judging by file extensions."""
    return source.is_dir() and any(has_image_suffix(file.path.name) for file in files_below(source))
