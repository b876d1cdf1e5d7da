"""Decode an update as one vector. Agents read updates part by part."""

from __future__ import annotations

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.encodings import Buffer, clipped_parts


def decode_update(data: Buffer, encoding: str, size: int, *, clip_norm: float | None = None) -> NDArray[np.float32]:
    """Return the delta that ``data`` encodes, float32 [size], clipped to the L2 norm ``clip_norm`` if given."""
    delta = np.zeros(size, np.float32)
    for where, values in clipped_parts(data, encoding, size, clip_norm):
        delta[where] = values
    return delta
