"""Define the integers in which sums over examples travel. Their total is the same in any order, and under masks."""

import numpy as np
from numpy.typing import NDArray

Floats = NDArray[np.float64]
Integers = NDArray[np.int64]

UNIT = 2.0**32
"""The integer that stands for 1. Sums of standardised values then have nine decimals."""
LARGEST_TOTAL = 2.0**30
"""Largest magnitude of a sum over all contributors.

In fixed point it is 2**62, half the range of an int64. So a total beyond it can be recognised as wrong.
"""
