"""Vectors of arbitrary float32 values for property tests, much faster to generate than value by value."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
from hypothesis import strategies as st
from numpy.typing import NDArray

from fedbus.agents.core.learning.encodings import UpdatePart, clipped_parts
from fedbus.agents.core.learning.fixed_point import FixedPointSum

SPECIAL = np.float32([0.0, -0.0, 0.5, -0.5])


def vectors(size: int, *, bits: int = 6, special: bool = False) -> st.SearchStrategy[NDArray[np.float32]]:
    """Return a strategy for vectors whose values are below 2**``bits``, with all 24 bits and many exponents.

    With ``special``, half of the values are zeros of both signs and halves, so that many are equal.
    """

    def decode(data: bytes) -> NDArray[np.float32]:
        drawn = np.frombuffer(data, "<i4")
        values = np.ldexp((drawn >> 8).astype(np.float32), bits - 23 - (drawn >> 1 & 31)).astype(np.float32)
        return np.where(drawn & 1, SPECIAL[drawn >> 8 & 3], values) if special else values

    return st.binary(min_size=4 * size, max_size=4 * size).map(decode)


class VectorSum(FixedPointSum):
    """A sum that also takes an update as one vector."""

    def add(self, delta: NDArray[np.float32], weight: int) -> None:
        self.add_update(parts_of(delta), weight)


def parts_of(delta: NDArray[np.float32]) -> Sequence[UpdatePart]:
    return clipped_parts(delta.tobytes(), "float32", delta.size, check=False)
