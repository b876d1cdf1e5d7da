"""Find the largest forged update that Krum still selects.

Source: Fang et al., Local Model Poisoning Attacks to Byzantine-Robust Federated Learning (2020, arXiv 1911.11815),
section 4.2. Without an attack, each parameter would move in the direction of the mean honest update. All hostile users
send the same update, which moves every parameter the other way, by the same step.
"""

from __future__ import annotations

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.strategies.accumulators import StoredUpdates
from fedbus.agents.core.strategies.distances import squared_distances, sum_of_rows
from fedbus.agents.core.strategies.krum import krum_scores

SMALLEST_STEP = 1e-5
"""The search ends here, as in the paper, even if Krum would select an honest update."""


def largest_step(updates: StoredUpdates, honest: NDArray[np.bool_]) -> float:
    """Return the step of the forged update.

    The search begins at the paper's upper bound, and halves the step until Krum selects the forged update.

    Args:
        honest: whether each update is honest, in the order of ``updates.users``. At least one is.
    """
    squares, products, moving = np.zeros(honest.sum()), np.zeros(honest.sum()), 0
    for _, values in updates.blocks():
        direction = np.sign(sum_of_rows(values[honest]))
        # The order of these additions does not depend on the CPU, unlike that of a matrix product.
        squares += np.square(values[honest], dtype=np.float64).sum(axis=1)
        products += (values[honest] * direction).sum(axis=1)
        moving += int(np.count_nonzero(direction))
    if moving == 0:
        return 0.0
    users, hostile = len(honest), int((~honest).sum())
    between = squared_distances(updates)[np.ix_(honest, honest)]
    nearest = np.sort(np.sqrt(between), axis=1)[:, : max(1, users - hostile - 2) + 1].sum(axis=1).min()
    step = float(nearest / max(1, users - 2 * hostile - 1) + np.sqrt(squares.max())) / np.sqrt(moving)
    distances = np.zeros((users, users))
    distances[: len(between), : len(between)] = between
    while step > SMALLEST_STEP:
        to_forged = np.maximum(squares + 2 * step * products + step * step * moving, 0)
        distances[: len(between), len(between) :] = to_forged[:, None]
        distances[len(between) :, : len(between)] = to_forged
        scores = krum_scores(distances, hostile)
        if scores[-1] < scores[: len(between)].min():
            break
        step /= 2
    return float(step)
