"""Name photos by their pixels, make thumbnails, and recognise a photo that was prepared for another model."""

from __future__ import annotations

import io
from collections.abc import Iterator, Sequence

import numpy as np
from numpy.typing import NDArray
from PIL import Image

from fedbus.agents.core.labels.sources import image_digest
from fedbus.labels.messages import ID_DIGITS

Pixels = NDArray[np.uint8]
THUMBNAIL_SIDE = 320
"""Longest side. It fills a tile of the page on a dense screen."""
_JPEG_QUALITY = 85
_SKETCH_SIDE = 64
_COMPARED_SIDE = 12
"""Photos are compared at this size, at which a crop that is off by 2 % hardly matters."""
_MOST_DIFFERENCE = 8.0
"""Largest mean difference between two preparations of one photo, of 255."""
_RIVAL_FACTOR = 2.0
"""Other photos must differ this much more. All photos of a fixed camera are alike, so likeness alone proves nothing."""
_RIVALS = 100
_CROP_SHARES = (1.0, 0.875)
"""Shares of the shorter side that the usual models keep."""
_ASPECTS = np.linspace(1, 0.3, 29).tolist()
"""Ratios of the shorter to the longer side that are tried."""

_Crop = tuple[float, float]
"""Shares of the width and of the height, around the centre."""
_WHOLE: _Crop = (1.0, 1.0)


def photo_id(pixels: Pixels) -> str:
    """Return the name of a photo [height, width, channels] in label lists."""
    return image_digest(pixels)[:ID_DIGITS]


def thumbnail_of(pixels: Pixels) -> bytes:
    """Return a photo as JPEG."""
    image = image_of(pixels)
    image.thumbnail((THUMBNAIL_SIDE, THUMBNAIL_SIDE))
    return as_jpeg(image)


def as_jpeg(image: Image.Image) -> bytes:
    """Return an image as JPEG."""
    jpeg = io.BytesIO()
    image.save(jpeg, "JPEG", quality=_JPEG_QUALITY)
    return jpeg.getvalue()


def is_made_from(thumbnail: bytes, original: Image.Image) -> bool:
    """Return whether a thumbnail looks like this image, or like its centre."""
    small = Image.open(io.BytesIO(thumbnail))
    # The thumbnail of a small model has lost detail and colour, so the original has to lose the same.
    reduced = original.resize(small.size, Image.Resampling.BILINEAR).convert(small.mode)
    alignments = _alignments(_sketch(small), _sketch(Image.open(io.BytesIO(as_jpeg(reduced)))))
    return any(difference <= _MOST_DIFFERENCE for difference, _, _ in alignments)


class Recogniser:
    """Tells whether a thumbnail shows one of a dataset's photos, in another size or with another central crop."""

    def __init__(self, photos: Sequence[Pixels] | Pixels) -> None:
        self._photos = photos
        step = max(1, len(photos) // _RIVALS)
        self._rivals = {index: _sketch(image_of(photos[index])) for index in range(0, len(photos), step)}

    def shows(self, thumbnail: bytes, index: int) -> bool:
        """Return whether the thumbnail is like the photo with this index, and much less like the others."""
        earlier = _sketch(Image.open(io.BytesIO(thumbnail)))
        present = _sketch(image_of(self._photos[index]))
        difference, earlier_crop, present_crop = min(_alignments(earlier, present))
        if difference > _MOST_DIFFERENCE:
            return False
        seen = _view(earlier, earlier_crop)
        rivals = (sketch for other, sketch in self._rivals.items() if other != index)
        return all(_difference(seen, _view(rival, present_crop)) > _RIVAL_FACTOR * difference for rival in rivals)


def _alignments(earlier: Image.Image, present: Image.Image) -> Iterator[tuple[float, _Crop, _Crop]]:
    """Yield the difference for each way in which one photo may be a crop of the other, with the crops of both."""
    whole_earlier = _view(earlier, _WHOLE)
    whole_present = _view(present, _WHOLE)
    for share in _CROP_SHARES:
        for aspect in _ASPECTS:
            for crop in ((share, share * aspect), (share * aspect, share)):
                yield _difference(_view(earlier, crop), whole_present), crop, _WHOLE
                yield _difference(whole_earlier, _view(present, crop)), _WHOLE, crop


def image_of(pixels: Pixels) -> Image.Image:
    """Return a photo [height, width, channels] as an image, without transparency."""
    has_colours = pixels.shape[2] >= 3
    return Image.fromarray(pixels[:, :, :3] if has_colours else pixels[:, :, 0])


def _sketch(image: Image.Image) -> Image.Image:
    return image.convert("RGB").resize((_SKETCH_SIDE, _SKETCH_SIDE), Image.Resampling.BILINEAR)


def _view(sketch: Image.Image, crop: _Crop) -> NDArray[np.float32]:
    left, top = (_SKETCH_SIDE * (1 - share) / 2 for share in crop)
    box = (left, top, _SKETCH_SIDE - left, _SKETCH_SIDE - top)
    return np.asarray(sketch.resize((_COMPARED_SIDE, _COMPARED_SIDE), Image.Resampling.BILINEAR, box), np.float32)


def _difference(first: NDArray[np.float32], second: NDArray[np.float32]) -> float:
    return float(np.abs(first - second).mean())
