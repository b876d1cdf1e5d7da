"""Choose the size and channels for a dataset of images when no model prescribes them, from a sample of the files."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Literal

from fedbus.data.errors import ImageFileError
from fedbus.data.image_format import PHOTO_SIZE, ImageFormat, as_size
from fedbus.data.images.decoding import open_upright, read_shape
from fedbus.data.images.image_sources import ImageSource

_MIN_PHOTO_SIZE = 8
"""Minimum pixels per side. Smaller images are enlarged."""
LONG_SIDE = 256
"""Maximum pixels of the longer side of oblong images. Spectrograms often have 64 to 256 positions in time."""
_MAX_PHOTO_RATIO = 1.8
"""Images are not photos if the longer side is this many times the shorter one. Photos have up to 16:9."""
_MEASURED_IMAGES = 50
"""Number of images whose size is measured."""


def photo_format(sources: Sequence[ImageSource]) -> ImageFormat:
    """Return a square format that suits most of the images, and with which a small model trains quickly."""
    shapes = list(_shapes(sources))
    sides = sorted(side for side, _ in shapes) or [PHOTO_SIZE]
    median_side = sides[len(sides) // 2]
    return ImageFormat(size=max(_MIN_PHOTO_SIZE, min(PHOTO_SIZE, median_side)), channels=_channels(shapes))


def oblong_format(sources: Sequence[ImageSource]) -> ImageFormat | None:
    """Return the format of images that all have one oblong shape, such as spectrograms, or `None` for photos.

    The two axes of such images often have different meanings, and a square would blur the longer one. So they keep
    their size, or only their proportions if they are larger than `LONG_SIDE`.
    """
    channels = _channels(list(_shapes(sources)))
    common_size = None
    for source in _sample(sources):
        with suppress(ImageFileError):
            _, (width, height) = open_upright(source.open())
            # Stop at the first image that has another size or is a photo, because decoding large photos takes long.
            if common_size not in (None, (height, width)) or _is_photo(height, width, channels):
                return None
            common_size = height, width
    if common_size is None:
        return None
    scale = min(1, LONG_SIDE / max(common_size))
    height, width = (max(1, round(side * scale)) for side in common_size)
    return ImageFormat(size=as_size(height, width), channels=channels)


def _is_photo(height: int, width: int, channels: int) -> bool:
    """Return whether an image has the shape of a photo.

    A small grey image may well be a spectrogram, so it counts as a photo only if it is exactly square.
    """
    long = max(height, width)
    short = min(height, width)
    if channels == 1 and long <= LONG_SIDE:
        return long == short
    return long < _MAX_PHOTO_RATIO * short


def _sample(sources: Sequence[ImageSource]) -> Sequence[ImageSource]:
    return sources[:: max(1, len(sources) // _MEASURED_IMAGES)]


def _shapes(sources: Sequence[ImageSource]) -> Iterator[tuple[int, int]]:
    """Yield the shorter side and the channels of some images."""
    for source in _sample(sources):
        with suppress(ImageFileError):
            yield read_shape(source.open())


def _channels(shapes: Sequence[tuple[int, int]]) -> Literal[1, 3]:
    """Return 1 if all of the `_shapes` are those of grey images, and else 3."""
    return 1 if {channels for _, channels in shapes} == {1} else 3
