"""Recognise copies of a photo by its *sketch*: 32 × 32 grey pixels, all of which a copy must match.

Features cannot do that. With SigLIP 2, a resized copy is farther from its photo than many other photos are. Nor can
likeness as a whole, because all photos of a fixed camera are alike. Sketches also stay the same with another encoder.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.matrices import product
from fedbus.class_sums.groups import Indices

Sketches = NDArray[np.uint8]
SKETCH_SIDE = 32
SKETCH_SIZE = SKETCH_SIDE * SKETCH_SIDE
_LARGEST_DIFFERENCE = 3
"""Limit for any one pixel of a copy, in levels of 255. Saving a photo again changes a pixel by about 2. Of 200 equal
bottles under a fixed camera, the closest two differ by 9. A missed copy is the smaller harm, as its features differ."""
_AT_ONCE = 256


def stacked(sketches: Iterable[Sketches]) -> Sketches:
    """Return the sketches as one array, [photos, values]."""
    return np.array([*sketches], np.uint8).reshape(-1, SKETCH_SIZE)


def originals_of(known: Sketches, new: Sketches, check: Callable[[], None]) -> Indices:
    """Return for each new sketch the earlier one that it copies, or itself, as an index into ``[*known, *new]``.

    Only the nearest original is compared pixel by pixel, so it takes no longer if all photos are alike.
    A copy never serves as an original. Otherwise, a slowly changing video would count as a single photo.
    """
    if not len(new):
        return np.empty(0, np.intp)
    sketches = np.concatenate([known, new])
    coarse = _coarse(sketches)
    half_squares = np.einsum("ij,ij->i", coarse, coarse) / 2
    originals = np.arange(len(sketches))
    for start in range(max(len(known), 1), len(sketches), _AT_ONCE):
        check()
        end = start + _AT_ONCE
        for index, products in enumerate(product(coarse[start:end], coarse[:end].T), start):
            # This difference grows with the distance.
            nearest = (half_squares[:index] - products[:index]).argmin()
            if np.abs(sketches[index].astype(np.int16) - sketches[nearest]).max() <= _LARGEST_DIFFERENCE:
                originals[index] = nearest
                half_squares[index] = np.inf
    return originals[len(known) :]


def _coarse(sketches: Sketches) -> NDArray[np.float32]:
    """Return the sums of 2 × 2 pixels, for a quicker search. They are centred, so that float32 is precise enough."""
    half = SKETCH_SIDE // 2
    sums: NDArray[np.float32] = sketches.reshape(-1, half, 2, half, 2).sum(axis=(2, 4), dtype=np.float32)
    sums -= sums.mean(axis=0)
    return sums.reshape(len(sketches), -1)
