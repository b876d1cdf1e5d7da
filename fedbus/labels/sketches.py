"""Find the photos of thumbnails among many others, whatever their names and their sizes are.

A *sketch* is a whole photo, shrunk to a few pixels. It outlasts saving the file again, and preparing it for another
model, unless that model crops it.
"""

from __future__ import annotations

import io
from collections import defaultdict
from collections.abc import Callable, Mapping
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray
from PIL import Image

from fedbus.labels.photos import as_jpeg

Sketch = NDArray[np.float32]
_MOST_SIDE = 12
_LEAST_SHRINKING = 4
"""A sketch is at least this many times smaller than a thumbnail, which evens out the noise of JPEG."""
_SMALL_SIDE = 128
"""Only in smaller thumbnails does JPEG change a sketch, so only these are worth the time to encode."""
_MOST_DIFFERENCE = 2.5
"""Largest root mean square difference between two sketches of one photo, of 255."""
_RIVAL_FACTOR = 2.0
"""Other photos must differ this much more. All photos of a fixed camera are alike, so likeness alone proves nothing."""
_BLOCK = 256
"""Thumbnails whose differences from all photos are in memory together."""


class Form(NamedTuple):
    """The size and the colour mode of thumbnails."""

    size: tuple[int, int]
    mode: str


def sketch_of(photo: Image.Image, form: Form) -> Sketch:
    """Return the sketch of a photo. A thumbnail has lost detail and colour, so the photo first loses the same."""
    thumbnail = photo.resize(form.size, Image.Resampling.BILINEAR).convert(form.mode)
    if min(form.size) < _SMALL_SIDE:
        thumbnail = Image.open(io.BytesIO(as_jpeg(thumbnail)))
    return _shrunk(thumbnail)


def recognise(thumbnails: Mapping[str, bytes], sketches: Callable[[Form], Mapping[str, Sketch]]) -> dict[str, str]:
    """Return the key of its photo for each thumbnail that is like one photo, and much less like all others."""
    by_form: dict[Form, dict[str, Sketch]] = defaultdict(dict)
    for name, jpeg in thumbnails.items():
        image = Image.open(io.BytesIO(jpeg))
        by_form[Form(image.size, image.mode)][name] = _shrunk(image)
    found: dict[str, str] = {}
    for form, wanted in by_form.items():
        if photos := sketches(form):
            found |= _clear_matches(wanted, photos)
    return found


def _clear_matches(wanted: Mapping[str, Sketch], photos: Mapping[str, Sketch]) -> dict[str, str]:
    names = list(wanted)
    keys = list(photos)
    candidates = np.stack(list(photos.values()))
    squares = np.square(candidates).sum(axis=1)
    found = {}
    for start in range(0, len(names), _BLOCK):
        block_names = names[start : start + _BLOCK]
        block = np.stack([wanted[name] for name in block_names])
        distances = np.square(block).sum(axis=1)[:, None] - 2 * block @ candidates.T + squares
        for name, differences in zip(block_names, np.sqrt(distances.clip(0) / block.shape[1]), strict=True):
            least = differences.min()
            if least <= _MOST_DIFFERENCE and np.count_nonzero(differences <= _RIVAL_FACTOR * least) == 1:
                found[name] = keys[differences.argmin()]
    return found


def _shrunk(image: Image.Image) -> Sketch:
    side = min(_MOST_SIDE, max(1, min(image.size) // _LEAST_SHRINKING))
    # Values around 0 keep the sums of their products exact in float32.
    return np.asarray(image.resize((side, side), Image.Resampling.BILINEAR), np.float32).ravel() - 128
