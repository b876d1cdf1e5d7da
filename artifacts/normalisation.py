"""Convert between the values in a dataset and the normalised numbers that a model takes and returns.

Pixels go through a lookup table, so that every engine passes the same float32 bits to its model. A quantity, such as a
price, is standardised, and the model has an output for each of its levels (`QuantitySpec` in `model_specs.py`).
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
from numpy.typing import NDArray

from fedbus.artifacts.model_specs import QuantitySpec


def pixel_table(mean: Sequence[float], std: Sequence[float]) -> NDArray[np.float32]:
    """Return a table float32 [C, 256] whose entry [c, u] is (u/255 - mean[c]) / std[c].

    The entries are computed in float64 and rounded once. JavaScript numbers are float64 too, so the browser client gets
    the same bits.
    """
    values = np.arange(256, dtype=np.float64) / 255.0
    channels = zip(mean, std, strict=True)
    return np.stack([((values - m) / s) for m, s in channels]).astype(np.float32)


def to_pixel_values(images: NDArray[np.uint8], table: NDArray[np.float32]) -> NDArray[np.float32]:
    """Convert uint8 images [n, H, W, C] to contiguous float32 [n, C, H, W] with a table from `pixel_table`."""
    planes = np.ascontiguousarray(images.transpose(0, 3, 1, 2))
    if len(table) == 1:
        grey: NDArray[np.float32] = table[0].take(planes)
        return grey
    # One lookup for all channels is faster than one for each.
    first_entries = np.arange(len(table), dtype=np.uint16)[:, None, None] * table.shape[1]
    values: NDArray[np.float32] = table.ravel().take(planes + first_entries, mode="clip")
    return values


def standardised_levels(classes: Sequence[str], quantity: QuantitySpec) -> NDArray[np.float32]:
    """Return the standardised levels, as the artifacts' graphs contain them."""
    levels = np.array([float(name) for name in classes])
    return ((levels - quantity.mean) / quantity.deviation).astype(np.float32)


def standardised_estimates(outputs: NDArray[np.float32], levels: NDArray[np.float32]) -> NDArray[np.float64]:
    """Return the values [n] that the torch module returned for these outputs. Values of a diverged model may be NaN.

    `outputs` are those for all levels, [n, levels], or only for the first and the last one, [n, 2].
    """
    low, high = float(levels[0]), float(levels[-1])
    # The distances of the value from the first and the last level.
    from_low, from_high = np.sqrt(-outputs[:, [0, -1]].astype(np.float64)).T
    is_below = from_high > np.maximum(from_low, high - low)
    return np.asarray(low + np.where(is_below, -from_low, from_low))
