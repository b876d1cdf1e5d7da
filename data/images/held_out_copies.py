"""Find the held-out photos that are also training photos, even if they were resized or saved again.

These are left out of the score, so the test must be strict. The perceptual hashes of `duplicates.py` would also match
different photos of plain surfaces. A *sketch* of 8 × 8 pixels finds a few candidates for each held-out photo.
Their files then have to agree everywhere, and share their fine detail.

Crops, turned photos and changed colours are not found. A second shot of an unmoved thing from a fixed camera can count
as a copy. `python -m benchmarks.copies` measures both kinds of mistakes.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

import numpy as np
from numpy.typing import NDArray
from PIL import Image

from fedbus.data.errors import ImageFileError
from fedbus.data.findings import LEFT_OUT_COPIES, Finding
from fedbus.data.image_format import ImageFormat
from fedbus.data.images.decoding import open_reduced, open_upright
from fedbus.data.images.image_sources import ImageSource
from fedbus.data.images.reading_ahead import reading_ahead
from fedbus.data.wording import Progress, some_of

_Floats = NDArray[np.float32]
_SKETCH_SIDE = 8
_DECODED_SIDE = 64
"""A JPEG file is decoded at about this size for its sketch, which is several times faster than in full."""
_SKETCH_DIFFERENCE = 8.0
"""Largest root mean square difference from the sketch of a candidate. Like all differences, it is in levels of 255."""
_CANDIDATES = 3
"""Most training photos with which a held-out one is compared. With a fixed camera, all sketches can be close."""
_BLOCK_PHOTOS = 256
"""Held-out photos whose distances to all training photos are in memory together."""
_COARSE_SIDE = 96
"""Photos are compared at half their size, which evens out the noise of JPEG, but at most with this side."""
_MEAN_DIFFERENCE = 3.5
_LARGEST_DIFFERENCE = 14
"""Limits for the root mean square, and for any one pixel. One small defect of a thing exceeds the second."""
_FINE_SIDE = 256
_SHARED_DETAIL = 0.35
"""Least cosine between the differences of adjacent pixels. Plain surfaces that look alike still have other grains."""
_FILTERS = (Image.Resampling.BICUBIC, Image.Resampling.NEAREST)
"""Ways in which a copy may have been shrunk. Other filters give nearly the same as the first."""
_NAMED_COPIES = 10


def find_held_out_copies(
    training: Sequence[ImageSource], held_out: Sequence[ImageSource], target: ImageFormat, progress: Progress
) -> dict[str, str]:
    """Return the name of its training photo for each held-out photo that is a copy. `target` is the dataset's format.

    Only files of single photos count. Arrays and tables with pixels are published test sets, which must stay whole.
    """
    tested, tested_sketches = _sketches(held_out, target, progress)
    if not tested:
        return {}
    trained, trained_sketches = _sketches(training, target, progress)
    if not trained:
        return {}
    copies = {}
    all_candidates = _candidates(tested_sketches, trained_sketches)
    for done, (photo, candidates) in enumerate(zip(tested, all_candidates, strict=True), 1):
        if original := _original_of(photo, [trained[index] for index in candidates]):
            copies[photo.name] = original.name
        progress("comparing test photos with training photos", done, len(tested))
    return copies


def finding_of_copies(names: Sequence[str], held_out: int) -> Finding:
    """Return the finding that names the copies among this many held-out photos."""
    verb = "is also a training photo, and is" if len(names) == 1 else "are also training photos, and are"
    evidence = f"{len(names):,} of {held_out:,} held-out photos {verb} left out of the score"
    return Finding(
        kind=LEFT_OUT_COPIES,
        evidence=f"{evidence}: {some_of(names, _NAMED_COPIES)}",
        advice="hold out new photos instead",
        doubtful=False,
    )


def _sketches(
    sources: Sequence[ImageSource], target: ImageFormat, progress: Progress
) -> tuple[list[ImageSource], _Floats]:
    """Return the sources that are readable files, and their sketches [n, values]."""
    readable = []
    sketches = []
    with reading_ahead(_sketch_of, sources, target) as read_ahead:
        for done, (source, ready) in enumerate(zip(sources, read_ahead, strict=True), 1):
            sketch = _sketch_of(source) if ready is None else ready
            if sketch is not None:
                readable.append(source)
                sketches.append(sketch)
                progress(f"looking for copies among {len(sources):,} photos", done, len(sources))
    return readable, np.array(sketches, np.float32)


def _sketch_of(source: ImageSource) -> _Floats | None:
    # The preparation reports unreadable files.
    with suppress(ImageFileError):
        file = source.open()
        if isinstance(file, Path):
            return _pixels(open_reduced(file, _DECODED_SIDE), (_SKETCH_SIDE, _SKETCH_SIDE)).ravel()
    return None


def _candidates(tested: _Floats, trained: _Floats) -> Iterator[list[int]]:
    """Yield for each held-out sketch the indices of the close training sketches, the closest first."""
    limit = _SKETCH_DIFFERENCE**2 * trained.shape[1]
    trained_squares = np.square(trained).sum(axis=1)
    for start in range(0, len(tested), _BLOCK_PHOTOS):
        block = tested[start : start + _BLOCK_PHOTOS]
        squared_distances = np.square(block).sum(axis=1)[:, None] - 2 * block @ trained.T + trained_squares
        for row in squared_distances:
            close = np.flatnonzero(row <= limit)
            yield close[np.argsort(row[close], kind="stable")][:_CANDIDATES].tolist()


def _original_of(photo: ImageSource, candidates: Sequence[ImageSource]) -> ImageSource | None:
    if not candidates:
        return None
    # A file can be damaged in a way that only its full size shows.
    with suppress(ImageFileError):
        grey = _grey(photo)
        return next((candidate for candidate in candidates if _are_the_same(grey, _grey(candidate))), None)
    return None


def _grey(source: ImageSource) -> Image.Image:
    """Return a photo without its colours, which JPEG stores coarsely. The sketches have compared them."""
    image, _ = open_upright(source.open())
    return image.convert("L")


def _are_the_same(first: Image.Image, second: Image.Image) -> bool:
    smaller, larger = sorted((first, second), key=lambda image: image.width * image.height)
    shrunk = (larger.resize(smaller.size, resampling) for resampling in _FILTERS)
    return any(_agree_everywhere(smaller, other) and _share_detail(smaller, other) for other in shrunk)


def _agree_everywhere(first: Image.Image, second: Image.Image) -> bool:
    width, height = (min(_COARSE_SIDE, max(1, side // 2)) for side in first.size)
    differences = np.abs(_pixels(first, (width, height)) - _pixels(second, (width, height)))
    root_mean_square = np.sqrt(np.square(differences).mean())
    return bool(root_mean_square <= _MEAN_DIFFERENCE and differences.max() <= _LARGEST_DIFFERENCE)


def _share_detail(first: Image.Image, second: Image.Image) -> bool:
    """Return whether two images of one size have the same edges and grain. Images of a single colour have none."""
    own, other = _detail(first), _detail(second)
    return bool(own @ other > _SHARED_DETAIL * np.linalg.norm(own) * np.linalg.norm(other))


def _detail(image: Image.Image) -> _Floats:
    pixels = _pixels(image, (min(_FINE_SIDE, image.width), min(_FINE_SIDE, image.height)))
    return np.concatenate([np.diff(pixels, axis=axis).ravel() for axis in (0, 1)])


def _pixels(image: Image.Image, size: tuple[int, int]) -> _Floats:
    return np.asarray(image.resize(size, Image.Resampling.BILINEAR), np.float32)
