"""Select the examples that a client trains on, and split them into batches.

As in the client update of FederatedAveraging (McMahan et al. 2017, arXiv 1602.05629, algorithm 1), the examples are
split once, and every epoch uses the same batches.
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.augment import drawn
from fedbus.agents.core.schemas.run_config import Select


def choose(predictions: Sequence[int] | NDArray[np.int64], labels: Sequence[int | None], select: Select) -> list[int]:
    """Return the indices of the examples to train on, in ascending order.

    If ``select`` is ``all``, these are all examples with a label. Otherwise, they are those whose label differs from
    the prediction.
    """
    labelled = [index for index, label in enumerate(labels) if label is not None]
    if select == "all":
        return labelled
    return [index for index in labelled if predictions[index] != labels[index]]


def shuffled_batches(chosen: Sequence[int], size: int, seed: int) -> list[NDArray[np.int64]]:
    """Shuffle the chosen indices and split them into batches of ``size``. The last batch may be smaller.

    The indices are sorted by a pseudorandom number for each index. No two of these numbers are equal, so Python and the
    browser get the same order with any sorting algorithm.
    """
    indices = np.array(chosen, np.int64)
    order = indices[np.argsort(drawn(seed, indices))]
    return [order[start : start + size] for start in range(0, len(order), size)]
