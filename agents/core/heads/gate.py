"""Find the class sums that the operator's trusted examples contradict."""

from __future__ import annotations

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.fits.algebra import product
from fedbus.agents.core.fits.interface import Floats


def doubted(trusted_head: Floats, means: Floats, labels: NDArray[np.int64]) -> NDArray[np.bool_]:
    """Return for each mean of features whether the head of the trusted examples finds its label implausible."""
    logits = product(means, trusted_head.T)
    own = logits[np.arange(len(labels)), labels]
    return np.count_nonzero(logits > own[:, None], axis=1) >= 3
