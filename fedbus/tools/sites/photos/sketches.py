"""Recognise copies of a photo by its *sketch*: the pattern of light and dark in 16 × 16 pixels.

Features cannot do that. With SigLIP 2, a resized copy is farther from its photo than many other photos are. Sketches
also stay the same with another encoder.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

import numpy as np
from numpy.typing import NDArray
from PIL import Image

from fedbus.class_sums.groups import Indices

Sketches = NDArray[np.float16]
_SIDE = 16
SKETCH_SIZE = _SIDE * _SIDE
_COPY_DISTANCE = 0.15
"""Resizing and saving again move a sketch by up to 0.05, and a shift of the camera by 1 % moves it by about 0.09. Of
1,200 different photos of plain steel, 1.4 % have a neighbour within this distance."""
_COPY_COSINE = 1 - _COPY_DISTANCE**2 / 2
_FLAT = 1e-2
"""A pattern of less than this length, in levels of 255, comes from rounding."""
_AT_ONCE = 256


def sketch_of(picture: Image.Image) -> Sketches:
    """Return a vector of length 1. A picture of a single colour gives zeros, and so is no copy of any other."""
    grey = picture.convert("F").resize((_SIDE, _SIDE), Image.Resampling.BILINEAR)
    pattern = np.array(grey, np.float64).ravel()
    pattern -= pattern.mean()
    length = float(np.linalg.norm(pattern))
    return (pattern / length if length > _FLAT else 0 * pattern).astype(np.float16)


def stacked(sketches: Iterable[Sketches]) -> Sketches:
    """Return the sketches as one array, [photos, values]."""
    return np.array([*sketches], np.float16).reshape(-1, SKETCH_SIZE)


def originals_of(known: Sketches, new: Sketches, check: Callable[[], None]) -> Indices:
    """Return for each new sketch the earlier one that it copies, or itself, as an index into ``[*known, *new]``.

    A copy is nobody's original. Otherwise, a slow video would be a single photo.
    """
    sketches = np.concatenate([known, new], dtype=np.float32)
    originals = np.arange(len(sketches))
    for start in range(len(known), len(sketches), _AT_ONCE):
        check()
        end = start + _AT_ONCE
        for index, cosines in enumerate(sketches[start:end] @ sketches[:end].T, start):
            near = np.flatnonzero(cosines[:index] >= _COPY_COSINE)
            near = near[originals[near] == near]
            if len(near):
                originals[index] = near[cosines[near].argmax()]
    return originals[len(known) :]
