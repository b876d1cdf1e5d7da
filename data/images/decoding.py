"""Decode image files with Pillow, and resize them for a model.

To keep the brightness of deep images comparable, a caller merges the `read_levels` of all its images, and passes that
range to `read_image`.
"""

from __future__ import annotations

import threading
import warnings
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache
from math import floor
from pathlib import Path
from typing import IO, Any, NamedTuple

import numpy as np
from numpy.typing import NDArray
from PIL import Image, ImageOps, UnidentifiedImageError
from PIL.JpegImagePlugin import JpegImageFile

from fedbus.data.errors import ImageFileError
from fedbus.data.image_format import GreyRange, ImageFormat, Resizing

MAX_PIXELS = 90_000_000
"""Images with more pixels are rejected, except JPEG files. 90 megapixels take 360 MB when they are decoded."""
MAX_JPEG_PIXELS = 500_000_000
"""Maximum pixels of a JPEG file, which can be reduced while it is decoded. Phones take photos of up to 200 megapixels.
500 megapixels take about two seconds, although such a file can have less than 10 MB."""
WHOLE_PIXELS = 50_000_000
"""Images with more pixels are reduced by a whole number as early as possible, because later steps need copies."""
REDUCTIONS = (1, 2, 4, 8)
"""The factors by which a JPEG image can be reduced while it is decoded."""
_SIZE_HINT = f"make the image smaller, or save it as JPEG, which may have {MAX_JPEG_PIXELS:,}"
_MODES = {1: "L", 3: "RGB"}
"""Pillow's modes of prepared images, by their channels."""
_ALPHA_MODES = {"RGBA", "LA", "PA", "RGBa", "La"}
"""Pillow's modes with an alpha channel."""
_DEEP_MODES = {"I", "I;16", "I;16L", "I;16B", "I;16N", "F"}
"""Pillow's modes for grey images with more than 8 bits per pixel."""
_GREY_MODES = {"1", "L", "LA", "La", *_DEEP_MODES}
"""Pillow's modes without colours."""
_USUAL_FORMATS = ("JPEG", "PNG", "WEBP", "GIF", "BMP", "TIFF", "PPM", "AVIF", "HEIF")
"""Formats that are recognised by their content, because photos often have another one's ending. Pillow has dozens of
further decoders, which are less tested against crafted files. Each of those gets only files with its own ending."""
_EXTERNAL_FORMATS = {"EPS"}
"""Formats for which Pillow starts an external program."""
_BLOCK_ROWS = 256
"""Rows that are scaled at once, which bounds the memory for floating-point copies."""
_LIMIT_LOCK = threading.Lock()
NO_MEASUREMENT = 1e30
"""Larger values mark pixels without a measurement, such as -3.4e38 in images of the earth."""


class GreyLevels(NamedTuple):
    """The lowest and the highest value of one or several images, and whether all their values are whole numbers."""

    lowest: float
    highest: float
    whole: bool

    def merge(self, other: GreyLevels) -> GreyLevels:
        """Return the levels of the images of both."""
        lowest = min(self.lowest, other.lowest)
        highest = max(self.highest, other.highest)
        return GreyLevels(lowest, highest, self.whole and other.whole)

    def range(self) -> GreyRange:
        """Return the range for images with these levels.

        Whole numbers from 0 on use all values of their number of bits: 4095 is white for an X-ray with 12 bits. Other
        values, such as those of computed tomography, use the range from the lowest to the highest.
        """
        if self.whole and self.lowest >= 0:
            return GreyRange(black=0, white=2 ** max(8, int(self.highest).bit_length()) - 1)
        if self.lowest < self.highest:
            return GreyRange(black=self.lowest, white=self.highest)
        # All pixels have the same value. Widen the range to include 0 and 1, so that scaling does not divide by zero.
        return GreyRange(black=min(0, self.lowest), white=max(1, self.highest))


def read_image(
    source: Path | IO[bytes],
    target: ImageFormat,
    resizing: Resizing,
    *,
    grey_range: Callable[[], GreyRange | None] = lambda: None,
) -> NDArray[np.uint8]:
    """Decode an image and return it as uint8 [height, width, channels].

    The image is rotated according to its EXIF orientation. Transparent pixels become white. Of an animation, the first
    frame is used. If the image has more than 8 bits per pixel, `grey_range` is called for the values of black and
    white. If it returns None, they follow from this image alone.

    Raises ImageFileError with a short reason if the source is not an image, is damaged or too large, or has a format
    for which Pillow starts an external program.
    """
    with _opened(source) as image:
        return _resized(_eight_bits(_decode_upright(image), grey_range), target, resizing)


def open_upright(source: Path | IO[bytes]) -> tuple[Image.Image, tuple[int, int]]:
    """Decode an image as RGB, otherwise like `read_image`, and return it with the width and height of the original.

    The returned image is smaller than the original if that has more than 50 megapixels.

    Raises ImageFileError in the same cases as `read_image`.
    """
    with _opened(source) as image:
        width, height = image.size
        upright = _decode_upright(image)
        # If the EXIF rotation has turned landscape into portrait or the reverse, the original's sides swap too.
        if (upright.width < upright.height) != (width < height):
            width, height = height, width
        return _with_channels(_eight_bits(upright), channels=3), (width, height)


def open_reduced(source: Path | IO[bytes], side: int) -> Image.Image:
    """Decode an image as `open_upright` does. A JPEG image may shrink to `side` pixels a side, which saves time."""
    with _opened(source) as image:
        image.draft(None, (side, side))
        return _with_channels(_eight_bits(_decode_upright(image)), channels=3)


def read_levels(source: Path | IO[bytes]) -> GreyLevels | None:
    """Return the lowest and highest value of an image with more than 8 bits per pixel.

    Return `None` for other images, without reading their pixels. Raises ImageFileError in the same cases as
    `read_image`.
    """
    with _opened(source) as image:
        return _levels_of(image) if image.mode in _DEEP_MODES else None


def read_shape(source: Path | IO[bytes]) -> tuple[int, int]:
    """Return the shorter side of an image in pixels, and its channels: 1 if it is grey, else 3. Pixels are not decoded.

    Raises ImageFileError in the same cases as `read_image`, except if only the pixels are damaged.
    """
    with _opened(source) as image:
        return min(image.size), 1 if image.mode in _GREY_MODES else 3


def readable_suffixes() -> frozenset[str]:
    """Return the file name endings of the images that Pillow reads, in lower case and with the dot."""
    _register_heif()
    return frozenset(suffix for suffix, name in Image.registered_extensions().items() if name in Image.OPEN)


@cache
def _register_heif() -> None:
    """Let Pillow read HEIC and HEIF photos."""
    # The import takes 0.1 s, and only preparing images needs it.
    import pillow_heif

    pillow_heif.register_heif_opener()


@contextmanager
def _opened(source: Path | IO[bytes]) -> Iterator[Image.Image]:
    """Open an image, and raise ImageFileError for any problem with it, also while it is decoded in the block."""
    _register_heif()
    try:
        with warnings.catch_warnings():
            # Pillow warns of damaged metadata, which is not used, and of decompression bombs, which are rejected below.
            warnings.simplefilter("ignore")
            with _open(source) as image:
                _check_size(image)
                yield image
    except ImageFileError:
        raise
    except UnidentifiedImageError:
        raise ImageFileError("not an image that Pillow can read") from None
    except Image.DecompressionBombError:
        raise ImageFileError(f"more than {MAX_PIXELS:,} pixels; {_SIZE_HINT}") from None
    except Exception as error:
        # Pillow's decoders raise many types of exceptions for damaged files.
        raise ImageFileError(f"damaged: {error or type(error).__name__}"[:300]) from error


def _open(source: Path | IO[bytes]) -> Image.Image:
    try:
        return Image.open(source, formats=_formats_for(source))
    except Image.DecompressionBombError:
        # Pillow rejects all images of this size.
        if not isinstance(source, Path):
            source.seek(0)
        try:
            return _open_large_jpeg(source)
        except SyntaxError:
            # This is how Pillow reports that the file is no JPEG. Raise the first error then.
            pass
        raise


def _open_large_jpeg(source: Path | IO[bytes]) -> Image.Image:
    """Read the header of a JPEG file without Pillow's limit, which is one setting for the whole process."""
    with _LIMIT_LOCK:
        limit = Image.MAX_IMAGE_PIXELS
        Image.MAX_IMAGE_PIXELS = None
        try:
            return JpegImageFile(source)
        finally:
            Image.MAX_IMAGE_PIXELS = limit


def _formats_for(source: Path | IO[bytes]) -> tuple[str, ...]:
    """Return the formats whose decoders may see a file. Raise ImageFileError if its own needs an external program."""
    named = Image.registered_extensions().get(source.suffix.lower()) if isinstance(source, Path) else None
    if named in _EXTERNAL_FORMATS:
        raise ImageFileError(f"{named} files need an external program; convert them first")
    return (*_USUAL_FORMATS, named) if named in Image.OPEN else _USUAL_FORMATS


def _check_size(image: Image.Image) -> None:
    """Raise ImageFileError if an image is too large or empty, before it is decoded."""
    width, height = image.size
    # A progressive JPEG file can only be decoded in full.
    jpeg = image.format in ("JPEG", "MPO") and not image.info.get("progressive")
    if width * height > (MAX_JPEG_PIXELS if jpeg else MAX_PIXELS):
        limit = f"more than {MAX_JPEG_PIXELS:,}" if jpeg else f"more than {MAX_PIXELS:,}; {_SIZE_HINT}"
        raise ImageFileError(f"{width}x{height} pixels are {limit}")
    if not width or not height:
        raise ImageFileError("no pixels")


def _decode_upright(image: Image.Image) -> Image.Image:
    """Decode an image and rotate it upright. A very large JPEG image is reduced while it is decoded."""
    if (factor := _reduction(image)) > 1 and isinstance(image, JpegImageFile):
        image.draft(None, (image.width // factor, image.height // factor))
    ImageOps.exif_transpose(image, in_place=True)
    return image


def _eight_bits(image: Image.Image, grey_range: Callable[[], GreyRange | None] = lambda: None) -> Image.Image:
    """Convert an image to 8 bits per channel, and reduce it if it is very large."""
    if image.mode in _DEEP_MODES:
        # Pillow's own conversion would clip at 255.
        image = _scaled_to_eight_bits(image, grey_range() or _levels_of(image).range())
    if (factor := _reduction(image)) > 1:
        # Reducing averages adjacent pixels, which makes no sense for the indices of a palette. So convert them first.
        mode = "L" if image.mode in ("1", "L") else "RGB"
        if _has_transparency(image):
            mode = "RGBA"
        if image.mode != mode:
            image = image.convert(mode)
        image = image.reduce(factor)
    return image


def _reduction(image: Image.Image) -> int:
    """Return the factor by which a very large image is reduced."""
    return next(factor for factor in REDUCTIONS if image.width * image.height <= WHOLE_PIXELS * factor**2)


def _resized(image: Image.Image, target: ImageFormat, resizing: Resizing) -> NDArray[np.uint8]:
    """Convert, resize and crop an image to the target's format."""
    # Converting would copy a photo that needs no change.
    if image.mode != _MODES[target.channels] or _has_transparency(image):
        image = _with_channels(image, target.channels)
    (width, height), (left, top) = placement(image.size, target, resizing)
    if width * height > MAX_PIXELS:
        raise ImageFileError(f"{image.width}x{image.height} pixels are too far from a square; crop the image")
    if image.size != (width, height):
        image = image.resize((width, height), Image.Resampling(resizing.resample))
    if (width, height) != (target.width, target.height):
        # Where the image is smaller than the crop, Pillow adds black pixels.
        image = image.crop((left, top, left + target.width, top + target.height))
    return np.asarray(image, dtype=np.uint8).reshape(target.height, target.width, target.channels).copy()


def placement(
    size: tuple[int, int], target: ImageFormat, resizing: Resizing
) -> tuple[tuple[int, int], tuple[int, int]]:
    """Return the width and height to resize an image to, and the left and top of the part to crop.

    `size` is the width and height of the image.
    """
    round_margin = round if resizing.rounded == "crop" else floor
    if resizing.shortest_edge is not None:
        edge = resizing.shortest_edge
        short = min(size)
        round_side = round if resizing.rounded == "edge" else floor
        width, height = (round_side(edge * side / short) for side in size)
    else:
        height, width = resizing.whole or (target.height, target.width)
    left = round_margin((width - target.width) / 2)
    top = round_margin((height - target.height) / 2)
    return (width, height), (left, top)


def _with_channels(image: Image.Image, channels: int) -> Image.Image:
    if _has_transparency(image):
        layer = image.convert("RGBA")
        background = Image.new("RGBA", layer.size, "white")
        image = Image.alpha_composite(background, layer)
    if image.mode in ("LAB", "YCbCr"):
        # Pillow has no direct way to grey for the first, and rounds differently on that of the second.
        image = image.convert("RGB")
    return image.convert(_MODES[channels])


def _has_transparency(image: Image.Image) -> bool:
    return image.mode in _ALPHA_MODES or "transparency" in image.info


def _levels_of(image: Image.Image) -> GreyLevels:
    """Return the lowest and highest value of an image. Missing measurements do not count."""
    pixels = np.asarray(image)
    if pixels.dtype.kind != "f":
        return GreyLevels(int(pixels.min()), int(pixels.max()), whole=True)
    measured = pixels[np.abs(pixels) < NO_MEASUREMENT]
    if not measured.size:
        return GreyLevels(0, 0, whole=False)
    return GreyLevels(float(measured.min()), float(measured.max()), whole=False)


def _scaled_to_eight_bits(image: Image.Image, grey_range: GreyRange) -> Image.Image:
    """Scale a deep image to 8 bits. Pixels without a measurement become black."""
    pixels: NDArray[Any] = np.asarray(image)
    scaled = np.empty(pixels.shape, np.uint8)
    factor = 255 / (grey_range.white - grey_range.black)
    for first in range(0, len(pixels), _BLOCK_ROWS):
        values = pixels[first : first + _BLOCK_ROWS].astype(np.float64)
        values[~(np.abs(values) < NO_MEASUREMENT)] = grey_range.black
        scaled[first : first + _BLOCK_ROWS] = np.clip(np.rint((values - grey_range.black) * factor), 0, 255)
    return Image.fromarray(scaled)
