"""Normalise uint8 pixels with a lookup table, so that Python and browsers pass the same float32 bits to a model."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
from numpy.typing import NDArray


def pixel_table(mean: Sequence[float], std: Sequence[float]) -> NDArray[np.float32]:
    """Return a table float32 [C, 256] whose entry [c, u] is (u/255 - mean[c]) / std[c].

    The entries are computed in float64 and rounded once. JavaScript numbers are float64 too, so the browser client gets
    the same bits.
    """
    values = np.arange(256, dtype=np.float64) / 255.0
    channels = zip(mean, std, strict=True)
    return np.stack([((values - m) / s) for m, s in channels]).astype(np.float32)


def _centred(pixels: NDArray[np.uint8]) -> NDArray[np.float32]:
    """Scale pixels to the range from -1 to 1, which is the default normalisation."""
    values = pixels.astype(np.float32)
    values -= 127.5
    values /= 127.5
    return values


_CENTRED_TABLE = _centred(np.arange(256, dtype=np.uint8)).tobytes()


def to_pixel_values(images: NDArray[np.uint8], table: NDArray[np.float32]) -> NDArray[np.float32]:
    """Convert uint8 images [n, H, W, C] to contiguous float32 [n, C, H, W] with a table from `pixel_table`."""
    planes = np.ascontiguousarray(images.transpose(0, 3, 1, 2))
    if table.tobytes() == _CENTRED_TABLE * len(table):
        # Computing is faster than a lookup, and gives the same bits for this table.
        return _centred(planes)
    if len(table) == 1:
        grey: NDArray[np.float32] = table[0].take(planes, mode="clip")
        return grey
    # One lookup for all channels is faster than one for each. In the flattened table, channel c begins at 256 * c.
    first_entries = np.arange(len(table), dtype=np.uint16)[:, None, None] * table.shape[1]
    values: NDArray[np.float32] = table.ravel().take(planes + first_entries, mode="clip")
    return values
